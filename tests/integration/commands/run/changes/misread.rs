//! Lines and files that cannot mean what was typed, and the steps that keep their position.

use std::fs;

use jetsink_harness::shell::{Shell, assert_ended, durable};
use jetsink_harness::{Endpoint, ServerKind};
use serde_json::json;

use super::support::{
    FILE, MASK, RUN, Snapshot, concurrently, durable_in, edit, order, printed, received, record,
    select, shell_with_orders, shell_with_stream, succeeds,
};

const LINE: &str = "jetsink run --stream ORDERS --until-end";
const KEEPS_POSITION: &str = "To keep the position";

/// A shell in which the pipeline of this refused line has a durable with its record, and has settled
/// the first of two orders. Returns it with the refusal.
async fn after_earlier_run(line: &str, prepare: impl AsyncFnOnce(&Shell)) -> (Shell, String) {
    // There, even a refused start creates its durable. The other durable keeps the settled order.
    let shell = shell_with_stream(json!({ "retention": "interest" })).await;
    let other = json!({ "durable_name": "other", "ack_policy": "explicit" });
    shell.client.create_consumer("ORDERS", &other).await;
    order(&shell, "orders.eu").await;
    order(&shell, "orders.eu").await;
    prepare(&shell).await;
    let first = shell.run(line).await;
    assert_eq!(first.code, Some(78), "{}", first.err);
    let name = if shell.path(FILE).exists() {
        durable_in(&shell, FILE)
    } else {
        durable(&first)
    };
    assert_ne!(record(&shell, &name).await, "");

    let core = shell.client.core();
    let next = format!("$JS.API.CONSUMER.MSG.NEXT.ORDERS.{name}");
    // A delivery keeps its own subject, so it needs an inbox of its own.
    let pull = async_nats::Request::new().inbox(core.new_inbox());
    let message = core.send_request(next, pull.payload("1".into())).await;
    let message = message.unwrap();
    let confirmed = core.request(message.reply.unwrap(), "+ACK".into());
    confirmed.await.unwrap();

    let before = Snapshot::of(&shell).await;
    let refused = shell.run(line).await;
    assert_ended(&refused, 78, KEEPS_POSITION);
    assert_eq!(Snapshot::of(&shell).await, before, "{}", refused.err);
    (shell, refused.err)
}

/// What the refusal tells the user to add.
fn addition(refusal: &str, beginning: &str) -> String {
    let (_, advice) = refusal.split_once(KEEPS_POSITION).unwrap();
    let line = printed(advice, beginning);
    // In a log, the fields of the event follow.
    line.split(" code=").next().unwrap().to_owned()
}

#[tokio::test]
async fn a_corrected_command_continues_at_the_old_position() {
    let commands = ["true && touch b", "touch ~/b", "touch {subject}"];
    concurrently(commands.map(async |command| {
        let line = format!("{LINE} --to 'command:{command}'");
        let (shell, refusal) = after_earlier_run(&line, async |_| {}).await;
        fs::write(shell.path("handle.sh"), "echo $MESSAGE_SEQUENCE >> seen\n").unwrap();
        let to = "--to 'command:sh handle.sh'";
        assert!(refusal.contains(to), "{refusal}");
        let position = addition(&refusal, "--durable");
        succeeds(&shell, &format!("{LINE} {to} {position}")).await;
        assert_eq!(fs::read_to_string(shell.path("seen")).unwrap(), "2\n");
    }))
    .await;
}

#[tokio::test]
async fn a_corrected_url_continues_at_the_old_position() {
    let endpoint = Endpoint::start();
    let line = |path: &str| format!("{LINE} --to '{}/{path}'", endpoint.url());
    let (shell, refusal) = after_earlier_run(&line("{{payload.id}}"), async |_| {}).await;
    let position = addition(&refusal, "--durable");
    succeeds(&shell, &format!("{} {position}", line("{payload.id}"))).await;
    assert_eq!(received(&endpoint, ""), [2]);
    assert_eq!(received(&endpoint, "/2"), [2]);
}

#[tokio::test]
async fn a_corrected_table_continues_at_the_old_position() {
    let line = |table: &str| format!("{LINE} --to sqlite:a.db --table '{table}'");
    let (shell, refusal) = after_earlier_run(&line("{tokens[1]}"), async |_| {}).await;
    assert!(!shell.path("a.db").exists());
    let position = addition(&refusal, "--durable");
    succeeds(&shell, &format!("{} {position}", line("eu"))).await;
    let stored: Vec<i64> = select(&shell, "a.db", "SELECT stream_sequence FROM eu");
    assert_eq!(stored, [2]);
}

#[tokio::test]
async fn a_corrected_file_continues_with_the_printed_entry() {
    let endpoint = Endpoint::start();
    let (shell, refusal) = after_earlier_run(RUN, async |shell| {
        let to = format!("--to '{}/{{payload.id}}'", endpoint.url());
        succeeds(shell, &format!("jetsink init --stream ORDERS {to}")).await;
        edit(shell, FILE, "{payload.id}", "{{payload.id}}");
    })
    .await;
    let setting = addition(&refusal, "accept = ");
    let checked = shell.run("jetsink check --connect").await;
    assert_eq!(checked.code, Some(78), "{}", checked.combined());
    assert!(checked.text().contains(&setting), "{}", checked.combined());

    edit(&shell, FILE, "{{payload.id}}", "{payload.id}");
    assert_ended(&shell.run(RUN).await, 78, "destination_changed");
    edit(
        &shell,
        FILE,
        "[consumer]",
        &format!("[consumer]\n{setting}"),
    );
    succeeds(&shell, RUN).await;
    assert_eq!(received(&endpoint, ""), [2]);
}

