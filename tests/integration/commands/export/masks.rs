//! An export has no values that its flags or its file hide, and says when it has more than they name.

use std::fs;

use jetsink_harness::ServerKind;
use jetsink_harness::shell::{Shell, assert_ended};

fn masking(paths: &str) -> String {
    format!("--set 'transform.rules=[{{mask=[{paths}]}}]'")
}

#[tokio::test]
async fn rules_that_replace_the_masks_of_the_file_are_refused() {
    let shell = Shell::new(ServerKind::New).await;
    let order = r#"{"email":"ada@example.org","zip":"10115"}"#;
    shell.client.publish("orders.new", order).await;
    let init = format!(
        "jetsink init --stream ORDERS --to archive {} --set dead_letter.include_payload=false",
        masking(r#""payload.email""#)
    );
    shell.run(&init).await.assert_success();

    let replaced = format!("jetsink export {}", masking(r#""payload.zip""#));
    let refused = shell.run(&replaced).await;
    assert_ended(&refused, 78, "no longer hidden: payload.email");
    assert_eq!(refused.text(), "");
    let acceptance = refused.err.lines().last().unwrap();
    let accepted = shell.run(&format!("{replaced} {acceptance}")).await;
    assert_eq!(
        accepted.assert_success().lines()[0]["payload"]["email"],
        "ada@example.org"
    );
    let repeated = format!(
        "jetsink export {}",
        masking(r#""payload.zip", "payload.email""#)
    );
    let ran = shell.run(&repeated).await.assert_success();
    assert!(!ran.combined().contains("warning"), "{}", ran.err);
    assert_eq!(ran.lines()[0]["payload"]["email"], "***");
}

#[tokio::test]
async fn a_rule_that_skips_the_masks_of_a_later_one_is_refused_where_it_gets_messages() {
    let shell = Shell::new(ServerKind::New).await;
    let order = r#"{"email":"ada@example.org"}"#;
    shell.client.publish("orders.eu", order).await;
    let rules = |more: &str| {
        format!(
            r#"--set 'transform.rules=[{{subject="orders.eu",set.eu="true"{more}}},{{mask=["payload.email"]}}]'"#
        )
    };
    let run = "run --to - --until-end --set dead_letter.include_payload=false";
    for command in ["export", run] {
        let line = |more| format!("jetsink {command} --stream ORDERS {}", rules(more));
        let refused = shell.run(&line("")).await;
        assert_ended(&refused, 78, "does not hide payload.email");
        assert_eq!(refused.text(), "");
        let repeated = shell.run(&line(r#",mask=["payload.email"]"#)).await;
        assert_eq!(
            repeated.assert_success().lines()[0]["payload"]["email"],
            "***"
        );
    }
    let elsewhere = format!(
        "jetsink {run} --stream ORDERS --subject orders.us --durable us {}",
        rules("")
    );
    shell.run(&elsewhere).await.assert_success();
}

#[tokio::test]
async fn masks_are_compared_only_on_the_subjects_of_the_export() {
    let shell = Shell::new(ServerKind::New).await;
    for subject in ["orders.eu", "orders.us"] {
        let order = r#"{"email":"ada@example.org"}"#;
        shell.client.publish(subject, order).await;
    }
    let init = format!(
        "jetsink init --stream ORDERS --to archive {} --set dead_letter.include_payload=false",
        masking(r#""payload.email""#)
    );
    shell.run(&init).await.assert_success();
    let rule = r#"--set 'transform.rules=[{subject="orders.eu",mask=["payload.email"]}]'"#;
    for (source, cause) in [
        ("", "no longer hidden"),
        ("--stream ORDERS", "subjects_unmasked:"),
    ] {
        let export = format!("jetsink export {source} {rule}");
        let refused = shell.run(&export).await;
        assert_ended(&refused, 78, cause);
        assert_eq!(refused.text(), "");
        let narrow = shell.run(&format!("{export} --subject orders.eu")).await;
        assert_eq!(
            narrow.assert_success().lines()[0]["payload"]["email"],
            "***"
        );
    }
}

#[tokio::test]
async fn a_file_that_needs_flags_keeps_its_masks_too() {
    let shell = Shell::new(ServerKind::New).await;
    let order = r#"{"email":"ada@example.org","zip":"10115"}"#;
    shell.client.publish("orders.new", order).await;
    let file = "transform.rules = [{ hash = ['payload.email'] }]";
    fs::write(shell.path("jetsink.toml"), file).unwrap();
    fs::write(shell.path("hash.key"), "k".repeat(32)).unwrap();
    let export =
        "jetsink export --set consumer.stream=ORDERS --set transform.hash_key_file=hash.key";
    let hashed = shell.run(export).await.assert_success().text();
    assert!(
        hashed.contains("10115") && !hashed.contains("ada@"),
        "{hashed}"
    );
    let replaced = format!("{export} {}", masking(r#""payload.zip""#));
    assert_ended(
        &shell.run(&replaced).await,
        78,
        "no longer hidden: payload.email",
    );
}

#[tokio::test]
async fn parquet_with_named_columns_says_that_it_has_the_payloads_too() {
    let shell = Shell::new(ServerKind::New).await;
    shell.client.publish("orders.new", r#"{"id":1}"#).await;
    for (flags, says_so) in [
        ("--column payload.id -o a.parquet", true),
        ("--column payload.id -o a.csv", false),
        ("-o b.parquet", false),
    ] {
        let export = format!("jetsink export --stream ORDERS {flags}");
        let ran = shell.run(&export).await.assert_success();
        assert_eq!(ran.err.contains("whole payload"), says_so, "{}", ran.err);
    }
}
