//! When a 404 to a DELETE is believed, and deletes with a URL of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use axum::http::{Method, StatusCode};
use axum::response::IntoResponse as _;
use jetsink_harness::audit::store;
use jetsink_harness::shell::Shell;
use jetsink_harness::{
    Daemon, Endpoint, Rig, RigPlan, ServerKind, Settings, ensure, eventually, jetsink,
};
use rustix::process::Signal;
use serde_json::json;

use super::http_apis::{recipe, settings};

#[derive(Default)]
struct Documents {
    targets: BTreeSet<String>,
    /// The gateway responds with 404 to everything.
    lacks_route: bool,
    deletes: usize,
}

struct Api {
    rig: Rig,
    endpoint: Endpoint,
    documents: Arc<Mutex<Documents>>,
}

impl Api {
    async fn start() -> Self {
        let api = Self {
            rig: RigPlan::unlimited_deliveries().start().await,
            endpoint: Endpoint::start(),
            documents: Arc::default(),
        };
        let documents = Arc::clone(&api.documents);
        api.endpoint.answer(move |request| {
            let mut documents = documents.lock().unwrap();
            let is_delete = request.method == Method::DELETE;
            documents.deletes += usize::from(is_delete);
            if documents.lacks_route || (is_delete && !documents.targets.remove(&request.target)) {
                return StatusCode::NOT_FOUND.into_response();
            }
            if !is_delete {
                documents.targets.insert(request.target.clone());
            }
            StatusCode::OK.into_response()
        });
        api
    }

    fn documents(&self) -> MutexGuard<'_, Documents> {
        self.documents.lock().unwrap()
    }

    fn settings(&self, extra: &str) -> Settings {
        let sink = format!(
            "{extra}\nsink.http.method = 'PUT'\nsink.http.delete_when = 'payload.gone'\n\
             sink.http.url = 'https://example.com/{{payload.id}}'"
        );
        let mut settings = settings(&self.rig, &self.endpoint, &sink);
        // No delete is repeated without a reason, so that the tests can count them.
        settings.set("delivery.retry.max", "9m");
        settings
    }

    async fn publish(&self, id: u64, is_gone: bool) {
        let body = json!({ "id": id, "gone": is_gone }).to_string();
        self.rig.client.publish("src.a", body).await;
    }

    /// Waits until the daemon has taken note of the response to so many deletes.
    async fn doubts(&self, daemon: &Daemon, deletes: usize) {
        eventually("the deletes wait", async || {
            let seen = self.documents().deletes;
            ensure(seen >= deletes, seen.to_string())
        })
        .await;
        daemon.idles(1).await;
    }

    /// Waits until all is settled without dead letters. Returns the numbers of documents and deletes.
    async fn outcome(&self) -> (usize, usize) {
        self.rig.drained().await;
        assert_eq!(self.rig.dead_letters().await, [0; 0]);
        let documents = self.documents();
        (documents.targets.len(), documents.deletes)
    }
}

#[tokio::test]
async fn a_delete_outlasts_a_gateway_without_a_route_and_a_restart() {
    for extra in ["", "delivery.strict = true"] {
        let api = Api::start().await;
        let mut daemon = Daemon::start(&api.settings(extra), &[]);
        api.publish(1, false).await;
        api.rig.drained().await;
        api.documents().lacks_route = true;
        api.publish(1, true).await;
        api.doubts(&daemon, 1).await;
        daemon.ready().await;
        daemon.stop().await;

        let daemon = Daemon::start(&api.settings(extra), &[]);
        api.doubts(&daemon, 2).await;
        api.documents().lacks_route = false;
        api.publish(2, false).await;
        assert_eq!(api.outcome().await, (1, 3), "{extra}");
    }
}

#[tokio::test]
async fn a_delete_is_repeated_until_the_route_is_back() {
    let api = Api::start().await;
    let daemon = Daemon::start(api.settings("").set("delivery.retry.max", "300ms"), &[]);
    api.publish(1, false).await;
    api.rig.drained().await;
    api.documents().lacks_route = true;
    api.publish(1, true).await;
    api.doubts(&daemon, 3).await;
    api.documents().lacks_route = false;
    assert_eq!(api.outcome().await.0, 0);
}

