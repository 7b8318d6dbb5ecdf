//! docs/guides/replica.md: a copy equals its source, despite kills, migrations and pipelines that
//! lag. `made_up` and `nightly` supply the sources, and `articles` the table that they migrate. The
//! other modules test single rules.

mod articles;
mod identities;
mod init;
mod listed_columns;
mod made_up;
mod migrations;
mod mysql;
mod nightly;
mod reload_steps;
mod reloads;
mod truncates;
mod values;

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_harness::shell::Job;
use jetsink_harness::{CommandOutput, ensure, eventually, eventually_promptly, pace};
use rustix::process::Signal;
use serde_json::{Value, json};

use self::articles::MIGRATIONS;
use super::all_tables::Replica;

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
    /// Runs the guide's `init`, and then a backfill.
    async fn backfill(&self) -> CommandOutput {
        self.shell.run(&self.recipe()).await
    }

    /// Runs a command that needs the database's password.
    async fn command(&self, line: &str) -> CommandOutput {
        self.start(line).ends().await
    }

    fn start(&self, line: &str) -> Job {
        let recipe = self.recipe();
        let (variables, _) = recipe.split_once("\njetsink init").unwrap();
        self.shell.start(&format!("{variables}\nexec {line}"))
    }

    /// Rewrites the file of the table `public.TABLE`.
    fn edit(&self, table: &str, change: impl FnOnce(&str) -> String) {
        let path = self
            .shell
            .path(&format!("pipelines/shop.public.{table}.toml"));
        let text = fs::read_to_string(&path).unwrap();
        let changed = change(&text);
        assert_ne!(changed, text);
        fs::write(path, changed).unwrap();
    }

    /// Asserts that there is a dead letter for each of these texts, and no other.
    async fn assert_letters(&self, texts: &[&str]) {
        let letters = self.shell.client.messages("PIPELINES_DLQ").await;
        let letters: Vec<_> = letters
            .iter()
            .map(|letter| letter.json().to_string())
            .collect();
        assert_eq!(letters.len(), texts.len(), "{letters:#?}");
        for text in texts {
            assert!(
                letters.iter().any(|letter| letter.contains(text)),
                "{text}: {letters:#?}"
            );
        }
    }

    async fn status(&self) -> String {
        let status = self.shell.run("jetsink status -c pipelines").await.text();
        status.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// Starts the daemon with `run`, and kills it several times while it works. `publish` adds the
    /// next changes to the stream, and is called twice for each kill and once more at the end. It must
    /// run all `MIGRATIONS` on the source.
    async fn run_with_faults(&self, run: &str, kills: usize, mut publish: impl AsyncFnMut()) {
        let pipelines = self.shell.path("pipelines").read_dir().unwrap().count() - 2;
        let mut random = Rng::seeded(1);
        let mut migrated = 0;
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
            self.drained(leading, &mut migrated).await;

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
        self.drained(&durables, &mut migrated).await;
        assert_eq!(migrated, MIGRATIONS.len());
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

    /// Waits for these pipelines. Meanwhile, runs the next migration whenever `status` asks for it.
    async fn drained(&self, durables: &[String], migrated: &mut usize) {
        let is_drained = AtomicBool::new(false);
        let wait = async {
            for durable in durables {
                self.shell.client.drained("CDC", durable).await;
            }
            is_drained.store(true, Ordering::Relaxed);
        };
        let migrate = async {
            while let Some((request, sql)) = MIGRATIONS
                .get(*migrated)
                .filter(|_| !is_drained.load(Ordering::Relaxed))
            {
                if self.status().await.contains(request) {
                    self.sql(sql).await;
                    *migrated += 1;
                }
                pace(Duration::from_millis(200)).await;
            }
        };
        tokio::join!(wait, migrate);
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
