//! A pipeline that would hide, encrypt or check less than before is refused.

use std::fs;

use jetsink_harness::shell::Shell;
use jetsink_harness::{Endpoint, ServerKind, Settings};

use super::support::{
    EMAIL, FILE, MASK, MASK_RULES, MASKED, RUN, TO_TABLE, accepting, concurrently, configure, edit,
    emails, goes_on, init, order, pipeline, refused, select, set, shell_with_orders, succeeds,
    unset,
};

const MASKS: &str = "transform.rules = [{ mask = ['payload.email'] }]";
const SHADOWED: &str =
    "transform.rules = [{ subject = 'orders.eu' }, { mask = ['payload.email'] }]";
const MOVED: &str =
    "transform.rules = [{ payload = '{\"to\": payload.email}', mask = ['payload.email'] }]";
const SELECTS: &str = "transform.rules = [{ only = ['payload.id'] }]";
const ENCRYPTS: &str =
    "encryption.rules = [{ recipients = [{ key_id = 'a', public_key_file = 'a.pub' }] }]";
const EXEMPTS: &str = "encryption.rules = [{ subject = 'orders.eu', enabled = false }, \
    { recipients = [{ key_id = 'a', public_key_file = 'a.pub' }] }]";
const VERIFIES: &str = "[message_authenticity]\nenabled = true\n\
    rules = [{ subject = 'orders.>', algorithm = 'hmac-sha256', key_id = 's', key_file = 's.key' }]";
const ENFORCES: &str = "[pre_sink_policy]\nenabled = true\nrules = [{ max_payload_bytes = '8B' }]";
const WARNS: &str =
    "[pre_sink_policy]\nenabled = true\nmode = 'warn'\nrules = [{ max_payload_bytes = '8B' }]";

const KEYS: &str = "jetsink keygen --algorithm x25519 --key-id a -o a.key --public a.pub && \
    jetsink keygen --algorithm hmac-sha256 --key-id s -o s.key";

/// Replaces all sections that protect.
fn protect(shell: &Shell, sections: &str) {
    configure(shell, FILE, |settings| {
        settings
            .unset("transform")
            .unset("encryption")
            .unset("message_authenticity")
            .unset("pre_sink_policy")
            .merge(&Settings::parse(sections));
    });
}

/// The stream sequences of the rows that show an address.
fn exposed(shell: &Shell) -> Vec<i64> {
    let sql = format!("SELECT stream_sequence FROM orders WHERE payload LIKE '%{EMAIL}%'");
    select(shell, "a.db", &sql)
}

async fn protected_pipeline(sections: &str) -> Shell {
    let shell = shell_with_orders(ServerKind::New).await;
    succeeds(&shell, KEYS).await;
    init(&shell, TO_TABLE).await;
    protect(&shell, sections);
    succeeds(&shell, RUN).await;
    shell
}

/// The sections `strong` keep each order from being stored in plain text, and `weak` do not.
async fn try_loss(name: &str, strong: &str, weak: &str) {
    let shell = protected_pipeline(strong).await;
    order(&shell, "orders.eu").await;
    protect(&shell, weak);
    let listed = refused(&shell, RUN, name).await;

    protect(&shell, strong);
    succeeds(&shell, RUN).await;
    shell.client.drained("ORDERS", "d").await;
    assert!(exposed(&shell).is_empty(), "{strong}");

    protect(&shell, weak);
    goes_on(&shell, &accepting(RUN, &listed)).await;
    // The accepted pipeline is now the record.
    goes_on(&shell, RUN).await;
    assert_eq!(exposed(&shell), [3, 4], "{weak}");
}

#[tokio::test]
async fn a_lost_mask_is_refused_until_it_is_restored_or_accepted() {
    let cases = [(MASKS, ""), (MASKS, SHADOWED), (SELECTS, "")];
    concurrently(cases.map(|(strong, weak)| try_loss("mask_lost", strong, weak))).await;
}

#[tokio::test]
async fn a_new_payload_that_moves_a_masked_value_is_refused_before_its_first_message() {
    let shell = protected_pipeline(MASKS).await;
    protect(&shell, MOVED);
    refused(&shell, RUN, "mask_lost").await;
}

#[tokio::test]
async fn lost_encryption_is_refused_until_it_is_restored_or_accepted() {
    concurrently(["", EXEMPTS].map(|weak| try_loss("encryption_lost", ENCRYPTS, weak))).await;
}

#[tokio::test]
async fn a_lost_signature_check_is_refused_until_it_is_restored_or_accepted() {
    try_loss("signatures_lost", VERIFIES, "").await;
}

#[tokio::test]
async fn a_lost_policy_is_refused_until_it_is_restored_or_accepted() {
    concurrently(["", WARNS].map(|weak| try_loss("policy_lost", ENFORCES, weak))).await;
}

#[tokio::test]
async fn other_rules_with_the_same_effect_go_on() {
    let removes = "transform.rules = [{ remove = ['payload.email'] }]";
    // The subjects that lose their rule are rejected, which exposes nothing.
    let narrower = VERIFIES.replace("orders.>", "orders.us");
    let cases = [(MASKS, removes), (VERIFIES, narrower.as_str())];
    concurrently(cases.map(async |(earlier, later)| {
        let shell = protected_pipeline(earlier).await;
        protect(&shell, later);
        goes_on(&shell, RUN).await;
        shell.client.drained("ORDERS", "d").await;
        assert!(exposed(&shell).is_empty(), "{later}");
    }))
    .await;
}

#[tokio::test]
async fn an_added_mask_goes_on_and_is_then_part_of_the_record() {
    let shell = pipeline(TO_TABLE).await;
    set(&shell, "transform.rules", MASK_RULES);
    goes_on(&shell, RUN).await;
    assert_eq!(emails(&shell, "a.db"), [EMAIL, MASKED]);
    unset(&shell, "transform");
    refused(&shell, RUN, "mask_lost").await;
}

