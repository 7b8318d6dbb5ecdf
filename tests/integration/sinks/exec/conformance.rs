//! The conformance suite, and many messages with a few bad ones.

use std::sync::Arc;

use jetsink_conformance as conformance;
use jetsink_conformance::blame::{self, Behaviour, Misbehave};
use jetsink_delivery::BoxFuture;
use jetsink_harness::{Daemon, RigPlan};
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_contract::SinkSettings as _;
use jetsink_sinks_exec::ExecSettings;
use jetsink_sinks_kit::conformance::{large_message, message};
use serde_json::{Value, json};

use super::{Plugin, settings};

async fn rig(plugin: Arc<Plugin>, command: Vec<String>) -> conformance::Rig {
    let settings = json!({ "command": command, "start_timeout": "2m" });
    let settings: ExecSettings = serde_json::from_value(settings).unwrap();
    let source = SourceNames::shared("ORDERS", "sink");
    conformance::Rig {
        sink: settings.open(&source).await.unwrap(),
        stored: Box::new(move || plugin.stored()),
        ordered: true,
        refused: Some(Envelope {
            payload: "{\"bad\":3}".into(),
            ..message(3)
        }),
        largest: large_message(2, 8 << 20),
    }
}

#[tokio::test]
async fn the_example_plug_in_conforms() {
    conformance::run(async || {
        let plugin = Arc::new(Plugin::new());
        let command = plugin.example();
        rig(plugin, command).await
    })
    .await;
}

impl Misbehave for Plugin {
    fn behave(&self, behaviour: Behaviour) -> BoxFuture<'_, ()> {
        let fault = if let Behaviour::FailsFor(sequence) = behaviour {
            &format!("fail {sequence}")
        } else if behaviour == Behaviour::Fails {
            "retry"
        } else if behaviour == Behaviour::Throttles {
            "throttle"
        } else if behaviour == Behaviour::FailsAtRandom {
            "random"
        } else {
            ""
        };
        self.set("always", fault);
        Box::pin(std::future::ready(()))
    }
}

#[tokio::test]
async fn the_verdicts_follow_the_rule_of_blame() {
    let plugin = Arc::new(Plugin::new());
    let rig = rig(Arc::clone(&plugin), plugin.unreliable(None)).await;
    blame::run(&rig, &*plugin).await;
}

#[tokio::test]
async fn of_10000_messages_the_37_bad_ones_become_dead_letters() {
    let (rig, plugin) = (RigPlan::unlimited_deliveries().start().await, Plugin::new());
    let bad: Vec<u64> = (1..=37).map(|number| number * 269).collect();
    let bodies = (1..=10_000).map(|sequence| {
        let field = if bad.contains(&sequence) { "bad" } else { "n" };
        format!("{{\"{field}\":\"CANARY\"}}").into_bytes()
    });
    rig.client.publish_many("src.a", bodies.collect()).await;
    let mut settings = settings(&rig, plugin.example());
    settings.unset("delivery.batch_size");
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    assert!(!daemon.log().contains("CANARY"), "{}", daemon.log());
    daemon.stop().await;

    plugin.assert_holds((1..=10_000).filter(|sequence| !bad.contains(sequence)));
    assert_eq!(rig.dead_letters().await, bad);
    for letter in rig.client.messages("DLQ").await {
        let letter: Value = serde_json::from_slice(&letter.payload).unwrap();
        let error = letter["error"].as_str().unwrap();
        assert!(
            error.contains("the plug-in refused the record")
                && error.ends_with("CHECK constraint failed: not_bad"),
            "{error}"
        );
    }
}
