//! A seeded series of changes, with kills and a full redelivery, leaves a table equal to its model.

use std::collections::BTreeMap;

use jetsink_harness::audit::audit;
use jetsink_harness::{Daemon, Rig, RigPlan, Settings, ensure, eventually_promptly};
use serde_json::json;

use super::database::Database;
use super::{debezium, recipe};

const KILLS: u64 = 3;
const CHANGES_PER_KILL: u64 = 80;
const KEYS: u64 = 12;

/// The rows that each key has, as [`Database::sql`] gives them.
type Model = BTreeMap<u64, Vec<String>>;

/// Numbers from a seed, by a linear congruential generator.
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.0 >> 33) % limit
    }
}

/// `change` notes the next change of a key in the model, and returns its messages. `alive` is the
/// query for the rows that are not deleted.
async fn follows_the_model(
    rig: &Rig,
    database: &Database,
    mut settings: Settings,
    alive: &str,
    change: fn(u64, &mut Numbers, &mut Model) -> Vec<String>,
) {
    settings
        .set("consumer.durable", "mirror")
        .set("consumer.mode", "create_if_missing")
        .set("consumer.ack_wait", "2s")
        .set("delivery.batch_size", 10)
        .set("delivery.crash_limit", 1000);
    let mut numbers = Numbers(52);
    let mut model = Model::new();
    let delivered = async || {
        let durable = rig
            .client
            .try_api("CONSUMER.INFO.SRC.mirror", &json!({}))
            .await?;
        Ok::<_, String>(
            durable["delivered"]["stream_seq"]
                .as_u64()
                .unwrap_or_default(),
        )
    };
    for _ in 0..KILLS {
        let bodies = (0..CHANGES_PER_KILL)
            .flat_map(|_| change(numbers.below(KEYS), &mut numbers, &mut model))
            .map(String::into_bytes);
        let bodies = bodies.collect();
        let sequences = rig.client.publish_many(debezium::SUBJECT, bodies).await;
        let goal = sequences[0] + numbers.below(CHANGES_PER_KILL / 2);
        let mut daemon = Daemon::start(&settings, &[]);
        eventually_promptly("the daemon works", async || {
            let has_begun = delivered().await? >= goal;
            ensure(has_begun, daemon.log())
        })
        .await;
        daemon.kill();
    }
    let mut expected: Vec<_> = model.into_values().flatten().collect();
    expected.sort();
    assert!(expected.len() > 3, "{expected:?}");

    // The second durable gets every message again.
    for durable in ["mirror", "again"] {
        let mut daemon = Daemon::start(settings.set("consumer.durable", durable), &[]);
        daemon.ready().await;
        rig.settled("SRC", durable).await;
        daemon.stop().await;
        let mut rows = database.sql(alive).await;
        rows.sort();
        assert_eq!(rows, expected, "{durable}");
        let report = audit(&settings, &[]).await;
        assert_eq!(report["clean"], true, "{report}");
    }
    assert_eq!(rig.dead_letters().await, [0; 0]);
}

#[tokio::test]
async fn a_filtered_mirror_of_debezium() {
    let rig = RigPlan::redelivering().start().await;
    let database = Database::sqlite();
    let mut settings = debezium::settings(&rig, &database);
    settings.merge(&Settings::parse(
        r#"
        [[transform.rules]]
        decode = "debezium"
        keep = 'payload.name.startsWith("shown")'
        otherwise = "delete"
        "#,
    ));
    let alive = "SELECT id, name FROM mirror WHERE NOT deleted";
    follows_the_model(&rig, &database, settings, alive, |id, numbers, model| {
        let operation = if model.remove(&id).is_some() {
            "u"
        } else {
            "c"
        };
        match numbers.below(5) {
            0 => vec![debezium::event("d", &json!({ "id": id })), String::new()],
            1 => vec![debezium::event(
                operation,
                &json!({ "id": id, "name": "hidden" }),
            )],
            _ => {
                let name = format!("shown {}", numbers.below(1000));
                model.insert(id, vec![format!("{id}|{name}")]);
                vec![debezium::event(
                    operation,
                    &json!({ "id": id, "name": name }),
                )]
            }
        }
    })
    .await;
}

#[tokio::test]
async fn the_items_of_parents() {
    let rig = RigPlan::redelivering().start().await;
    let database = Database::sqlite();
    let mut settings = rig.settings_with_usual_limits();
    settings.merge(&database.settings(recipe("parent_key")));
    let alive = "SELECT cart, sku, pieces FROM cart_items WHERE NOT deleted";
    follows_the_model(&rig, &database, settings, alive, |cart, numbers, model| {
        let mut articles = Vec::new();
        let mut rows = Vec::new();
        for sku in ["a", "b", "c"] {
            if numbers.below(2) == 0 {
                let pieces = numbers.below(1000);
                articles.push(json!({ "sku": sku, "pieces": pieces }));
                rows.push(format!("{cart}|{sku}|{pieces}"));
            }
        }
        model.insert(cart, rows);
        vec![json!({ "cart": cart, "articles": articles }).to_string()]
    })
    .await;
}
