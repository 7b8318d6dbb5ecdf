//! `plugin test`, `check` and `--to` with a plug-in.

use std::fs;

use jetsink_harness::{CommandOutput, Jetsink, RigPlan, Settings, small};

use super::{Plugin, settings};

/// Runs jetsink in the folder of the plug-in, with the words of `line` and then `rest`.
async fn run_beside(plugin: &Plugin, line: &str, rest: &[String]) -> CommandOutput {
    let command = Jetsink::line(line).args(rest);
    command.dir(plugin.path("")).run().await
}

#[tokio::test]
async fn plugin_test_passes_the_example_and_names_what_others_do_wrong() {
    let plugin = Plugin::new();
    plugin.set("bad.json", r#"{"bad":1}"#);
    let line = "plugin test --timeout 1m --refused bad.json";
    let text = run_beside(&plugin, line, &plugin.example())
        .await
        .assert_success()
        .text();
    assert_eq!(text.matches("ok   ").count(), 10, "{text}");
    let count = format!("exactly {} records", plugin.stored().len());
    assert!(text.contains(&count), "{text}");

    plugin.set("once", "wrong count");
    plugin.set("good.json", r#"{"n":1}"#);
    for (options, command, cause) in [
        (
            "--timeout 1m",
            plugin.unreliable(None),
            "FAILED   messages that come again: the plug-in responded with the wrong number",
        ),
        (
            "--timeout 1s",
            plugin.unreliable(Some("no flush")),
            "no greeting within 1s; it must flush",
        ),
        (
            "--timeout 1m --env DB_PASSWORD=CANARY",
            plugin.unreliable(Some("crash")),
            "(exit status: 1); its standard error ends with: no driver for [redacted]",
        ),
        (
            "--timeout 1m",
            vec!["echo".into(), "CANARY".into()],
            "instead of its greeting, the plug-in printed a stray line of 6 bytes",
        ),
        ("--", vec!["no-such-plugin".into()], "not found in PATH"),
        ("--", vec!["./good.json".into()], "make it executable"),
        ("--", vec!["python3 CANARY".into()], "a separate item"),
    ] {
        let ran = run_beside(&plugin, &format!("plugin test {options}"), &command).await;
        let output = format!("{}{}", ran.text(), ran.err);
        assert_eq!(ran.code, Some(1), "{output}");
        assert!(output.contains(cause), "{output}");
        assert!(!output.contains("CANARY"), "{output}");
    }
}

#[tokio::test]
async fn a_missing_greeting_names_the_command_sink() {
    for line in ["plugin test true", "plugin test --timeout=1s cat"] {
        let ran = Jetsink::line(line).run().await;
        let output = ran.combined();
        assert_eq!(ran.code, Some(1), "{output}");
        assert!(output.contains("command:PROGRAM"), "{output}");
    }
}

#[tokio::test]
async fn only_check_with_connect_starts_the_plug_in() {
    let (rig, plugin) = (RigPlan::unlimited_deliveries().start().await, Plugin::new());
    let configure = |settings: &Settings| plugin.set("jetsink.toml", &settings.text());
    let mut settings = settings(&rig, plugin.unreliable(Some("crash")));
    configure(&settings);
    for line in ["check", "show-config", "explain --subject src.a"] {
        run_beside(&plugin, line, &[]).await.assert_success();
    }
    assert!(!fs::exists(plugin.path("pid")).unwrap());
    let ran = run_beside(&plugin, "check --connect", &[]).await;
    assert_eq!(ran.code, Some(2), "{}{}", ran.text(), ran.err);
    assert!(ran.text().contains("no driver for"), "{}", ran.text());

    settings
        .unset("sink.exec.command")
        .set("sink.exec.pass_environment", vec!["A=CANARY", "B", "B"]);
    configure(&settings);
    let ran = run_beside(&plugin, "check", &[]).await;
    assert_eq!(ran.code, Some(78));
    for problem in ["sink.exec.command", "an invalid name", "B a second time"] {
        assert!(ran.err.contains(problem), "{}", ran.err);
    }
    assert!(!ran.err.contains("CANARY"), "{}", ran.err);
}

#[tokio::test]
async fn one_line_runs_a_plug_in() {
    let (rig, plugin) = (RigPlan::unlimited_deliveries().start().await, Plugin::new());
    rig.client.publish_many("src.a", small(30)).await;
    let line = format!(
        "run --server {} --stream SRC --until-end --to",
        rig.server.url()
    );
    let to = format!("exec:{}", plugin.example().join(" "));
    run_beside(&plugin, &line, &[to]).await.assert_success();
    plugin.assert_holds(1..=30);
}
