//! The commands that a redrive prints, pasted into a shell in the same directory.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::shell::{Shell, assert_ended, printed_command};
use jetsink_harness::{Endpoint, ServerKind};
use rustix::process::Signal;

const REDRIVE: &str = "jetsink dlq redrive --through-pipeline --yes";

/// Writes the file, and makes a dead letter of each of the messages `0` to `19`.
async fn shell_with_letters(endpoint: &Endpoint, file: &str) -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    let payloads = (0..20).map(|id| format!("[{id}]").into_bytes()).collect();
    shell.client.publish_many("orders.new", payloads).await;
    let line = format!(
        "mkdir all && jetsink init --stream ORDERS --to {} --set delivery.order=stream -o '{file}' && \
         jetsink run -c '{file}' --dlq-init --until-end --set size_policy.max_payload_bytes=1",
        endpoint.url()
    );
    assert_ended(&shell.run(&line).await, 0, "20 dead letters");
    shell
}

#[tokio::test]
async fn after_an_outage_the_command_sends_all_and_after_a_bad_letter_the_later_ones() {
    for (file, flags) in [
        ("jetsink.toml", ""),
        ("my orders.toml", "-c 'my orders.toml'"),
        ("all/orders.toml", "-c all"),
    ] {
        for (status, delivered) in [(401, 20), (500, 19)] {
            let endpoint = Endpoint::start();
            let shell = shell_with_letters(&endpoint, file).await;
            endpoint.answer(move |_| StatusCode::from_u16(status).unwrap().into_response());
            let failed = shell.run(&format!("{REDRIVE} {flags}")).await;
            assert_eq!(failed.code, Some(1), "{failed:?}");
            assert_eq!(
                failed.err.contains("--new-key"),
                status == 500,
                "{failed:?}"
            );

            endpoint.answer(|_| StatusCode::OK.into_response());
            shell.run(printed_command(&failed)).await.assert_success();
            assert_eq!(endpoint.accepted().len(), delivered, "{failed:?}");
        }
    }
}

#[tokio::test]
async fn an_interrupted_redrive_counts_the_letters_that_its_selection_has_left() {
    let endpoint = Endpoint::start();
    let shell = shell_with_letters(&endpoint, "jetsink.toml").await;
    let held = endpoint.hold_next();
    let redrive = shell.start(&format!("exec {REDRIVE} --sequence ..15"));
    held.has_arrived().await;
    redrive.signal(Signal::INT);
    redrive.logs("stopping").await;
    held.release();
    let said = redrive.ends().await.err;
    let left = 15 - endpoint.accepted().len();
    assert!(
        said.contains(&format!("with {left} dead letters")),
        "{said}"
    );
}

#[tokio::test]
async fn after_an_outage_the_command_has_a_fixed_time_and_only_the_remaining_sequences() {
    for (flags, outdated, delivered) in [("--since 1h", " 1h", 20), ("1 2 3 4 5", " 1 2", 5)] {
        let endpoint = Endpoint::start();
        let shell = shell_with_letters(&endpoint, "jetsink.toml").await;
        endpoint.answer(|request| match &request.body[..] {
            b"[0]" | b"[1]" => StatusCode::OK.into_response(),
            _ => StatusCode::UNAUTHORIZED.into_response(),
        });
        let failed = shell.run(&format!("{REDRIVE} {flags}")).await;
        let command = printed_command(&failed);
        assert!(!command.contains(outdated), "{command}");

        endpoint.answer(|_| StatusCode::OK.into_response());
        shell.run(command).await.assert_success();
        assert_eq!(endpoint.accepted().len(), delivered, "{failed:?}");
    }
}
