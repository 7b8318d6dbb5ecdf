//! "Replicate a database" in docs/guides/all-at-once.md: a copy equals its source, despite kills and
//! pipelines that lag. `made_up` and `nightly` supply the sources, and `init` has the odd tables.

mod init;
mod made_up;
mod nightly;

use jetsink::disposition::Rng;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::all_tables::Replica;
use crate::support::{ensure, eventually, eventually_promptly};

/// Few ids and addresses, so that both are soon used again.
const USERS: u64 = 30;

/// A statement for the tables `teams`, `users` and `orders`. It can violate a constraint.
fn random_change(random: &mut Rng) -> String {
    let [user, other] = [USERS; 2].map(|bound| random.below(bound));
    let team = random.below(5);
    let order = random.below(10_000);
    match random.below(12) {
        0..=2 => format!("INSERT INTO users (id, email) VALUES ({user}, '{other}@example.org')"),
        3 => format!("DELETE FROM users WHERE id = {user}"),
        4 => format!("UPDATE users SET email = '{other}@example.org' WHERE id = {user}"),
        5 => format!("UPDATE users SET id = {other} WHERE id = {user}"),
        6 => format!("UPDATE users SET team_id = {team} WHERE id = {user}"),
        7 => format!(
            "DELETE FROM teams WHERE id = {team}; INSERT INTO teams VALUES ({team}, {user})"
        ),
        _ => format!("INSERT INTO orders (id, user_id) VALUES ({order}, {user})"),
    }
}

impl Replica {
    /// Starts the daemon with `run`, and kills it several times while it works. `publish` adds the
    /// next changes to the stream, and is called twice for each kill and once more at the end.
    async fn run_with_faults(&self, run: &str, kills: usize, mut publish: impl AsyncFnMut()) {
        let pipelines = self.shell.path("pipelines").read_dir().unwrap().count() - 1;
        let mut random = Rng::seeded(1);
        let mut daemon = self.shell.start(run);
        let durables: Vec<String> = eventually("each pipeline has its durable", async || {
            let names = self
                .shell
                .client
                .api("CONSUMER.NAMES.CDC", &Value::Null)
                .await;
            ensure(names["total"] == pipelines, names.to_string())?;
            Ok(serde_json::from_value(names["consumers"].clone()).unwrap())
        })
        .await;
        for _ in 0..kills {
            let mut shuffled = durables.clone();
            shuffled.sort_by_cached_key(|_| random.next_u64());
            let (leading, lagging) = shuffled.split_at(pipelines / 2);
            self.pause(lagging, Some("2100-01-01T00:00:00Z")).await;
            publish().await;
            self.drained(leading).await;

            // A stopped daemon still has open pulls, whose deliveries the kill then loses.
            self.has_open_pulls(leading).await;
            daemon.signal(Signal::STOP);
            self.pause(lagging, None).await;
            publish().await;
            daemon.signal(Signal::KILL);
            assert_eq!(daemon.ends().await.code, None);
            daemon = self.shell.start(run);
        }
        publish().await;
        self.drained(&durables).await;
        daemon.signal(Signal::TERM);
        let log = daemon.ends().await.assert_success().err;
        let letters = self.shell.client.stream_info("PIPELINES_DLQ").await;
        assert_eq!(letters["state"]["messages"], 0, "{log}");
    }

    async fn pause(&self, durables: &[String], until: Option<&str>) {
        for durable in durables {
            let subject = format!("CONSUMER.PAUSE.CDC.{durable}");
            self.shell
                .client
                .api(&subject, &json!({ "pause_until": until }))
                .await;
        }
    }

    async fn drained(&self, durables: &[String]) {
        for durable in durables {
            self.shell.client.drained("CDC", durable).await;
        }
    }

    async fn has_open_pulls(&self, durables: &[String]) {
        for durable in durables {
            eventually_promptly("the pipeline pulls", async || {
                let info = self.shell.client.consumer_info("CDC", durable).await;
                ensure(info["num_waiting"] != 0, info.to_string())
            })
            .await;
        }
    }
}
