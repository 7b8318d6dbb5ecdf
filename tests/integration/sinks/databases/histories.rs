//! Tables with `key` and a model of a stream that steps back, for the orders of events that a real
//! server does not produce on demand. Each sink stands for a daemon.

use std::collections::BTreeMap;
use std::sync::Arc;

use jetsink_base::clock::Timestamp;
use jetsink_conformance::write_now;
use jetsink_delivery::{BoxFuture, Sink, StreamHistory, StreamUnavailable};
use jetsink_disposition::Fault;
use jetsink_message::envelope::{Envelope, Origin, builder};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::sync::OnceCell;

use super::{Database, open};

const CREATED: i64 = 1_767_225_600_000_000_000;
const SECOND: i64 = 1_000_000_000;

#[derive(Default)]
struct Stream(Mutex<Contents>);

#[derive(Default)]
struct Contents {
    times: BTreeMap<u64, Timestamp>,
    last_sequence: u64,
    /// In seconds since the stream was created.
    clock: i64,
    requests: usize,
    connects: u64,
    is_down: bool,
}

impl Stream {
    /// Stores a message for each id. Returns their first deliveries.
    fn publish(&self, state: &str, ids: &[u64]) -> Vec<Envelope> {
        let mut contents = self.0.lock();
        let mut publish = |id: &u64| {
            contents.last_sequence += 1;
            contents.clock += 1;
            let sequence = contents.last_sequence;
            let time = Timestamp(CREATED + contents.clock * SECOND);
            contents.times.insert(sequence, time);
            let body = format!(
                r#"{{"id":{id},"name":"it's \\{id}","day":"2026-01-1{id}","state":"{state}"}}"#
            );
            let message = builder::envelope(sequence).payload(body);
            message.stored_at(time).build()
        };
        ids.iter().map(&mut publish).collect()
    }

    /// Publishes a message with the headers of a redriven copy of `original`.
    fn redrive(&self, original: &Envelope, state: &str, id: u64) -> Vec<Envelope> {
        let mut copy = self.publish(state, &[id]).remove(0);
        let origin = Origin {
            stream: "SRC",
            sequence: original.stream_sequence,
            stored_at: original.stored_at,
        };
        let id = [("Nats-Msg-Id", "jetsink.redrive.1".to_owned())];
        for (name, value) in origin.lines().into_iter().chain(id) {
            copy.headers.append(name, bytes::Bytes::from(value));
        }
        vec![copy]
    }

    fn set_back(&self, last_sequence: u64) {
        let mut contents = self.0.lock();
        contents.times.split_off(&(last_sequence + 1));
        contents.last_sequence = last_sequence;
    }

    fn respond<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Contents) -> T,
    ) -> BoxFuture<'_, Result<T, StreamUnavailable>> {
        let mut contents = self.0.lock();
        contents.requests += 1;
        let response = (!contents.is_down).then(|| read(&contents));
        let response = response.ok_or_else(|| StreamUnavailable::new("timeout"));
        Box::pin(std::future::ready(response))
    }
}

impl StreamHistory for Stream {
    fn connects(&self) -> u64 {
        self.0.lock().connects
    }

    fn last_sequence(&self) -> BoxFuture<'_, Result<Option<u64>, StreamUnavailable>> {
        self.respond(|contents| Some(contents.last_sequence))
    }

    fn stored_at(
        &self,
        sequence: u64,
    ) -> BoxFuture<'_, Result<Option<Timestamp>, StreamUnavailable>> {
        self.respond(|contents| contents.times.get(&sequence).copied())
    }
}

/// A table, and the stream that feeds it.
struct Pipeline<'a> {
    database: &'a Database,
    table: &'a str,
    lines: String,
    stream: Arc<Stream>,
    created: OnceCell<()>,
}

/// The table is one of an earlier release, which has no column for the time.
const WITHOUT_TIME: &str = "key = ['id'] # without time";
const NEW_TABLE: &str = "key = ['id']";
const WITH_TIME: &str = "key = ['id']\ncolumns.stored_at = 'timestamp'";

