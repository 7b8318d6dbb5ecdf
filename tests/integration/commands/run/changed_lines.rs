//! Lines for HTTP and `command:` that have changed, or that would not do what they say.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use jetsink_harness::shell::{Shell, assert_ended, durable};
use jetsink_harness::{Endpoint, ServerKind};

const RUN: &str = "jetsink run --stream ORDERS --until-end";

async fn shell_with_orders() -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 3).await;
    shell
}

#[tokio::test]
async fn a_second_webhook_needs_its_own_durable_or_other_subjects() {
    let (shell, endpoint) = (shell_with_orders().await, Endpoint::start());
    shell.publish("orders.paid", 1).await;
    let line = |rest: &str| format!("{RUN} --to {}/{rest}", endpoint.url());
    let earlier = durable(&shell.run(&line("a --subject orders.new")).await);
    for line in [line("b --subject orders.new"), line("b")] {
        assert_ended(&shell.run(&line).await, 78, &earlier);
    }
    for (line, stored) in [
        (line("c --durable own"), 4),
        (line("d --subject orders.paid"), 1),
        (format!("{RUN} --to command:true"), 4),
    ] {
        let ran = shell.run(&line).await;
        assert_ended(&ran, 0, &format!("complete: {stored} stored"));
    }
    assert_eq!(endpoint.accepted().len(), 8);
}

#[tokio::test]
async fn a_word_that_the_program_may_want_as_text_gets_only_a_warning() {
    let shell = shell_with_orders().await;
    let ran = shell.run(&format!("{RUN} --to 'command:true $HOME'")).await;
    assert_ended(&ran, 0, "only a shell understands");
}

#[tokio::test]
async fn a_user_who_may_not_list_consumers_runs_as_before() {
    let (mut shell, endpoint) = (shell_with_orders().await, Endpoint::start());
    shell.server.stop().await;
    shell.server.configure(
        "no_auth_user: a\nauthorization { users = [{ user: a, password: b, \
         permissions: { publish: { deny: ['$JS.API.CONSUMER.LIST.>'] } } }] }",
    );
    shell.server.restart().await;
    for path in ["v1", "v2"] {
        let ran = shell
            .run(&format!("{RUN} --to {}/{path}", endpoint.url()))
            .await;
        assert_ended(&ran, 0, "complete: 3 stored");
        assert!(!ran.err.contains("Warning"), "{}", ran.err);
    }
}

#[tokio::test]
async fn a_script_that_cannot_start_gets_its_cause_and_its_messages_wait() {
    let shell = shell_with_orders().await;
    for (number, (script, cause)) in [
        ("#!/bin/sh\r\ntrue\r\n", "CRLF"),
        ("#!/usr/bin/env python3\r\npass\r\n", "CRLF"),
        ("\u{feff}#!/bin/sh\ntrue\n", "byte order mark"),
        ("true\n", "has no #! line"),
    ]
    .into_iter()
    .enumerate()
    {
        let path = shell.path(&format!("{number}.sh"));
        fs::write(&path, script).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        let flags = format!("--stream ORDERS --durable d{number} --to command:./{number}.sh");
        let said = shell
            .run(&format!("jetsink check --connect {flags}"))
            .await
            .combined();
        assert!(said.contains(cause), "{said}");

        let job = shell.start(&format!("exec jetsink run --until-end {flags}"));
        job.logs(cause).await;
        fs::write(&path, "#!/bin/sh\n").unwrap();
        assert_ended(&job.ends().await, 0, "complete: 3 stored");
    }
}
