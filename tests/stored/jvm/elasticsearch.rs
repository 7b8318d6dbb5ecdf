//! The indices of the elasticsearch sink, at OpenSearch. Today's daemon must recognize the documents
//! of a release, and write new ones that fit its mapping.

use jetsink_harness::servers::SearchServer;
use jetsink_harness::{Settings, curl};
use serde_json::{Value, json};

use crate::program::Program;
use crate::release::Release;
use crate::stored::{ALL, deliver, deliver_again};

/// Each index, with its further settings. Without `id`, each message has a document of its own.
const INDICES: [(&str, &str); 2] = [("messages", ""), ("keyed", "id = 'payload.order'")];

/// The server assigns these settings, and refuses them in a request.
const ASSIGNED_SETTINGS: [&str; 4] = ["creation_date", "provided_name", "uuid", "version"];

#[tokio::test]
async fn indices_are_continued() {
    for release in Release::since_0_10() {
        let server = SearchServer::opensearch().await;
        for (index, keys) in INDICES {
            let dump: Value = serde_json::from_str(&release.read(&fixture(index))).unwrap();
            restore(&server, index, &dump).await;
            deliver_again(&release, &Program::today(), settings(&server, index, keys)).await;

            let stored = documents(&server, index).await;
            let orders: Vec<_> = stored
                .iter()
                .map(|document| document["source"]["order"].as_u64().unwrap())
                .collect();
            assert_eq!(orders, ALL, "{}/{index}", release.name);
            let recorded = dump["documents"].as_array().unwrap();
            assert!(
                stored.starts_with(recorded),
                "{}/{index} has changed: {stored:#?}",
                release.name
            );
        }
    }
}

pub(crate) async fn record(release: &Release, program: &Program) {
    let server = SearchServer::opensearch().await;
    for (index, keys) in INDICES {
        deliver(release, program, settings(&server, index, keys)).await;
        let mut definition = send(&server, "GET", index, "").await[index].take();
        let index_settings = definition["settings"]["index"].as_object_mut().unwrap();
        index_settings.retain(|name, _| !ASSIGNED_SETTINGS.contains(&name.as_str()));
        let dump = json!({ "index": definition, "documents": documents(&server, index).await });
        release.write(&fixture(index), format!("{dump:#}\n"));
    }
}

fn fixture(index: &str) -> String {
    format!("stored/elasticsearch/{index}.json")
}

fn settings(server: &SearchServer, index: &str, keys: &str) -> Settings {
    let url = server.url();
    Settings::parse(&format!(
        "sink.type = 'elasticsearch'
        [sink.elasticsearch]
        url = '{url}'
        index = '{index}'
        fields.order = {{ from = 'payload.order', type = 'long' }}
        {keys}"
    ))
}

async fn restore(server: &SearchServer, index: &str, dump: &Value) {
    send(server, "PUT", index, &dump["index"].to_string()).await;
    let mut lines = String::new();
    for document in dump["documents"].as_array().unwrap() {
        // The version decides whether a message may replace the document.
        let action = json!({ "index": {
            "_id": document["id"],
            "version": document["version"],
            "version_type": "external",
        } });
        lines += &format!("{action}\n{}\n", document["source"]);
    }
    let response = send(server, "POST", &format!("{index}/_bulk"), &lines).await;
    assert_eq!(response["errors"], false, "{response}");
}

/// The documents of an index, sorted by their order.
async fn documents(server: &SearchServer, index: &str) -> Vec<Value> {
    send(server, "POST", &format!("{index}/_refresh"), "").await;
    let search = format!("{index}/_search?version=true&sort=order");
    let found = send(server, "GET", &search, "").await;
    let hits = found["hits"]["hits"].as_array().unwrap();
    hits.iter()
        .map(
            |hit| json!({ "id": hit["_id"], "version": hit["_version"], "source": hit["_source"] }),
        )
        .collect()
}

async fn send(server: &SearchServer, method: &str, path: &str, body: &str) -> Value {
    let url = format!("{}/{path}", server.url());
    let header = "Content-Type: application/json";
    let response = curl(&["-X", method, "-H", header, "--data-binary", body, &url]).await;
    serde_json::from_slice(&response.unwrap()).unwrap()
}