impl<'a> Pipeline<'a> {
    fn new(database: &'a Database, table: &'a str, more: &str) -> Self {
        let lines = format!(
            "table = '{table}'\n{more}
             columns.id = {{ from = 'payload.id', type = 'integer' }}
             columns.name = {{ from = 'payload.name', type = 'text' }}
             columns.day = {{ from = 'payload.day', type = 'date' }}
             columns.state = {{ from = 'payload.state', type = 'text' }}"
        );
        Self {
            database,
            table,
            lines,
            stream: Arc::default(),
            created: OnceCell::new(),
        }
    }

    async fn daemon(&self) -> Arc<dyn Sink> {
        self.daemon_of(&self.stream, CREATED).await
    }

    async fn daemon_of(&self, stream: &Arc<Stream>, created: i64) -> Arc<dyn Sink> {
        let settings = self.database.sink(&self.lines);
        let create_without_time = async || {
            drop(open(&settings).await);
            let sql = format!("ALTER TABLE {} DROP COLUMN jetsink_timestamp", self.table);
            self.database.sql(&sql).await;
        };
        if self.lines.contains(WITHOUT_TIME) {
            self.created.get_or_init(create_without_time).await;
        }
        let sink = open(&settings).await;
        let history = Arc::<Stream>::clone(stream);
        sink.memory()
            .note_stream(created, None, Some(history))
            .await;
        sink
    }

    async fn states(&self) -> Vec<String> {
        self.database.states(self.table).await
    }

    /// Messages 1 and 2 stay, and 3 to 8 are lost after this daemon has stored them. Returns all.
    async fn lose_writes(&self, daemon: &Arc<dyn Sink>) -> Vec<Envelope> {
        let mut messages = self.stream.publish("old", &[1, 2]);
        messages.extend(self.stream.publish("lost", &[1, 2, 3, 3, 2, 1]));
        store(daemon, &messages).await;
        self.stream.set_back(2);
        messages
    }
}

async fn store(daemon: &Arc<dyn Sink>, messages: &[Envelope]) {
    assert_eq!(write_now(&**daemon, messages.to_vec()).await, []);
}

async fn assert_refused(daemon: &Arc<dyn Sink>, messages: Vec<Envelope>) {
    let failed = write_now(&**daemon, messages).await;
    let is_refused =
        matches!(&failed[..], [(_, Fault::Refused(why))] if why.detail.contains("lost"));
    assert!(is_refused, "{failed:?}");
}

fn redelivered(messages: &[Envelope]) -> Vec<Envelope> {
    let again = |message: &Envelope| Envelope {
        delivery_count: 2,
        ..message.clone()
    };
    messages.iter().map(again).collect()
}

fn through_pipeline(message: &Envelope) -> Vec<Envelope> {
    vec![Envelope {
        consumer_sequence: 0,
        ..message.clone()
    }]
}

fn sqlite() -> (TempDir, Database) {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::Sqlite(folder.path().join("orders.db"));
    (folder, database)
}

/// These daemons have seen none of the lost messages, so only the database can tell them that a row
/// has kept a message out.
pub(super) async fn idle_daemons_notice(database: &Database) {
    let tables = [
        ("by_id", WITHOUT_TIME),
        ("with_time", WITH_TIME),
        ("by_three", "key = ['id', 'name', 'day']"),
        ("by_day", "key = ['day']"),
    ];
    for (table, more) in tables {
        let pipeline = Pipeline::new(database, table, more);
        let stream = &pipeline.stream;
        let first = pipeline.daemon().await;
        let second = pipeline.daemon().await;
        let third = pipeline.daemon().await;
        pipeline.lose_writes(&pipeline.daemon().await).await;
        let early = stream.publish("early", &[2, 1]);
        // One row is new, one replaces another, and one is kept out.
        store(&first, &stream.publish("new", &[4, 4, 1])).await;
        let states = pipeline.states().await;
        assert_eq!(states, ["new", "lost", "lost", "new"], "{table}");
        store(&second, &early).await;
        let states = pipeline.states().await;
        assert_eq!(states, ["new", "early", "lost", "new"], "{table}");
        store(&third, &stream.publish("newer", &[2])).await;
        store(&second, &redelivered(&early)).await;
        let states = pipeline.states().await;
        assert_eq!(states, ["new", "newer", "lost", "new"], "{table}");
    }

    // The row of key 3 has the same sequence as its new message.
    messages_of_two_streams_are_stored_or_refused_unless_they_are_older(database).await;
    let pipeline = Pipeline::new(database, "same_version", WITHOUT_TIME);
    let idle = pipeline.daemon().await;
    pipeline.lose_writes(&pipeline.daemon().await).await;
    store(&idle, &pipeline.stream.publish("new", &[4, 4, 4, 3])).await;
    assert_eq!(pipeline.states().await, ["lost", "lost", "new", "new"]);
}

