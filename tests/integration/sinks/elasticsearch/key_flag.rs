//! `--key` with `--to elasticsearch://…`.

use jetsink_harness::ServerKind;
use jetsink_harness::shell::{Shell, assert_ended};
use serde_json::json;

use super::api::Api;

pub(super) async fn gives_plain_documents_and_refuses_an_index_of_records(api: &Api) {
    let shell = Shell::new(ServerKind::New).await;
    for (sku, name) in [("a", "old pot"), ("a", "blue teapot"), ("b", "cup")] {
        let product = json!({ "sku": sku, "name": name });
        shell
            .client
            .publish("orders.new", product.to_string())
            .await;
    }
    let address = api.url.replace("http://", "elasticsearch://");
    let run = |flags: &str| {
        format!("jetsink run --stream ORDERS --until-end --dlq-init --to '{address}'/{flags}")
    };
    assert_ended(&shell.run(&run("whole-records")).await, 0, "--key FIELD");
    let refused = run("whole-records --key sku");
    assert_ended(&shell.run(&refused).await, 78, "name a new index");
    let init = refused
        .replace("run", "init")
        .replace("--until-end --dlq-init", "");
    assert_ended(&shell.run(&init).await, 78, "name a new index");
    assert_eq!(api.count("whole-records", "*").await, 3);

    let first = shell.run_recipe(&run("plain-products --key sku"), "").await;
    let documents = api.documents("plain-products").await;
    assert_eq!(documents["a"], json!({ "sku": "a", "name": "blue teapot" }));
    assert_eq!(api.count("plain-products", "name:teapot").await, 1);

    let advised = first
        .err
        .lines()
        .find(|line| line.starts_with("  --set"))
        .expect(&first.err);
    let (marks, _) = advised.rsplit_once(" --set").unwrap();
    for (sku, flags) in [("a", marks), ("b", advised)] {
        let delete = json!({ "sku": sku, "op": "delete" });
        shell.client.publish("orders.new", delete.to_string()).await;
        let later = shell
            .run_recipe(&run(&format!("plain-products --key sku {flags}")), "")
            .await;
        assert_ended(&later, 0, "complete: 1 stored");
    }
    let documents = api.documents("plain-products").await;
    assert_eq!(json!(documents), json!({ "a": { "deleted": true } }));

    for other_key in ["", "--key name"] {
        let line = run(&format!("plain-products {other_key}"));
        let check = line
            .replace("run", "check --connect")
            .replace("--until-end --dlq-init", "");
        let report = shell.run(&check).await.combined();
        assert!(report.contains("id = payload.sku"), "{report}");
    }
}
