//! A sink of another program, whose destination jetsink does not know.

use std::fs;

use jetsink_harness::shell::assert_ended;
use jetsink_harness::{Jetsink, RigPlan};

#[tokio::test]
async fn a_changed_copy_and_a_second_durable_are_refused_but_an_equal_copy_runs() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let run = async |name: &str, durable: &str, path: &str| {
        let text = format!(
            "nats.servers = ['{}']
            consumer = {{ stream = 'SRC', durable = '{durable}', mode = 'create_if_missing' }}
            sink = {{ type = 'custom', custom.path = '{path}' }}",
            rig.server.url()
        );
        fs::write(rig.folder().join(name), text).unwrap();
        let program = Jetsink::example("custom_sink").dir(rig.folder());
        program
            .args(["run", "--until-end"])
            .config(name)
            .run()
            .await
    };
    rig.client.publish("src.a", "[1]").await;
    run("a.toml", "one", "lines").await.assert_success();
    rig.client.publish("src.a", "[2]").await;

    assert_ended(
        &run("b.toml", "one", "other").await,
        78,
        "destination_changed",
    );
    assert_ended(
        &run("a.toml", "two", "lines").await,
        78,
        "would send messages again",
    );
    run("b.toml", "one", "lines").await.assert_success();
    let lines = fs::read_to_string(rig.folder().join("lines")).unwrap();
    assert_eq!(Vec::from_iter(lines.split_whitespace()), ["[1]", "[2]"]);
}
