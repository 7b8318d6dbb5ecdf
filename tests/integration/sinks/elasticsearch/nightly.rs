//! The sink at Elasticsearch with security.

use jetsink_conformance::write_now;
use jetsink_harness::servers::SearchServer;
use regex::Regex;
use serde_json::{Value, json};

use super::api::Api;
use super::{assert_faults, open, run_all_parts, with_body};

const REFERENCE: &str = include_str!("../../../../docs/reference/sinks.md");

fn privileges_of_the_manual() -> Vec<&'static str> {
    let (_, table) = REFERENCE
        .split_once("| privilege in Elasticsearch")
        .unwrap();
    let (table, _) = table.split_once("\n\n").unwrap();
    let first_cell = Regex::new(r"(?m)^\| `(\w+)`").unwrap();
    let rows = first_cell.captures_iter(table);
    rows.map(|row| row.get(1).unwrap().as_str()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_privileges_of_the_manual_suffice_for_everything() {
    let users = [privileges_of_the_manual()];
    let server = SearchServer::elasticsearch(&users).await;
    let api = Api::new(&server, server.url_with(&users[0]));
    Box::pin(run_all_parts(server, &api)).await;
}

#[tokio::test]
async fn a_forbidden_write_names_the_privilege_that_lets_it_pass() {
    let deleting = "id = 'payload.id'\ndeletes = 'remove'\ndelete_when = 'payload.id == 7'";
    // The granted and the missing privilege, the index, the settings, and the documents at the end.
    let cases = [
        ("read", "create_doc", "orders", "", 1),
        ("create_doc", "create_index", "absent", "", 1),
        ("create_doc", "auto_configure", "events", "", 1),
        ("create_doc", "index", "stock", "id = 'payload.id'", 1),
        ("index", "delete", "stock", deleting, 0),
    ];
    let users = cases.map(|(granted, missing, ..)| [vec![granted], vec![granted, missing]]);
    let server = SearchServer::elasticsearch(users.as_flattened()).await;
    let api = Api::new(&server, server.url());
    api.send("PUT /orders", Value::Null).await;
    api.send("PUT /stock", Value::Null).await;
    let template = json!({ "index_patterns": ["events"], "data_stream": {} });
    api.send("PUT /_index_template/events", template).await;
    api.create_data_stream("events").await;

    for (sequence, (granted, missing, index, keys, documents)) in (1..).zip(cases) {
        assert!(privileges_of_the_manual().contains(&missing));
        let keys = format!("index = '{index}'\n{keys}");
        let write_with = async |privileges: &[&str]| {
            let sink = open(&server.url_with(privileges), &keys).await;
            write_now(&*sink, vec![with_body(sequence, json!({ "id": 7 }))]).await
        };
        let advice = format!("grant the privilege {missing}");
        let failed = write_with(&[granted]).await;
        assert_faults(&failed, &[(sequence, "SinkDown", &advice)]);
        assert_eq!(write_with(&[granted, missing]).await, []);
        assert_eq!(api.count(index, "*").await, documents, "{missing}");
    }
}