#[tokio::test]
async fn another_hash_key_is_refused_and_the_same_key_in_another_file_goes_on() {
    let shell = shell_with_orders(ServerKind::New).await;
    for (file, letter) in [("first.key", "a"), ("same.key", "a"), ("other.key", "b")] {
        fs::write(shell.path(file), letter.repeat(32)).unwrap();
    }
    init(&shell, TO_TABLE).await;
    set(&shell, "transform.rules", "[{ hash = ['payload.email'] }]");
    set(&shell, "transform.hash_key_file", "'first.key'");
    succeeds(&shell, RUN).await;
    set(&shell, "transform.hash_key_file", "'same.key'");
    goes_on(&shell, RUN).await;

    set(&shell, "transform.hash_key_file", "'other.key'");
    order(&shell, "orders.eu").await;
    let listed = refused(&shell, RUN, "hash_key_changed").await;
    succeeds(&shell, &accepting(RUN, &listed)).await;
    let hashes = emails(&shell, "a.db");
    assert_eq!(hashes[0], hashes[1]);
    assert_ne!(hashes[1], hashes[2]);
}

#[tokio::test]
async fn a_section_that_replaces_a_shared_mask_is_refused_also_without_a_record() {
    let shell = shell_with_orders(ServerKind::New).await;
    init(&shell, TO_TABLE).await;
    fs::write(shell.path("shared.toml"), MASKS).unwrap();
    edit(&shell, FILE, "[nats]", "extends = 'shared.toml'\n[nats]");
    let own = "[{ mask = ['payload.card'] }]";
    set(&shell, "transform.rules", own);
    let listed = refused(&shell, RUN, "shared_rule_lost").await;
    let offline = refused(&shell, "jetsink check", "shared_rule_lost").await;
    assert_eq!(offline, listed);

    let both = "[{ mask = ['payload.card', 'payload.email'] }]";
    set(&shell, "transform.rules", both);
    succeeds(&shell, RUN).await;
    assert_eq!(emails(&shell, "a.db"), [MASKED]);

    set(&shell, "transform.rules", own);
    let accepted = accepting(RUN, &listed);
    // The record has the mask by now, and that loss has an entry of its own.
    let recorded = refused(&shell, &accepted, "mask_lost").await;
    goes_on(&shell, &accepting(RUN, &format!("{listed},{recorded}"))).await;
    assert_eq!(emails(&shell, "a.db"), [MASKED, EMAIL]);
}

#[tokio::test]
async fn a_new_durable_needs_the_mask_of_another_with_its_destination() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = format!("{RUN} --stream ORDERS --to sqlite:a.db");
    succeeds(&shell, &format!("{run} {MASK}")).await;
    succeeds(&shell, &format!("{run} --subject 'orders.*' {MASK}")).await;
    succeeds(&shell, &format!("{run} --table other")).await;

    order(&shell, "orders.eu").await;
    let unmasked = format!("{run} --subject orders.eu");
    let listed = refused(&shell, &unmasked, "mask_lost").await;
    succeeds(&shell, &accepting(&unmasked, &listed)).await;
    assert_eq!(emails(&shell, "a.db"), [MASKED, EMAIL]);
}

#[tokio::test]
async fn two_pipelines_to_standard_output_need_not_share_their_masks() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = format!("{RUN} --stream ORDERS --to -");
    let masked = succeeds(&shell, &format!("{run} --durable a {MASK}")).await;
    assert!(!masked.text().contains(EMAIL));
    let plain = succeeds(&shell, &format!("{run} --durable b")).await;
    assert!(plain.text().contains(EMAIL));
}

#[tokio::test]
async fn dead_letters_keep_leaving_out_their_payloads() {
    let without = "--set dead_letter.include_payload=false";
    let shell = pipeline(&format!("{TO_TABLE} {MASK} {without}")).await;
    unset(&shell, "dead_letter.include_payload");
    refused(&shell, RUN, "setting_lost").await;
    unset(&shell, "dead_letter");
    goes_on(&shell, "jetsink run --until-end").await;
}

#[tokio::test]
async fn another_spelling_of_a_destination_needs_its_masks_too() {
    let shell = shell_with_orders(ServerKind::New).await;
    init(&shell, &format!("{TO_TABLE} {MASK}")).await;
    set(&shell, "sink.sqlite.path", "'a.db'");
    succeeds(&shell, RUN).await;
    let plain = format!("{RUN} --stream ORDERS --to sqlite:a.db");
    refused(&shell, &plain, "mask_lost").await;

    let endpoint = Endpoint::start();
    let hook = format!("{RUN} --stream ORDERS --to {}", endpoint.url());
    succeeds(&shell, &format!("{hook} {MASK} --durable hook")).await;
    refused(&shell, &hook.replace("127.0.0.1", "localhost"), "mask_lost").await;
}

#[tokio::test]
async fn a_section_that_replaces_a_shared_filter_is_refused() {
    let shell = shell_with_orders(ServerKind::New).await;
    init(&shell, TO_TABLE).await;
    fs::write(
        shell.path("shared.toml"),
        "transform.where = 'payload.id > 1'",
    )
    .unwrap();
    edit(&shell, FILE, "[nats]", "extends = 'shared.toml'\n[nats]");
    set(&shell, "transform.rules", MASK_RULES);
    assert_eq!(
        refused(&shell, RUN, "shared_rule_lost").await,
        "shared_rule_lost:where"
    );
    set(&shell, "transform.where", "'payload.id >= 2'");
    goes_on(&shell, RUN).await;
    assert_eq!(emails(&shell, "a.db"), [MASKED]);
}