/// No row keeps the later message out. Without an epoch it would lose against the earlier one.
async fn messages_of_two_streams_are_stored_or_refused_unless_they_are_older(database: &Database) {
    for (table, more, refused) in [
        ("two_new", NEW_TABLE, [4, 6].as_slice()),
        ("two_old", WITHOUT_TIME, &[2, 4, 6]),
    ] {
        let pipeline = Pipeline::new(database, table, more);
        let (first, second) = (&pipeline.stream, Arc::<Stream>::default());
        let mut messages = first.publish("before the other stream", &[1]);
        first.0.lock().clock = 10;
        messages.extend(first.publish("before the row", &[2]));
        second.0.lock().clock = 20;
        let other = pipeline.daemon_of(&second, CREATED + 5 * SECOND).await;
        store(&other, &second.publish("other", &[1, 2, 3])).await;
        first.0.lock().clock = 30;
        messages.extend(first.publish("later", &[4, 3, 5, 3]));

        let mut failed = write_now(&*pipeline.daemon().await, messages).await;
        failed.sort_by_key(|(sequence, _)| *sequence);
        let is_refused = |(_, fault): &(u64, Fault)| matches!(fault, Fault::Refused(why) if why.detail.contains("another stream"));
        assert!(failed.iter().all(is_refused), "{failed:?}");
        let failed: Vec<_> = failed.iter().map(|(sequence, _)| *sequence).collect();
        assert_eq!(failed, refused, "{table}");
        assert_eq!(
            pipeline.states().await,
            ["other", "other", "other", "later", "later"]
        );
    }
}

#[tokio::test]
async fn a_new_table_notices_a_stream_that_has_outgrown_the_lost_rows_while_no_daemon_ran() {
    let (_folder, database) = sqlite();
    let pipeline = Pipeline::new(&database, "orders", NEW_TABLE);
    pipeline.lose_writes(&pipeline.daemon().await).await;
    let new = pipeline.stream.publish("new", &[1, 2, 3, 4, 4, 4, 4]);
    store(&pipeline.daemon().await, &new).await;
    assert_eq!(pipeline.states().await, ["new"; 4]);
}

#[tokio::test]
async fn an_idle_daemon_compares_table_and_stream_after_a_reconnect() {
    let (_folder, database) = sqlite();
    let pipeline = Pipeline::new(&database, "orders", WITHOUT_TIME);
    let idle = pipeline.daemon().await;
    let busy = pipeline.daemon().await;
    pipeline.lose_writes(&busy).await;
    pipeline.stream.0.lock().connects += 1;
    let earlier = pipeline.stream.publish("earlier", &[4]);
    store(&idle, &pipeline.stream.publish("later", &[4])).await;
    store(&busy, &earlier).await;
    assert_eq!(pipeline.states().await[3], "later");
}

#[tokio::test]
async fn messages_in_order_cost_no_request() {
    let (_folder, database) = sqlite();
    let pipeline = Pipeline::new(&database, "orders", WITH_TIME);
    let daemon = pipeline.daemon().await;
    for _ in 0..3 {
        let messages = pipeline.stream.publish("new", &[1, 2, 1]);
        store(&daemon, &messages).await;
        store(&daemon, &redelivered(&messages)).await;
    }
    assert_eq!(pipeline.stream.0.lock().requests, 0);
}

#[tokio::test]
async fn messages_out_of_order_start_no_epoch() {
    let (_folder, database) = sqlite();
    let pipeline = Pipeline::new(&database, "orders", WITH_TIME);
    let daemon = pipeline.daemon().await;
    let older = pipeline.stream.publish("older", &[1, 2]);
    // Nor does the clock of another leader.
    pipeline.stream.0.lock().clock -= 2;
    store(&daemon, &pipeline.stream.publish("newer", &[1, 2])).await;
    store(&daemon, &older).await;
    store(&pipeline.daemon().await, &older).await;
    assert_eq!(pipeline.states().await, ["newer"; 2]);
}

