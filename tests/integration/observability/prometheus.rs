//! Prometheus understands the metrics, and the alerts of deploy/prometheus fire when they should.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use jetsink_harness::{Daemon, Rig, RigPlan, ensure, eventually, oversized, small, tool};
use serde_json::{Value, json};

fn project() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).to_owned()
}

fn read(path: &str) -> String {
    std::fs::read_to_string(project().join(path)).unwrap()
}

/// Runs promtool in the folder of the alerts. It must find nothing to complain about.
fn promtool(arguments: &[&str], input: &str) {
    let tool = tool("promtool");
    let mut command = Command::new(tool);
    command
        .args(arguments)
        .current_dir(project().join("deploy/prometheus"));
    let mut running = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    running
        .stdin
        .take()
        .unwrap()
        .write_all(input.as_bytes())
        .unwrap();
    let ended = running.wait_with_output().unwrap();
    let told = [ended.stdout, ended.stderr].concat();
    assert!(
        ended.status.success(),
        "{arguments:?}: {}",
        String::from_utf8_lossy(&told)
    );
}

#[test]
fn each_alert_fires_and_is_explained() {
    promtool(&["check", "rules", "--lint-fatal", "alerts.yml"], "");
    promtool(&["test", "rules", "alerts-test.yml"], "");
    let [rules, tests, page] = [
        "deploy/prometheus/alerts.yml",
        "deploy/prometheus/alerts-test.yml",
        "docs/guides/monitoring.md",
    ]
    .map(read);
    let alerts: Vec<_> = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "))
        .collect();
    assert!(!alerts.is_empty());
    for alert in alerts {
        assert!(
            tests.contains(&format!("alertname: {alert}\n")),
            "{alert} has no test"
        );
        assert!(
            page.contains(&format!("| `{alert}` |")),
            "{alert} is not explained in the guide"
        );
    }
}

/// The values of the dashboard's variables when it is opened.
const VARIABLES: [(&str, &str); 7] = [
    ("$__rate_interval", "5m"),
    ("$__range", "1h"),
    ("$namespace", ".*"),
    ("$stream", ".*"),
    ("$durable", ".*"),
    ("$pipeline", ".*"),
    ("$instance", ".*"),
];

/// The queries of the dashboard, each named `PANEL/REF_ID`.
fn dashboard_queries() -> Vec<(String, String)> {
    let dashboard: Value = serde_json::from_str(&read("deploy/prometheus/dashboard.json")).unwrap();
    let mut queries = Vec::new();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    for panel in panels.filter(|panel| panel["type"] != "row") {
        let title = panel["title"].as_str().unwrap();
        assert!(
            panel["description"].is_string(),
            "{title} has no description"
        );
        for target in panel["targets"].as_array().unwrap() {
            let name = format!("{title}/{}", target["refId"].as_str().unwrap());
            queries.push((name, target["expr"].as_str().unwrap().replace('\n', " ")));
        }
    }
    queries
}

/// Replaces the variables as Grafana does. `selected` overrides [`VARIABLES`].
fn interpolate(query: &str, selected: &[(&str, &str)]) -> String {
    let variables = selected.iter().chain(&VARIABLES);
    variables.fold(query.to_owned(), |query, (name, value)| {
        query.replace(name, value)
    })
}

#[test]
fn dashboard_and_autoscaler_are_right_for_several_pipelines_and_replicas() {
    let mut tests = read("tests/integration/observability/queries.yml");
    for (name, query) in dashboard_queries() {
        let of_billing = interpolate(&query, &[("$durable", "billing")]);
        tests = tests
            .replace(&format!("<{name}>"), &interpolate(&query, &[]))
            .replace(&format!("<{name} of billing>"), &of_billing);
    }
    let autoscaler = read("deploy/kubernetes/scaledobject.yaml");
    let query = autoscaler
        .lines()
        .find_map(|line| line.trim().strip_prefix("query: "))
        .unwrap();
    promtool(
        &["test", "rules", "/dev/stdin"],
        &tests.replace("<autoscaler>", query),
    );
}

/// The metrics of the home of partition 0 of two. They have the labels that the alerts join.
async fn metrics_with_partitions() -> String {
    let transform = json!({ "src": "src.*", "dest": "{{partition(2,1)}}.src.{{wildcard(1)}}" });
    let plan = RigPlan::default()
        .source("subjects", json!(["src.*"]))
        .source("subject_transform", transform);
    let rig = plan.start().await;
    let directory = rig.sink().join("{partition}");
    let mut settings = rig.settings_with_usual_limits();
    settings
        .set("consumer.durable", "p")
        .set("consumer.partitions.count", 2)
        .set("consumer.partitions.daemons", 2)
        .set("sink.file.directory", directory.to_str().unwrap());
    let mut daemon = Daemon::start(&settings, &[("JETSINK_INSTANCE", "test-0")]);
    daemon.ready().await;
    let metrics = daemon.metrics().await.unwrap();
    for (name, label) in [
        ("jetsink_pipeline_info", r#"durable="p-0""#),
        ("jetsink_partition_role", r#"role="home""#),
    ] {
        let value = metrics.sum(name, &[r#"partition="0""#, label]);
        assert_eq!(value, 1.0, "{name} with {label}");
    }
    daemon.metrics_text().await.unwrap()
}

#[tokio::test]
async fn prometheus_reads_the_metrics_and_has_all_that_alerts_and_dashboard_need() {
    let rig = Rig::start().await;
    let mut daemon = rig.daemon();
    daemon.ready().await;
    let metrics = daemon.metrics_text().await.unwrap();
    daemon.stop().await;
    promtool(&["check", "metrics"], &metrics);
    let partitioned = metrics_with_partitions().await;
    promtool(&["check", "metrics"], &partitioned);
    let info = r#"jetsink_pipeline_info{durable="w",stream="SRC"} 1"#;
    let infos: Vec<_> = metrics
        .lines()
        .filter(|line| line.starts_with("jetsink_pipeline_info"))
        .collect();
    assert_eq!(infos, [info]);
    let queries = dashboard_queries();
    let rules = queries.iter().map(|(_, query)| interpolate(query, &[]));
    let rules = rules.enumerate();
    let rules: Vec<_> = rules
        .map(|(n, query)| json!({ "record": format!("panel:{n}"), "expr": query }))
        .collect();
    let rules = json!({ "groups": [{ "name": "dashboard", "rules": rules }] }).to_string();
    promtool(&["check", "rules", "/dev/stdin"], &rules);
    let alerts = read("deploy/prometheus/alerts.yml");
    let used = alerts + &rules;
    let names = used.split(|sign: char| !sign.is_ascii_alphanumeric() && sign != '_');
    for name in names.filter(|name| name.starts_with("jetsink_") || name.starts_with("process_")) {
        let name = name.trim_end_matches("_bucket");
        let exported = if name.starts_with("jetsink_partition_") {
            &partitioned
        } else {
            &metrics
        };
        assert!(
            exported.contains(&format!("# TYPE {name} ")),
            "{name} does not exist"
        );
    }
}

#[tokio::test]
async fn each_step_of_a_batch_is_timed() {
    let rig = Rig::start().await;
    let daemon = Daemon::start(&rig.settings_for_small(), &[]);
    rig.client
        .publish_many("src.a", [small(1), oversized(1)].concat())
        .await;
    for step in ["check", "write", "ack", "dead_letter"] {
        eventually(step, async || {
            let count = daemon
                .metrics()
                .await?
                .sum(&format!("jetsink_{step}_seconds_count"), &[]);
            ensure(count >= 1.0, format!("{count}"))
        })
        .await;
    }
    daemon.stop().await;
}
