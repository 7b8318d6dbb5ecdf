//! PostgreSQL refuses a share of the rows. The baseline is the same table without a refusal.

use jetsink_harness::servers::Postgres;
use jetsink_harness::{Daemon, Settings};

use crate::shared::{Watch, per_second};
use crate::{Figure, backlog};

const CHECK: &str = "ALTER TABLE orders ADD CHECK (id % DISTANCE <> DISTANCE - 1)";
const TRIGGER: &str = "CREATE OR REPLACE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS
        $$ BEGIN IF NEW.id % DISTANCE = DISTANCE - 1 THEN RAISE 'refused'; END IF; RETURN NEW; END $$;
    CREATE TRIGGER refuse BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION refuse()";

pub(crate) async fn measure(messages: u64) -> Vec<Figure> {
    let server = Postgres::start().await;
    let mut figures = Vec::new();
    for (kind, rule) in [("a CHECK", CHECK), ("a trigger", TRIGGER)] {
        let baseline = drain(&server, messages, rule, messages + 1).await;
        for distance in [1000, 100, 10, 2] {
            figures.push(Figure {
                name: format!("PostgreSQL, {kind} refuses 1 in {distance}"),
                rate: drain(&server, messages, rule, distance).await,
                baseline,
            });
        }
    }
    figures
}

/// The rate at which the daemon settles messages if the rule refuses one in `distance`.
async fn drain(server: &Postgres, messages: u64, rule: &str, distance: u64) -> f64 {
    let table = "DROP TABLE IF EXISTS orders;
        CREATE TABLE orders (id bigint, total numeric, note text, stream text, stream_sequence bigint,
            timestamp timestamptz, PRIMARY KEY (stream, stream_sequence, timestamp))";
    server.sql(table).await;
    server
        .sql(&rule.replace("DISTANCE", &distance.to_string()))
        .await;
    let rig = backlog(messages).await;
    let sink = Settings::parse(
        "sink.type = 'postgres'\nsink.postgres.table = 'orders'\n\
         sink.postgres.columns = { id = 'payload.order', total = 'payload.total', note = 'payload.note' }",
    );
    let mut settings = rig.settings();
    settings
        .unset("delivery")
        .unset("sink")
        .merge(&sink)
        .set("sink.postgres.url", server.url());
    let daemon = Daemon::start(&settings, &[]);
    let durables = ["w".to_owned()];
    let mut watch = Watch::of(&rig.client, "SRC", &durables);
    let began = watch.until(|state| state.delivered > 0).await;
    let ended = watch.until(|state| state.left == 0).await;
    daemon.stop().await;
    let refused = messages / distance;
    assert_eq!(
        rig.client.stream_info("DLQ").await["state"]["messages"],
        refused
    );
    assert_eq!(
        server.sql("SELECT count(*) FROM orders").await,
        [(messages - refused).to_string()]
    );
    per_second(began.left, ended.at - began.at)
}