#[tokio::test]
async fn a_stream_that_has_outgrown_the_lost_rows_is_noticed_by_times() {
    let (_folder, database) = sqlite();
    for (table, more) in [("remembered", WITHOUT_TIME), ("recorded", WITH_TIME)] {
        let pipeline = Pipeline::new(&database, table, more);
        let mut daemon = pipeline.daemon().await;
        let idle = pipeline.daemon().await;
        pipeline.lose_writes(&daemon).await;
        let new = pipeline.stream.publish("new", &[1, 2, 3, 4, 4, 4, 4]);
        if more == WITH_TIME {
            store(&idle, &new[1..2]).await;
            assert_eq!(pipeline.states().await, ["lost", "new", "lost"]);
            daemon = pipeline.daemon().await;
        }
        store(&daemon, &new[2..]).await;
        assert_eq!(pipeline.states().await[2..], ["new"; 2], "{table}");
    }
}

#[tokio::test]
async fn a_restart_sees_the_short_stream_before_it_grows() {
    let (_folder, database) = sqlite();
    let pipeline = Pipeline::new(&database, "orders", WITHOUT_TIME);
    pipeline.lose_writes(&pipeline.daemon().await).await;
    let daemon = pipeline.daemon().await;
    let new = pipeline.stream.publish("new", &[1, 2, 3, 4, 4, 4, 4]);
    // A daemon has crashed with them.
    store(&daemon, &redelivered(&new)).await;
    assert_eq!(pipeline.states().await, ["new"; 4]);
}

#[tokio::test]
async fn new_messages_win_although_the_clock_went_back_too() {
    let (_folder, database) = sqlite();
    let pipeline = Pipeline::new(&database, "orders", WITH_TIME);
    pipeline.lose_writes(&pipeline.daemon().await).await;
    pipeline.stream.0.lock().clock = 0;
    let new = pipeline.stream.publish("new", &[1, 2, 3]);
    store(&pipeline.daemon().await, &new).await;
    assert_eq!(pipeline.states().await, ["new"; 3]);
}

#[tokio::test]
async fn old_messages_that_come_again_replace_no_row() {
    let (_folder, database) = sqlite();
    for (table, more) in [("remembered", WITHOUT_TIME), ("recorded", WITH_TIME)] {
        let pipeline = Pipeline::new(&database, table, more);
        let mut daemon = pipeline.daemon().await;
        let messages = pipeline.lose_writes(&daemon).await;
        if more == WITH_TIME {
            daemon = pipeline.daemon().await;
        }
        store(&daemon, &redelivered(&messages[..2])).await;
        assert_eq!(pipeline.states().await, ["lost"; 3], "{table}");
        store(&daemon, &pipeline.stream.publish("new", &[2])).await;
        if more == WITH_TIME {
            daemon = pipeline.daemon().await;
        }
        // As from a new durable.
        store(&daemon, &messages[..2]).await;
        assert_eq!(pipeline.states().await, ["lost", "new", "lost"], "{table}");
    }
}

#[tokio::test]
async fn a_second_step_back_can_go_further_than_the_first() {
    let (_folder, database) = sqlite();
    let pipeline = Pipeline::new(&database, "orders", WITHOUT_TIME);
    let stream = &pipeline.stream;
    let daemon = pipeline.daemon().await;
    pipeline.lose_writes(&daemon).await;
    store(&daemon, &stream.publish("lost too", &[1, 2])).await;
    stream.set_back(0);
    let new = stream.publish("new", &[3, 1]);
    store(&daemon, &new).await;
    assert_eq!(pipeline.states().await, ["new", "lost too", "new"]);
    let restarted = pipeline.daemon().await;
    store(&restarted, &stream.publish("newer", &[2, 1])).await;
    store(&restarted, &redelivered(&new)).await;
    assert_eq!(pipeline.states().await, ["newer", "newer", "new"]);
}