#[tokio::test]
async fn an_absent_document_is_believed_after_a_later_success_and_a_put_replaces_its_delete() {
    for extra in ["", "delivery.strict = true"] {
        for (id, deletes) in [(2, 2), (1, 1)] {
            let api = Api::start().await;
            let daemon = Daemon::start(&api.settings(extra), &[]);
            api.publish(1, true).await;
            api.doubts(&daemon, 1).await;
            api.publish(id, false).await;
            assert_eq!(api.outcome().await, (1, deletes), "{extra} {id}");
        }
    }
}

#[tokio::test]
async fn the_limit_or_a_setting_ends_the_doubt() {
    for (extra, deletes) in [
        ("delivery.give_up_after = '1s'", 2),
        ("sink.http.statuses.404 = 'stored'", 1),
        ("delivery.order = 'any'", 1),
    ] {
        let api = Api::start().await;
        let _daemon = Daemon::start(&api.settings(extra), &[]);
        api.publish(1, true).await;
        assert_eq!(api.outcome().await, (0, deletes), "{extra}");
    }
}

#[tokio::test]
async fn the_end_of_a_backfill_ends_the_doubt() {
    let api = Api::start().await;
    for id in 0..30 {
        api.publish(id, true).await;
    }
    let ran = jetsink(&api.settings(""), &["run", "--until-end"]).await;
    ran.assert_success();
    assert_eq!(api.outcome().await, (0, 60));
}

#[tokio::test]
async fn writes_and_deletes_at_different_urls_keep_the_order_of_each_document() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let endpoint = Endpoint::start();
    // The first write of each document fails, so a delete that does not wait overtakes it.
    let failed = Mutex::new(BTreeSet::new());
    endpoint.answer(move |request| {
        let is_write = request.method == Method::POST;
        if is_write && failed.lock().unwrap().insert(request.body.clone()) {
            return StatusCode::INTERNAL_SERVER_ERROR.into_response();
        }
        StatusCode::ACCEPTED.into_response()
    });
    for op in ["save", "delete", "save"] {
        for id in 1..=5 {
            let body = json!({ "id": id, "op": op }).to_string();
            rig.client.publish("src.a", body).await;
        }
    }
    rig.client.publish("src.a", r#"{"op":"save"}"#).await;
    store(&rig, &settings(&rig, &endpoint, recipe("delete_url"))).await;

    let mut histories = BTreeMap::<String, Vec<Method>>::new();
    for request in endpoint.accepted() {
        let (_, rest) = request.target.split_once("/documents").unwrap();
        let id = match rest.strip_prefix('/') {
            Some(id) => id.to_owned(),
            None => serde_json::from_slice::<serde_json::Value>(&request.body).unwrap()[0]["id"]
                .to_string(),
        };
        histories.entry(id).or_default().push(request.method);
    }
    let in_order = vec![Method::POST, Method::DELETE, Method::POST];
    assert_eq!(Vec::from_iter(histories.into_values()), vec![in_order; 5]);
    assert_eq!(rig.dead_letters().await, [16]);
}

#[tokio::test]
async fn a_saved_file_never_sends_its_deletes_to_the_url_of_the_writes() {
    for (path, is_secret) in [
        ("/d/{payload.id}", false),
        ("/d/{payload.id}?key=hunter2", true),
    ] {
        let (shell, endpoint) = (Shell::new(ServerKind::New).await, Endpoint::start());
        shell.client.publish("orders.gone", r#"{"id":7}"#).await;
        let init = format!(
            "jetsink init --stream ORDERS --to {} --set sink.http.delete_when=true --set 'sink.http.delete_url={path}'",
            endpoint.url()
        );
        shell.run(&init).await.assert_success();
        let file = std::fs::read_to_string(shell.path("jetsink.toml")).unwrap();
        assert!(!file.contains("hunter2"), "{file}");
        let run = "jetsink run --until-end --dlq-init";
        let mut line = run.to_owned();
        if is_secret {
            let waiting = shell.start(&format!("exec {run}"));
            waiting.logs("WEBHOOK_DELETE_URL is not set").await;
            waiting.signal(Signal::TERM);
            waiting.ends().await;
            line = format!("WEBHOOK_DELETE_URL='{path}' {run}");
        }
        shell.run(&line).await.assert_success();
        let targets = Vec::from_iter(
            endpoint
                .accepted()
                .into_iter()
                .map(|request| request.target),
        );
        assert_eq!(targets, [path.replace("{payload.id}", "7")]);
    }
}
