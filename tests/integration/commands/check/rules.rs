//! Rules and paths that do not fit: in `check --connect`, in a running daemon and in a backfill.

use jetsink_harness::{Daemon, Rig, Sandbox, ServerKind, Settings, ensure, eventually};
use rustix::process::Signal;
use serde_json::json;

use super::granted::restricted;

fn with_rules(mut settings: Settings, rules: &str) -> Settings {
    settings.merge(&Settings::parse(&format!("transform.rules = [{rules}]")));
    settings.set("dead_letter.include_payload", false);
    settings
}

/// A sandbox with the stream `SRC`, its durable, and a dead-letter stream.
async fn sandbox_with(body: &str) -> Sandbox {
    let sandbox = Sandbox::start(ServerKind::New).await;
    sandbox.stream("SRC", json!({})).await;
    sandbox.durable("SRC", "w", json!({})).await;
    sandbox.client.publish("src.a", body).await;
    sandbox
}

/// Waits until the warning stands with this text, or for `None` until it has ended.
async fn warning(daemon: &Daemon, name: &str, text: Option<&str>) {
    eventually(&format!("{name} says {text:?}"), async || {
        let metrics = daemon.metrics().await?;
        let stands = metrics.sum("jetsink_warning", &[&format!("warning=\"{name}\"")]) == 1.0;
        let (_, lines) = daemon.get("/readyz?verbose").await;
        let is_right = text.map_or(!stands, |text| stands && lines.contains(text));
        ensure(is_right, lines)
    })
    .await;
}

#[tokio::test]
async fn a_proof_is_a_warning_and_a_sample_only_information() {
    let mut sandbox = sandbox_with(r#"{"email":"CANARY"}"#).await;
    let sampled = with_rules(sandbox.settings("SRC"), "{ mask = ['payload.emial'] }");
    let checked = sandbox.check(&sampled).await;
    checked.says(
        "sample_mismatch",
        "info",
        &["payload.emial", "payload.email"],
    );
    checked.is_healthy();
    let text = sandbox.run(&sampled, &["check", "--connect"]).await.text();
    let totals = "0 refusals, 0 warnings; the sample shows 1 possible mistake";
    assert!(text.contains(totals) && !text.contains("CANARY"), "{text}");
    let durable = sandbox.client.consumer_info("SRC", "w").await;
    assert_eq!(durable["delivered"]["consumer_seq"], 0);

    let proven = with_rules(
        sandbox.settings("SRC"),
        "{ subject = 'scr.>', keep = 'tokens[1] == 42' }",
    );
    let checked = sandbox.check(&proven).await;
    checked.says("rule_unreachable", "warning", &["scr.>", "src.>"]);
    checked.says("comparison_impossible", "warning", &["tokens[1]"]);
    assert_eq!(checked.code, Some(2));

    let mut denied = sampled;
    let block = r#"permissions: { publish: { deny: ["$JS.API.STREAM.MSG.GET.SRC"] } }"#;
    restricted(&mut sandbox, &mut denied, block).await;
    let checked = sandbox.check(&denied).await;
    checked.says("sample_missing", "info", &["STREAM.MSG.GET.SRC"]);
}

#[tokio::test]
async fn subjects_that_no_masking_rule_covers_are_named() {
    let sandbox = sandbox_with(r#"{"card":"1"}"#).await;
    let masking = |subject: &str| {
        let rule = format!("{{ subject = '{subject}', remove = ['payload.card'] }}");
        with_rules(sandbox.settings("SRC"), &rule)
    };
    let mut narrow = masking("src.eu");
    let checked = sandbox.check(&narrow).await;
    checked.says("subject_unmasked", "refusal", &["src.>", "unmasked"]);

    narrow.set("consumer.filter_subjects", vec!["src.eu"]);
    let only_filters = with_rules(
        sandbox.settings("SRC"),
        "{ subject = 'src.eu', keep = 'true' }",
    );
    for covered in [narrow, masking("src.>"), only_filters] {
        let checked = sandbox.check(&covered).await;
        checked.is_silent_about("subject_unmasked");
    }
}

#[tokio::test]
async fn the_shortest_backfill_reports_what_never_matched() {
    let sandbox = sandbox_with(r#"{"total":250}"#).await;
    let mut settings = with_rules(sandbox.settings("SRC"), "{ keep = 'has(payload.totl)' }");
    settings.set("admin.listen", "127.0.0.1:0");
    let ran = sandbox.run(&settings, &["run", "--until-end"]).await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
    for line in [
        "Warning: transform.rules[0].keep finds no value: payload.totl matched none of 1 message",
        "Warning: transform.rules[0].keep skips everything",
    ] {
        assert!(ran.err.contains(line), "{}", ran.err);
    }
}

#[tokio::test]
async fn warnings_about_rules_and_restarts_last_until_their_cause_is_gone() {
    let rig = Rig::start().await;
    let mut settings = rig.settings_with_usual_limits();
    settings.set("delivery.batch_size", 500);
    let wrong = "{ subject = 'scr.>' }, { keep = 'has(payload.totl)' }";
    let mut daemon = Daemon::start(&with_rules(settings.clone(), wrong), &[]);
    daemon.ready().await;
    warning(&daemon, "rule_unmatched", Some("scr.> is outside")).await;
    let bodies = vec![br#"{"total":1,"totl_CANARY":1}"#.to_vec(); 1000];
    rig.client.publish_many("src.a", bodies).await;
    warning(&daemon, "everything_skipped", Some("kept none of 1000")).await;

    let mut right = with_rules(
        settings,
        "{ keep = 'payload.total > 0', mask = ['payload.pin'] }",
    );
    daemon.configure(right.set("logging.filter", "debug"));
    daemon.signal(Signal::HUP);
    warning(&daemon, "restart_needed", Some("logging.filter")).await;
    warning(&daemon, "rule_unmatched", None).await;
    warning(&daemon, "everything_skipped", None).await;
    daemon.configure(right.unset("logging.filter"));
    daemon.signal(Signal::HUP);
    warning(&daemon, "restart_needed", None).await;

    // The reload has brought the mask.
    rig.client.publish("src.a", r#"{"pin":4711}"#).await;
    rig.client.has_stored("DLQ", 1).await;
    let letter = rig.client.message("DLQ", 1).await.unwrap().json();
    assert_eq!(
        letter["payload"].get("sha256"),
        Some(&json!(null)),
        "{letter}"
    );
    let log = daemon.log_after_stop().await;
    assert!(!log.contains("CANARY"), "{log}");
}