#[tokio::test]
async fn lost_messages_that_come_late_replace_no_new_row() {
    let (_folder, database) = sqlite();
    let pipeline = Pipeline::new(&database, "orders", WITHOUT_TIME);
    let stream = &pipeline.stream;
    let daemon = pipeline.daemon().await;
    let lost = pipeline.lose_writes(&daemon).await;
    let letter = &lost[7];
    store(&daemon, &stream.publish("new", &[1])).await;

    // It has waited in memory since before the step back.
    store(&daemon, &lost[7..]).await;
    assert_refused(&daemon, stream.redrive(letter, "letter", 1)).await;
    assert_refused(&pipeline.daemon().await, through_pipeline(letter)).await;

    // Another message has its sequence now, and then none.
    store(&daemon, &stream.publish("new", &[4, 4, 4, 4])).await;
    for _ in 0..2 {
        assert_refused(&daemon, stream.redrive(letter, "letter", 1)).await;
        assert_refused(&daemon, through_pipeline(letter)).await;
        assert_eq!(
            daemon.memory().remembers(letter.identity()).await,
            Some(false)
        );
        stream.0.lock().times.remove(&8);
    }
    assert_eq!(pipeline.states().await, ["new", "lost", "lost", "new"]);

    let present = stream.publish("rejected", &[2]);
    store(&daemon, &stream.redrive(&present[0], "redriven", 2)).await;
    assert_eq!(pipeline.states().await[1], "redriven");
}

#[tokio::test]
async fn the_row_of_a_lost_message_does_not_pass_for_a_dead_letter_with_its_sequence() {
    let (_folder, database) = sqlite();
    let pipeline = Pipeline::new(&database, "orders", WITHOUT_TIME);
    pipeline.lose_writes(&pipeline.daemon().await).await;
    let letters = pipeline.stream.publish("letter", &[4, 4, 4, 1]);
    let command = pipeline.daemon().await;
    assert_eq!(
        command.memory().remembers(letters[3].identity()).await,
        Some(false)
    );
    store(&command, &through_pipeline(&letters[3])).await;
    assert_eq!(pipeline.states().await, ["letter", "lost", "lost"]);
}

#[tokio::test]
async fn headers_start_no_epoch() {
    let (_folder, database) = sqlite();
    let pipeline = Pipeline::new(&database, "orders", WITH_TIME);
    let stream = &pipeline.stream;
    let daemon = pipeline.daemon().await;
    let old = stream.publish("old", &[1, 2, 3]);
    store(&daemon, &stream.publish("new", &[1])).await;
    // This row has the sequence 5 and the time of message 6.
    let last = stream.publish("other", &[3]);
    store(&daemon, &stream.redrive(&last[0], "forged", 2)).await;
    store(&pipeline.daemon().await, &old).await;
    for (sequence, seconds) in [(u64::MAX, 2), (4, 3)] {
        let claimed = Envelope {
            stream_sequence: sequence,
            stored_at: Timestamp(CREATED + seconds * SECOND),
            ..old[0].clone()
        };
        assert_refused(&daemon, stream.redrive(&claimed, "forged", 1)).await;
    }
    assert_eq!(pipeline.states().await, ["new", "forged", "old"]);
    let epochs = database.sql("SELECT DISTINCT stream_created FROM orders");
    assert_eq!(epochs.await, ["2026-01-01T00:00:00.000000Z"]);

    // Nor do they move one to earlier messages.
    stream.set_back(3);
    store(&daemon, &stream.publish("newest", &[3])).await;
    assert_refused(&daemon, stream.redrive(&old[0], "forged", 1)).await;
    assert_eq!(pipeline.states().await, ["new", "forged", "newest"]);
}

#[tokio::test]
async fn a_message_is_not_dropped_while_the_stream_cannot_be_asked() {
    let (_folder, database) = sqlite();
    let pipeline = Pipeline::new(&database, "orders", WITHOUT_TIME);
    let idle = pipeline.daemon().await;
    pipeline.lose_writes(&pipeline.daemon().await).await;
    let new = pipeline.stream.publish("new", &[1]);
    pipeline.stream.0.lock().is_down = true;
    let failed = write_now(&*idle, new.clone()).await;
    let must_wait = matches!(&failed[..], [(3, Fault::Throttled { .. })]);
    assert!(must_wait, "{failed:?}");
    pipeline.stream.0.lock().is_down = false;
    store(&idle, &new).await;
    assert_eq!(pipeline.states().await, ["new", "lost", "lost"]);
}
