//! An export says when it has values that its flags or its file seem to leave out.

use crate::support::ServerKind;
use crate::support::shell::{Shell, assert_ended};

fn masking(paths: &str) -> String {
    format!("--set 'transform.rules=[{{mask=[{paths}]}}]'")
}

#[tokio::test]
async fn rules_that_replace_the_masks_of_the_file_get_a_warning() {
    let shell = Shell::new(ServerKind::New).await;
    let order = r#"{"email":"ada@example.org","zip":"10115"}"#;
    shell.client.publish("orders.new", order).await;
    let init = format!(
        "jetsink init --stream ORDERS --to archive {} --set dead_letter.include_payload=false",
        masking(r#""payload.email""#)
    );
    shell.run(&init).await.assert_success();

    let replaced = format!("jetsink export {}", masking(r#""payload.zip""#));
    assert_ended(
        &shell.run(&replaced).await,
        0,
        "no longer hidden: payload.email",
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
