//! Rotated keys and secrets are no loss.

use std::fs;

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Endpoint, ServerKind};

use super::support::{
    RUN, TO_TABLE, concurrently, goes_on, init, received, select, set, shell_with_orders, stored,
    succeeds, unset,
};

async fn shell_with_recipients() -> Shell {
    let shell = shell_with_orders(ServerKind::New).await;
    init(&shell, TO_TABLE).await;
    let keys = "for id in old new; do \
        jetsink keygen --algorithm x25519 --key-id $id -o $id.key --public $id.pub; done";
    succeeds(&shell, keys).await;
    shell
}

fn rule(subject: &str, key: &str) -> String {
    format!(
        "{{ subject = '{subject}', recipients = [{{ key_id = '{key}', public_key_file = '{key}.pub' }}] }}"
    )
}

#[tokio::test]
async fn a_rotated_key_of_encryption_goes_on() {
    let shell = shell_with_recipients().await;
    set(
        &shell,
        "encryption.rules",
        &format!("[{}]", rule(">", "old")),
    );
    succeeds(&shell, RUN).await;
    set(
        &shell,
        "encryption.rules",
        &format!("[{}]", rule(">", "new")),
    );
    goes_on(&shell, RUN).await;

    let sql = "SELECT payload FROM orders ORDER BY stream_sequence";
    let envelopes: Vec<String> = select(&shell, "a.db", sql);
    assert_eq!(envelopes.len(), 2);
    for (envelope, key) in envelopes.iter().zip(["old", "new"]) {
        assert!(envelope.contains(&format!("\"{key}\"")), "{envelope}");
        assert!(!envelope.contains("email"), "{envelope}");
    }
}

#[tokio::test]
async fn a_new_key_behind_a_rule_for_the_whole_stream_gets_a_warning() {
    let shell = shell_with_recipients().await;
    let use_rules = |first: &str, last: &str| {
        let rules = format!("[{}, {}]", rule(first, "old"), rule(">", last));
        set(&shell, "encryption.rules", &rules);
    };
    use_rules("orders.>", "new");
    let unused = "its key new is not used";
    assert_ended(&shell.run(RUN).await, 0, unused);
    assert_ended(&shell.run("jetsink check --connect >&2").await, 2, unused);

    // A key for each subject, and a last rule with the same key, are both harmless.
    for (first, last) in [("orders.eu", "new"), ("orders.>", "old")] {
        use_rules(first, last);
        let ran = goes_on(&shell, RUN).await;
        assert!(!ran.err.contains("never applies"), "{}", ran.err);
    }
}

#[tokio::test]
async fn a_rotated_key_of_signatures_goes_on_and_the_revoked_one_is_rejected() {
    let shell = Shell::new(ServerKind::New).await;
    init(&shell, TO_TABLE).await;
    set(&shell, "message_authenticity.enabled", "true");
    let publish_signed = async |key: &str| {
        let script = format!(
            "printf '{{}}' > order.json && headers=$(jetsink sign --algorithm hmac-sha256 \
             --key-id {key} --key-file {key}.key --signed-fields subject --subject orders.eu \
             --payload order.json) && eval \"nats request orders.eu '{{}}' $headers\""
        );
        succeeds(&shell, &script).await;
    };
    for key in ["old", "new"] {
        let keygen = format!("jetsink keygen --algorithm hmac-sha256 --key-id {key} -o {key}.key");
        succeeds(&shell, &keygen).await;
        let rules = format!(
            "[{{ subject = 'orders.>', algorithm = 'hmac-sha256', signed_fields = ['subject'], \
             key_id = '{key}', key_file = '{key}.key' }}]"
        );
        set(&shell, "message_authenticity.rules", &rules);
        publish_signed(key).await;
        succeeds(&shell, RUN).await;
    }
    publish_signed("old").await;
    succeeds(&shell, RUN).await;
    assert_eq!(stored(&shell, "a.db"), [1, 2]);
    assert_eq!(shell.client.messages("ORDERS_DLQ").await.len(), 1);
}

#[tokio::test]
async fn a_rotated_secret_in_a_url_goes_on_with_each_kind_of_durable() {
    concurrently(["", "--durable named"].map(async |durable| {
        let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
        let use_secret = |secret: &str| {
            fs::write(shell.path("url"), format!("{}/{secret}", endpoint.url())).unwrap();
        };
        init(
            &shell,
            &format!("--stream ORDERS {durable} --to {}", endpoint.url()),
        )
        .await;
        unset(&shell, "sink.http.url");
        set(&shell, "sink.http.url_file", "'url'");
        use_secret("first");
        succeeds(&shell, RUN).await;
        use_secret("second");
        goes_on(&shell, RUN).await;
        assert_eq!(received(&endpoint, "/first"), [1]);
        assert_eq!(received(&endpoint, "/second"), [2]);
    }))
    .await;
}
