//! Changes of signatures, policies and keys.

use super::{CHANGED, MASK, edit, order, shell_with_orders};
use crate::support::ServerKind;
use crate::support::shell::assert_ended;

const TO_TABLE: &str = "--stream ORDERS --to sqlite:a.db";
const RUN: &str = "jetsink run --until-end --dlq-init";

#[tokio::test]
async fn a_dropped_signature_or_policy_gets_a_warning_and_an_added_check_gets_none() {
    let shell = shell_with_orders(ServerKind::New).await;
    let set_up = format!(
        r#"jetsink init {TO_TABLE} && {RUN} && jetsink keygen --algorithm hmac-sha256 -o a.key
cat >> jetsink.toml <<END
[message_authenticity]
enabled = true
rules = [{{ subject = "orders.>", algorithm = "hmac-sha256", key_id = "a", key_file = "a.key" }}]
[pre_sink_policy]
enabled = true
rules = [{{ subject = "orders.>", require_json = true }}]
END"#
    );
    shell.run(&set_up).await.assert_success();
    let checked = shell.run(RUN).await.assert_success();
    assert!(!checked.err.contains(CHANGED), "{}", checked.err);

    // A stray run does not erase the record.
    for _ in 0..2 {
        let ran = shell.run(&format!("{RUN} {TO_TABLE}")).await;
        assert_ended(&ran, 0, "signatures no longer required: orders.>");
        assert_ended(&ran, 0, "policy no longer enforced: orders.>");
    }
    // The subjects that lose their rule are rejected, which exposes nothing.
    edit(
        &shell,
        "jetsink.toml",
        r#""orders.>", algorithm"#,
        r#""orders.eu", algorithm"#,
    );
    let narrower = shell.run(RUN).await.assert_success();
    assert!(!narrower.err.contains(CHANGED), "{}", narrower.err);
    edit(
        &shell,
        "jetsink.toml",
        "[pre_sink_policy]",
        "[pre_sink_policy]\nmode = 'warn'",
    );
    assert_ended(&shell.run(RUN).await, 0, "(policy no longer enforced");
}

#[tokio::test]
async fn a_new_key_behind_a_rule_for_the_whole_stream_gets_a_warning() {
    let shell = shell_with_orders(ServerKind::New).await;
    let set_up = format!(
        "jetsink init {TO_TABLE}
        for id in old new; do jetsink keygen --algorithm x25519 --key-id $id -o $id.key --public $id.pub; done
cat >> jetsink.toml <<END
[[encryption.rules]]
subject = 'orders.>'
recipients = [{{ key_id = 'old', public_key_file = 'old.pub' }}]
[[encryption.rules]]
subject = '>'
recipients = [{{ key_id = 'new', public_key_file = 'new.pub' }}]
END"
    );
    shell.run(&set_up).await.assert_success();
    let unused = "its key new is not used";
    assert_ended(&shell.run(RUN).await, 0, unused);
    assert_ended(&shell.run("jetsink check --connect >&2").await, 2, unused);

    // A key for each subject, and a last rule with the same key, are both harmless.
    edit(&shell, "jetsink.toml", "'orders.>'", "'orders.eu'");
    order(&shell, "orders.eu").await;
    let ran = shell.run(RUN).await.assert_success();
    assert!(!ran.err.contains("never applies"), "{}", ran.err);
    edit(&shell, "jetsink.toml", "'orders.eu'", "'orders.>'");
    edit(
        &shell,
        "jetsink.toml",
        "'new', public_key_file = 'new",
        "'old', public_key_file = 'old",
    );
    let ran = shell.run(RUN).await.assert_success();
    assert!(!ran.err.contains("never applies"), "{}", ran.err);
}

#[tokio::test]
async fn a_replay_with_a_new_mask_warns_only_if_the_destination_has_plain_values() {
    let shell = shell_with_orders(ServerKind::New).await;
    shell
        .run(&format!("{RUN} {TO_TABLE}"))
        .await
        .assert_success();
    let masked = format!("{RUN} {TO_TABLE} {MASK}");
    let warning = "can keep their plain values";
    let elsewhere = shell
        .run(&masked.replace("a.db", "b.db"))
        .await
        .assert_success();
    assert!(!elsewhere.err.contains(warning), "{}", elsewhere.err);
    assert_ended(
        &shell.run(&format!("{masked} --durable again")).await,
        0,
        warning,
    );
}
