//! "Deletes and filters" in docs/guides/transform.md.

use jetsink_harness::shell::Shell;
use jetsink_harness::{Endpoint, ServerKind};
use serde_json::json;

const KEEP: &str = r#"transform.rules = [{ decode = 'debezium', keep = 'payload.tenant == "a"', set_headers.Mail = 'payload.email' }]"#;
const WHERE: &str = "transform = { where = 'payload.id == 1', rules = [{ decode = 'debezium' }] }";

/// Only the first row is of tenant `a`. The last delete has only a key, as PostgreSQL sends it by default.
async fn shell_with_events() -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    let mut events = Vec::new();
    for (id, tenant) in [(1, "a"), (2, "b")] {
        let row = json!({ "id": id, "tenant": tenant, "email": format!("{id}@{tenant}.example") });
        events.extend([
            json!({ "op": "c", "after": row }),
            json!({ "op": "d", "before": row }),
        ]);
    }
    events.push(json!({ "op": "d", "before": { "id": 4711, "tenant": "", "email": null } }));
    for event in events {
        shell
            .client
            .publish("orders.users", event.to_string())
            .await;
    }
    shell
}

fn configure(shell: &Shell, lines: &str) {
    let configuration = format!(
        "nats.servers = ['{}']\nconsumer = {{ stream = 'ORDERS', durable = 'd', mode = 'create_if_missing' }}\n{lines}",
        shell.server.url()
    );
    std::fs::write(shell.path("jetsink.toml"), configuration).unwrap();
}

#[tokio::test]
async fn a_delete_brings_no_excluded_row_into_the_output() {
    for transform in [KEEP, WHERE] {
        let shell = shell_with_events().await;
        configure(&shell, &format!("sink.type = 'stdout'\n{transform}"));
        for command in ["jetsink export", "jetsink run --until-end"] {
            let output = shell.run(command).await.assert_success().text();
            let count = |text| output.lines().filter(|line| line.contains(text)).count();
            let counts = ["@a.example", "@b.example", r#""id":4711"#].map(count);
            assert_eq!(
                (output.lines().count(), counts),
                (4, [2, 0, 1]),
                "{transform}\n{output}"
            );
        }
    }
}

#[tokio::test]
async fn the_delete_of_an_excluded_row_keeps_what_addresses_it() {
    let (shell, endpoint) = (shell_with_events().await, Endpoint::start());
    let url = endpoint.url();
    configure(
        &shell,
        &format!("sink = {{ type = 'http', http.url = '{url}/{{payload.id}}' }}\n{KEEP}"),
    );
    shell.run("jetsink run --until-end").await.assert_success();
    let mut requests = endpoint.accepted();
    requests.retain(|request| request.target.ends_with("/2"));
    let sent = requests
        .iter()
        .map(|request| (&*request.body, request.headers.get("Mail")));
    assert_eq!(Vec::from_iter(sent), [(&br#"{"id":2}"#[..], None)]);
}

#[tokio::test]
async fn a_filter_that_would_keep_old_rows_needs_a_token() {
    let shell = shell_with_events().await;
    let keyed = "jetsink run --stream ORDERS --subject orders.users --to sqlite:db --key subject --until-end \
        --where 'payload.id == 1' --set 'transform.rules=[{decode=\"debezium\"}]'";
    let refused = shell.run(keyed).await;
    assert_eq!(refused.code, Some(78), "{}", refused.err);
    assert!(!shell.path("db").exists());
    let advice = "--set consumer.accept=old_rows_kept";
    assert!(refused.err.contains(advice), "{}", refused.err);
    let accepted = format!("{keyed} {advice}");
    shell.run(&accepted).await.assert_success();
}
