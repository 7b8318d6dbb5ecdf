//! Prometheus with the shipped rules, and Alertmanager with the route of the guide.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use jetsink_harness::{Endpoint, clean_command, curl, ensure, eventually, free_port, tool};
use regex::{Captures, Regex};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::Instant;

use crate::guides::blocks;

const RULES: &str = include_str!("../../../../deploy/prometheus/alerts.yml");
const GUIDE: &str = include_str!("../../../../docs/guides/monitoring.md");

/// The shortest wait of a rule, two minutes, must stay longer than a restart.
const SECONDS_PER_MINUTE: u64 = 10;
/// A scrape tolerates a stall of two seconds, and meets each moment of jetsink's 10-second retries.
const SCRAPE_INTERVAL: Duration = Duration::from_secs(3);
const FIRING_PAGES: &str = r#"ALERTS{severity="page", alertstate="firing"}"#;

pub(super) struct Monitoring {
    port: u16,
    receiver: Endpoint,
    _servers: [Child; 2],
    _directory: TempDir,
}

impl Monitoring {
    /// Scrapes the daemon with this admin port.
    pub(super) async fn start(admin_port: u16) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let receiver = Endpoint::start();
        let port = free_port();
        let alertmanager_port = free_port();
        for (name, content) in [
            ("alerts.yml", shorten(RULES)),
            (
                "prometheus.yml",
                prometheus_config(admin_port, alertmanager_port),
            ),
            ("alertmanager.yml", alertmanager_config(&receiver)),
        ] {
            fs::write(directory.path().join(name), content).unwrap();
        }
        let alertmanager_flags = ["--storage.path=alerts", "--cluster.listen-address="];
        // Prometheus would send the ended alerts of one outage again during the next outage.
        let prometheus_flags = [
            "--storage.tsdb.path=series",
            "--rules.alert.resend-delay=1h",
        ];
        let servers = [
            serve(
                "alertmanager",
                alertmanager_port,
                &alertmanager_flags,
                directory.path(),
            )
            .await,
            serve("prometheus", port, &prometheus_flags, directory.path()).await,
        ];
        Self {
            port,
            receiver,
            _servers: servers,
            _directory: directory,
        }
    }

    /// Waits until Prometheus has scraped the daemon for this many of the rules' minutes.
    pub(super) async fn scrapes_for(&self, minutes: u64) {
        let scrapes = async || {
            let series = self.query("sum_over_time(up[1d])").await;
            let count = series
                .first()
                .and_then(|series| series["value"][1].as_str());
            count.map_or(0, |count| count.parse::<u64>().unwrap())
        };
        let more = (minutes * SECONDS_PER_MINUTE).div_ceil(SCRAPE_INTERVAL.as_secs());
        let wanted = scrapes().await + more;
        eventually("Prometheus scrapes the daemon", async || {
            let count = scrapes().await;
            ensure(count >= wanted, format!("{count} of {wanted}"))
        })
        .await;
    }

    /// The pages that fire now, each as [`describe`] gives it.
    pub(super) async fn pages(&self) -> BTreeSet<String> {
        self.alerts(FIRING_PAGES).await
    }

    /// The pages that have fired at any time since `start`.
    pub(super) async fn pages_since(&self, start: Instant) -> BTreeSet<String> {
        let range = start.elapsed().as_millis();
        self.alerts(&format!("last_over_time({FIRING_PAGES}[{range}ms])"))
            .await
    }

    /// The firing pages whose condition has had a break since `start`, which restarts their wait.
    pub(super) async fn interrupted_since(&self, start: Instant) -> BTreeSet<String> {
        let range = start.elapsed().as_millis();
        let query = format!(
            "{FIRING_PAGES} and ignoring (alertstate) changes(ALERTS_FOR_STATE[{range}ms]) > 0"
        );
        self.alerts(&query).await
    }

    /// For each notification that the pager has received, the alerts that fire in it.
    pub(super) fn notifications(&self) -> Vec<BTreeSet<String>> {
        let firing_alerts = |body: &[u8]| {
            let notification: Value = serde_json::from_slice(body).unwrap();
            let alerts = notification["alerts"].as_array().unwrap().iter();
            let firing = alerts.filter(|alert| alert["status"] == "firing");
            firing.map(|alert| describe(&alert["labels"])).collect()
        };
        let requests = self.receiver.accepted();
        requests
            .iter()
            .map(|request| firing_alerts(&request.body))
            .collect()
    }

    async fn alerts(&self, query: &str) -> BTreeSet<String> {
        let series = self.query(query).await;
        series
            .iter()
            .map(|series| describe(&series["metric"]))
            .collect()
    }

    async fn query(&self, query: &str) -> Vec<Value> {
        let url = format!("http://127.0.0.1:{}/api/v1/query", self.port);
        let response = curl(&["--data-urlencode", &format!("query={query}"), &url]).await;
        let response: Value = serde_json::from_slice(&response.unwrap()).unwrap();
        response["data"]["result"].as_array().unwrap().clone()
    }
}