#[tokio::test]
async fn a_hash_in_place_of_a_masked_key_continues_at_the_old_position() {
    let endpoint = Endpoint::start();
    let line = format!("{LINE} --to '{}/{{payload.email}}' {MASK}", endpoint.url());
    let (shell, refusal) = after_earlier_run(&line, async |_| {}).await;
    fs::write(shell.path("hash.key"), "made-up-key-".repeat(4)).unwrap();
    let line = line.replace("mask=", "hash=");
    let position = addition(&refusal, "--durable");
    let key = "--set transform.hash_key_file=hash.key";
    succeeds(&shell, &format!("{line} {key} {position}")).await;
    assert_eq!(received(&endpoint, ""), [2]);
    for hidden in ["example.org", "%2A"] {
        assert_eq!(received(&endpoint, hidden), [0; 0]);
    }
}

#[tokio::test]
async fn every_command_refuses_a_new_line_and_leaves_nothing_behind() {
    let shell = shell_with_orders(ServerKind::New).await;
    let before = Snapshot::of(&shell).await;
    for (flags, cause) in [
        ("--to 'command:true&&touch b'", "only a shell"),
        ("--to 'command:TOKEN=hunter2 true'", "only a shell"),
        ("--to 'command:touch $MESSAGE_SEQUENCE'", "only a shell"),
        ("--to sqlite:a.db --table '{subject}'", "braces"),
    ] {
        for verb in ["run --until-end", "init", "check", "check --connect"] {
            let line = format!("jetsink {verb} --stream ORDERS {flags}");
            let ran = shell.run(&line).await;
            let said = ran.combined();
            assert_eq!(ran.code, Some(78), "{line}: {said}");
            assert!(said.contains(cause), "{line}: {said}");
            // A named durable would skip the checks of a new one.
            assert!(!said.contains(KEEPS_POSITION), "{line}: {said}");
            assert!(!said.contains("hunter2"), "{line}: {said}");
        }
    }
    assert_eq!(Snapshot::of(&shell).await, before);
}

#[tokio::test]
async fn braces_and_words_that_a_program_wants_reach_it() {
    let shell = shell_with_orders(ServerKind::New).await;
    let commands = ["awk NF&&NR{exit}", "true {}", "sh -c cd ~/a && b"];
    for (number, command) in commands.into_iter().enumerate() {
        let line = format!("{LINE} --durable d{number} --to 'command:{command}'");
        assert_ended(&shell.run(&line).await, 0, "complete: 1 stored");
    }
}

/// Plain `check` connects to nothing.
#[tokio::test]
async fn tls_is_never_dropped_unasked() {
    let shell = Shell::new(ServerKind::New).await;
    let key = "JETSINK_SINK__ELASTICSEARCH__API_KEY_ENV=KEY";
    let password = "JETSINK_SINK__ELASTICSEARCH__PASSWORD_ENV=KEY";
    let plain = "AWS_ENDPOINT_URL=http://127.0.0.1:1";
    let forbidden = format!("{plain} AWS_ALLOW_HTTP=false");
    let secure = forbidden.replace("http:", "https:");
    let database = "postgres://me@127.0.0.1:1/app?channel_binding=require";
    for (variables, to, is_refused) in [
        ("", "elasticsearch://a:hunter2@db.invalid/i", true),
        (password, "opensearch://a@db.invalid/i", true),
        (key, "elasticsearch://db.invalid/i", true),
        ("", "elasticsearch://db.invalid/i", false),
        ("", "elasticsearch://a:hunter2@localhost/i", false),
        (key, "'elasticsearch://[::1]/i'", false),
        ("", "elasticsearch+http://a:hunter2@db.invalid/i", false),
        ("", "elasticsearch+https://a:hunter2@db.invalid/i", false),
        (
            key,
            "elasticsearch://db.invalid/i --set sink.elasticsearch.url=http://db.invalid:9200",
            false,
        ),
        (&forbidden, "s3://bucket", true),
        (
            plain,
            "s3://bucket --set sink.object_store.ca_file=ca.pem",
            true,
        ),
        (plain, "s3://bucket", false),
        (&secure, "s3://bucket", false),
        ("", &format!("'{database}&sslmode=disable'"), true),
        ("", &format!("'{database}'"), false),
    ] {
        let keys = "AWS_ACCESS_KEY_ID=made-up AWS_SECRET_ACCESS_KEY=made-up";
        let line = format!("{keys} {variables} jetsink check --stream ORDERS --to {to}");
        let ran = shell.run(&line).await;
        let said = ran.combined();
        let code = if is_refused { 78 } else { 0 };
        assert_eq!(ran.code, Some(code), "{line}: {said}");
        let names_step = said.contains("no TLS") && said.contains("--durable ");
        assert_eq!(names_step, is_refused, "{line}: {said}");
        assert!(!said.contains("hunter2"), "{line}: {said}");
    }
}