/// An alert as a text such as `JetsinkNotReady sink_down ORDERS`.
fn describe(labels: &Value) -> String {
    let names = ["alertname", "reason", "warning", "pipeline"];
    let values: Vec<_> = names
        .iter()
        .filter_map(|name| labels[name].as_str())
        .collect();
    values.join(" ")
}

/// Shortens each wait and each range that is given in minutes.
fn shorten(yaml: &str) -> String {
    let minutes = Regex::new(r"\b(\d+)m\b").unwrap();
    let in_seconds = |found: &Captures<'_>| {
        format!("{}s", found[1].parse::<u64>().unwrap() * SECONDS_PER_MINUTE)
    };
    minutes.replace_all(yaml, in_seconds).into_owned()
}

/// The YAML block of the guide that begins with this key.
fn example(key: &str) -> Value {
    let mut examples = blocks(GUIDE, "yaml").into_iter();
    let block = examples.find(|block| block.starts_with(key)).unwrap();
    yaml_serde::from_str(&shorten(block)).unwrap()
}

fn prometheus_config(admin_port: u16, alertmanager_port: u16) -> String {
    let mut config = example("rule_files");
    let period = format!("{}s", SCRAPE_INTERVAL.as_secs());
    config["global"] = json!({ "scrape_interval": period, "evaluation_interval": period });
    let target = json!({ "targets": [format!("127.0.0.1:{alertmanager_port}")] });
    config["alerting"] = json!({ "alertmanagers": [{ "static_configs": [target] }] });
    config
        .to_string()
        .replace(":9464", &format!(":{admin_port}"))
}

fn alertmanager_config(receiver: &Endpoint) -> String {
    let mut config = example("route");
    // A second notification for an outage would come while the test still watches.
    config["route"]["group_interval"] = "5s".into();
    config["receivers"] = json!([
        { "name": "pager", "webhook_configs": [{ "url": receiver.url() }] },
        { "name": "tickets" },
    ]);
    config.to_string()
}

/// Starts Prometheus or Alertmanager with the configuration file of its name.
async fn serve(program: &str, port: u16, flags: &[&str], directory: &Path) -> Child {
    let mut command = Command::from(clean_command(tool(program)));
    command
        .current_dir(directory)
        .arg(format!("--config.file={program}.yml"))
        .arg(format!("--web.listen-address=127.0.0.1:{port}"))
        .arg("--log.level=error")
        .args(flags)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let mut server = command.spawn().unwrap();
    let readiness = format!("http://127.0.0.1:{port}/-/ready");
    eventually(&format!("{program} is ready"), async || {
        assert_eq!(server.try_wait().unwrap(), None, "{program} has ended");
        curl(&[&readiness]).await
    })
    .await;
    server
}
