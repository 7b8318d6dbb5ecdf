//! Every sink meets every ordinary change of its set-up. `holds` has the vanished destinations.

use std::fs;

use jetsink_harness::servers::{Bucket, Clickhouse, Mosquitto, Mysql, Postgres, SearchServer};
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{CommandOutput, Endpoint, ServerKind};
use jetsink_sinks::SinkTable;
use serde_json::{Value, json};

use self::Expected::{Exact, ForeignDirectory, MustBeEmpty, Refused, TooSoon, VanishedDurable};
use super::support::{
    Contents, FILE, RUN, Snapshot, Witness, accepting, concurrently, durable_in, edit, order,
    printed, record, refused, set, succeeds, unset, word_after,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Change {
    OtherDestination,
    OtherSubjects,
    DroppedMask,
    /// The flags run again, without the masks that only the file had.
    LostFile,
    LostDurable,
    /// The copy has another destination, and still the same durable.
    CopiedFile,
    /// `--load-again`, although the destination still has its message.
    LoadedAgain,
    /// The line that names the durable gets another destination.
    CopiedLine,
    /// The same file gets another destination.
    EditedFile,
    LostFilter,
}

impl Change {
    /// The changes that take their durable along are tried with a name of the user's, and with a derived one.
    const fn has_named_durable(self) -> bool {
        matches!(self, Self::CopiedLine | Self::LostFilter)
    }

    const fn keeps_durable_for_other_destination(self) -> bool {
        matches!(self, Self::CopiedFile | Self::CopiedLine | Self::EditedFile)
    }
}

const CHANGES: [Change; 10] = [
    Change::OtherDestination,
    Change::OtherSubjects,
    Change::DroppedMask,
    Change::LostFile,
    Change::LostDurable,
    Change::CopiedFile,
    Change::LoadedAgain,
    Change::CopiedLine,
    Change::EditedFile,
    Change::LostFilter,
];

/// A refusal writes nothing, and leaves the record as it was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    /// The run continues, and its destination then has each message once.
    Exact,
    /// The run is refused, and goes on with the entry of this name.
    Refused(&'static str),
    /// The directory belongs to another durable. The run is refused, and goes on with that durable.
    ForeignDirectory,
    /// The run is refused, and goes on after `consumer apply` has created the durable again.
    VanishedDurable,
    /// The run is refused, and goes on when the files are gone.
    MustBeEmpty,
    /// The run is refused within the duplicate window, and an ordinary run goes on.
    TooSoon,
}

const REPLAY: Expected = Refused("replay");
const REPEATS: Expected = Refused("load_repeats");
const UNMASKED: Expected = Refused("mask_lost");
const UNFILTERED: Expected = Refused("filter_lost");
const MOVED: Expected = Refused("destination_changed");

/// The outcome of each of `CHANGES`.
#[rustfmt::skip]
const TABLE: [(&str, [Expected; 10]); 15] = [
    ("file",          [Exact,  ForeignDirectory, UNMASKED, UNMASKED, VanishedDurable, MOVED, MustBeEmpty, MOVED, MOVED, UNFILTERED]),
    ("files",         [Exact,  ForeignDirectory, UNMASKED, UNMASKED, VanishedDurable, MOVED, Exact,       MOVED, MOVED, UNFILTERED]),
    ("object_store",  [Exact,  Exact,            UNMASKED, UNMASKED, Exact,           MOVED, Exact,       MOVED, MOVED, UNFILTERED]),
    ("iceberg",       [Exact,  Exact,            UNMASKED, UNMASKED, Exact,           MOVED, Exact,       MOVED, MOVED, UNFILTERED]),
    ("sqlite",        [Exact,  Exact,            UNMASKED, UNMASKED, Exact,           MOVED, Exact,       MOVED, MOVED, UNFILTERED]),
    ("postgres",      [Exact,  Exact,            UNMASKED, UNMASKED, Exact,           MOVED, Exact,       MOVED, MOVED, UNFILTERED]),
    ("mysql",         [Exact,  Exact,            UNMASKED, UNMASKED, Exact,           MOVED, Exact,       MOVED, MOVED, UNFILTERED]),
    ("clickhouse",    [Exact,  Exact,            UNMASKED, UNMASKED, Exact,           MOVED, Exact,       MOVED, MOVED, UNFILTERED]),
    ("elasticsearch", [Exact,  Exact,            UNMASKED, UNMASKED, Exact,           MOVED, Exact,       MOVED, MOVED, UNFILTERED]),
    ("stdout",        [Exact,  Exact,            UNMASKED, UNMASKED, Exact,           MOVED, Exact,       MOVED, MOVED, UNFILTERED]),
    ("exec",          [REPLAY, REPLAY,           UNMASKED, UNMASKED, REPLAY,          MOVED, REPEATS,     MOVED, MOVED, UNFILTERED]),
    ("http",          [REPLAY, REPLAY,           UNMASKED, UNMASKED, REPLAY,          MOVED, REPEATS,     MOVED, MOVED, UNFILTERED]),
    ("kafka",         [REPLAY, REPLAY,           UNMASKED, UNMASKED, REPLAY,          MOVED, REPEATS,     MOVED, MOVED, UNFILTERED]),
    ("mqtt",          [REPLAY, REPLAY,           UNMASKED, UNMASKED, REPLAY,          MOVED, REPEATS,     MOVED, MOVED, UNFILTERED]),
    ("nats",          [REPLAY, REPLAY,           UNMASKED, UNMASKED, REPLAY,          MOVED, TooSoon,     MOVED, MOVED, UNFILTERED]),
];

const MASKS: &str = r#"--set 'transform.rules=[{mask=["payload.email", "payload.card"]}]' --set dead_letter.include_payload=true"#;
const CARD: &str = r#", "payload.card""#;

/// The names of the tables, topics or directories that [`try_row`] uses.
pub(crate) fn names() -> impl Iterator<Item = String> {
    (0..2 * CHANGES.len()).map(|number| format!("changes{number}"))
}

/// Tries the row of a sink. `to` returns the flags for the destination with one of the [`names`].
pub(crate) async fn try_row(sink: &str, to: impl Fn(&str) -> String + Send + Sync) {
    try_witnessed_row(sink, Witness::None, to).await;
}

async fn try_witnessed_row(
    sink: &str,
    witness: Witness<'_>,
    to: impl Fn(&str) -> String + Send + Sync,
) {
    let (_, row) = TABLE.iter().find(|(name, _)| *name == sink).unwrap();
    let names = Vec::from_iter(names());
    let mut cells = Vec::new();
    for ((change, expected), pair) in CHANGES.into_iter().zip(*row).zip(names.chunks(2)) {
        let names = [pair[0].clone(), pair[1].clone()];
        let lines = [0, 1].map(|index| format!("--stream ORDERS {}", to(&names[index])));
        let cell = Cell {
            sink,
            witness,
            change,
            expected,
            names,
            lines,
        };
        cells.push(cell.check());
    }
    concurrently(cells).await;
}

struct Cell<'a> {
    sink: &'a str,
    witness: Witness<'a>,
    change: Change,
    expected: Expected,
    /// The first destination, and another one.
    names: [String; 2],
    /// The flags for each of them.
    lines: [String; 2],
}

impl Cell<'_> {
    async fn check(self) {
        let shell = self.store_first_of_two_orders().await;
        let durable = durable_in(&shell, FILE);
        let flags = self.make_change(&shell, &durable).await;
        let line = if self.change == Change::LoadedAgain {
            format!("{RUN} --load-again")
        } else {
            format!("{RUN} {flags}")
        };

        let before = self.contents(&shell).await;
        let (go_on, audited) = match self.expected {
            Exact => (line, flags),
            Refused(name) => (accepting(&line, &refused(&shell, &line, name).await), flags),
            ForeignDirectory => {
                let flags = take_over_durable(&shell, &flags).await;
                (format!("{RUN} {flags}"), flags)
            }
            VanishedDurable => (create_durable_again(&shell).await, flags),
            TooSoon => {
                refused_with_remedy(&shell, &line, 78).await;
                (RUN.to_owned(), flags)
            }
            MustBeEmpty => {
                refused_with_remedy(&shell, &line, 78).await;
                (format!("rm {}/*.ndjson && {line}", self.names[0]), flags)
            }
        };
        assert_eq!(self.contents(&shell).await, before, "{}", self.label());

        let ran = succeeds(&shell, &go_on).await;
        self.assert_outcome(&shell, &ran).await;
        if self.is_auditable() {
            succeeds(&shell, &format!("jetsink audit {audited} --strict")).await;
        }
        if self.expected == UNMASKED {
            let record = record(&shell, &durable).await;
            assert!(!record.contains("card"), "{}: {record}", self.label());
        }
    }

    fn label(&self) -> String {
        format!("{}, {:?}", self.sink, self.change)
    }

    async fn store_first_of_two_orders(&self) -> Shell {
        let mut shell = Shell::new(ServerKind::New).await;
        shell.variables = vec![
            ("PGPASSWORD", Postgres::PASSWORD),
            ("MYSQL_PWD", Mysql::PASSWORD),
            ("ELASTICSEARCH_PASSWORD", SearchServer::PASSWORD),
        ];
        let copies = json!({ "name": "COPIES", "subjects": ["copies.>"] });
        shell.client.create_stream(&copies).await;
        order(&shell, "orders.eu").await;
        let mut init = format!("jetsink init {} --subject orders.eu {MASKS}", self.lines[0]);
        init.extend(
            self.change
                .has_named_durable()
                .then_some(" --durable named"),
        );
        init.extend((self.change == Change::LostFilter).then_some(" --where 'payload.id > 0'"));
        succeeds(&shell, &init).await;
        assert_ended(&shell.run(RUN).await, 0, "complete: 1 stored");
        order(&shell, "orders.eu").await;
        shell
    }

    /// Returns the flags of the changed run.
    async fn make_change(&self, shell: &Shell, durable: &str) -> String {
        let [first, other] = &self.lines;
        let elsewhere = match self.sink {
            "stdout" => "--stream ORDERS --to out",
            _ => other,
        };
        match self.change {
            Change::OtherDestination => format!("{other} --subject orders.eu {MASKS}"),
            Change::OtherSubjects => format!("{first} {MASKS}"),
            Change::DroppedMask => {
                edit(shell, FILE, CARD, "");
                String::new()
            }
            Change::LostFile => {
                fs::remove_file(shell.path(FILE)).unwrap();
                format!("{first} --subject orders.eu {}", MASKS.replace(CARD, ""))
            }
            Change::LostDurable => {
                let request = format!("CONSUMER.DELETE.ORDERS.{durable}");
                shell.client.api(&request, &Value::Null).await;
                String::new()
            }
            Change::LoadedAgain => String::new(),
            Change::LostFilter => {
                unset(shell, "transform.where");
                String::new()
            }
            Change::CopiedLine => {
                format!("{elsewhere} --subject orders.eu {MASKS} --durable {durable}")
            }
            Change::CopiedFile | Change::EditedFile => {
                let init =
                    format!("jetsink init {elsewhere} --subject orders.eu {MASKS} -o copy.toml");
                succeeds(shell, &init).await;
                edit(shell, "copy.toml", &durable_in(shell, "copy.toml"), durable);
                if self.change == Change::CopiedFile {
                    return "-c copy.toml".to_owned();
                }
                fs::rename(shell.path("copy.toml"), shell.path(FILE)).unwrap();
                String::new()
            }
        }
    }

    async fn contents(&self, shell: &Shell) -> [Contents; 2] {
        let [first, other] = &self.names;
        [
            self.witness.contents(shell, first).await,
            self.witness.contents(shell, other).await,
        ]
    }

    async fn assert_outcome(&self, shell: &Shell, ran: &CommandOutput) {
        let cell = format!("{}: {}", self.label(), ran.err);
        // Standard output has no address, so each line with the same subjects has the same durable.
        let is_new_durable = match self.change {
            Change::OtherDestination => self.sink != "stdout",
            Change::OtherSubjects | Change::LostDurable => matches!(self.expected, Exact | REPLAY),
            Change::LoadedAgain => self.expected != TooSoon,
            Change::DroppedMask
            | Change::LostFile
            | Change::CopiedFile
            | Change::CopiedLine
            | Change::EditedFile
            | Change::LostFilter => false,
        };
        let delivered: &[u64] = if is_new_durable { &[1, 2] } else { &[2] };
        if self.sink == "stdout" && !self.change.keeps_durable_for_other_destination() {
            let lines = ran.lines().into_iter();
            let sequences = Vec::from_iter(lines.map(|line| line["stream_sequence"].clone()));
            assert_eq!(sequences, delivered, "{cell}");
        } else if self.expected != Exact {
            let summary = format!("complete: {} stored", delivered.len());
            assert!(ran.err.contains(&summary), "{cell}");
        }

        // A stream drops a copy that it gets again from one durable within its duplicate window.
        let is_dropped = self.sink == "nats" && self.change == Change::LostDurable;
        let repeats = matches!(self.expected, REPLAY | REPEATS) && !is_dropped;
        let wanted = match self.change {
            Change::OtherDestination => [Contents::Messages(1), Contents::Messages(2)],
            Change::CopiedFile | Change::CopiedLine | Change::EditedFile => {
                [Contents::Messages(1), Contents::Messages(1)]
            }
            Change::OtherSubjects | Change::LostDurable | Change::LoadedAgain if repeats => {
                [Contents::Messages(3), Contents::Missing]
            }
            Change::OtherSubjects
            | Change::LostDurable
            | Change::DroppedMask
            | Change::LoadedAgain
            | Change::LostFilter
            | Change::LostFile => [Contents::Messages(2), Contents::Missing],
        };
        for (found, wanted) in self.contents(shell).await.into_iter().zip(wanted) {
            let fits = found == wanted || found == Contents::Uncounted;
            assert!(fits, "{found:?} is not {wanted:?}: {cell}");
        }
    }

    /// Whether an audit can read the destination, and must find each message there.
    fn is_auditable(&self) -> bool {
        let can_be_read = !["stdout", "exec", "http", "kafka", "mqtt", "nats"].contains(&self.sink);
        can_be_read && self.expected != MOVED
    }
}

/// Runs a line that is refused without an entry.
async fn refused_with_remedy(shell: &Shell, line: &str, code: i32) -> String {
    let before = Snapshot::of(shell).await;
    let ran = shell.run(line).await;
    assert_eq!(ran.code, Some(code), "{line}: {}", ran.err);
    assert_eq!(Snapshot::of(shell).await, before, "{line}: {}", ran.err);
    ran.err
}

/// Follows the remedies for a directory of another durable. Returns the flags that go on.
async fn take_over_durable(shell: &Shell, flags: &str) -> String {
    let refusal = refused_with_remedy(shell, &format!("{RUN} {flags}"), 78).await;
    let flags = format!("{flags} --durable {}", word_after(&refusal, "--durable "));
    // That durable still has the earlier subjects.
    let refusal = refused_with_remedy(shell, &format!("{RUN} {flags}"), 78).await;
    let apply = printed(&refusal, "jetsink init");
    succeeds(shell, &format!("{apply} --yes")).await;
    flags
}

/// Follows the remedy for the vanished durable of a directory. Returns the line that goes on.
async fn create_durable_again(shell: &Shell) -> String {
    let refusal = refused_with_remedy(shell, RUN, 69).await;
    for word in ["jetsink consumer apply", "consumer.start_sequence"] {
        assert!(refusal.contains(word), "{refusal}");
    }
    set(shell, "consumer.deliver_policy", "'start_sequence'");
    set(shell, "consumer.start_sequence", "2");
    succeeds(shell, "jetsink consumer apply --yes").await;
    RUN.to_owned()
}

#[test]
fn each_sink_has_its_row() {
    let mut rows = TABLE.map(|(sink, _)| sink);
    let mut sinks = SinkTable::NAMES.to_vec();
    // Flags cannot name it, so `custom_sink` has its changes.
    sinks.retain(|sink| *sink != "custom");
    rows.sort_unstable();
    sinks.sort_unstable();
    assert_eq!(rows[..], sinks);
}

// The rows of Kafka and Elasticsearch run with the other tests at those servers.

#[tokio::test]
async fn segments_meet_each_change() {
    try_witnessed_row("file", Witness::Segments, |name| format!("--to {name}")).await;
}

#[tokio::test]
async fn single_files_meet_each_change() {
    let to = |name: &str| format!("--to - --set sink.type=files --set sink.files.directory={name}");
    try_witnessed_row("files", Witness::Files, to).await;
}

#[tokio::test]
async fn iceberg_meets_each_change() {
    try_row("iceberg", |name| format!("--to iceberg:{name}")).await;
}

#[tokio::test]
async fn sqlite_meets_each_change() {
    let to = |name: &str| format!("--to sqlite:{name}.db");
    try_witnessed_row("sqlite", Witness::Sqlite, to).await;
}

#[tokio::test]
async fn standard_output_meets_each_change() {
    try_row("stdout", |_| "--to -".to_owned()).await;
}

#[tokio::test]
async fn a_command_meets_each_change() {
    let to = |name: &str| format!("--to 'command:tee -a {name}.txt'");
    try_witnessed_row("exec", Witness::Command, to).await;
}

#[tokio::test]
async fn another_stream_meets_each_change() {
    let to = |name: &str| format!("--to stream:COPIES/copies.{name}");
    try_witnessed_row("nats", Witness::Stream, to).await;
}

#[tokio::test]
async fn a_webhook_meets_each_change() {
    let endpoint = Endpoint::start();
    let url = endpoint.url();
    let to = |name: &str| format!("--to {url}/{name}/orders");
    try_witnessed_row("http", Witness::Endpoint(&endpoint), to).await;
}

#[tokio::test]
async fn mqtt_meets_each_change() {
    let broker = Mosquitto::start("allow_anonymous true").await;
    let port = broker.port();
    let to = |name: &str| format!("--to mqtt://127.0.0.1:{port} --set sink.mqtt.topic={name}");
    try_row("mqtt", to).await;
}

#[tokio::test]
async fn postgres_meets_each_change() {
    let server = Postgres::start().await;
    let url = server.url();
    let to = |name: &str| format!("--to '{url}' --table {name}");
    try_witnessed_row("postgres", Witness::Postgres(&server), to).await;
}

#[tokio::test]
async fn mysql_meets_each_change() {
    let server = Mysql::start().await;
    let url = server.url();
    let to = |name: &str| format!("--to '{url}' --table {name}");
    try_witnessed_row("mysql", Witness::Mysql(&server), to).await;
}

#[tokio::test]
async fn clickhouse_meets_each_change() {
    let server = Clickhouse::start().await;
    let url = server.url().replacen("http", "clickhouse", 1);
    let to = |name: &str| format!("--to '{url}' --table {name}");
    try_witnessed_row("clickhouse", Witness::Clickhouse(&server), to).await;
}

#[tokio::test]
async fn a_bucket_meets_each_change() {
    let bucket = Bucket::start().await;
    let login = format!(
        "--set sink.object_store.endpoint={} --set sink.object_store.access_key_id=jetsink \
         --set sink.object_store.secret_access_key_file={}",
        bucket.endpoint(),
        bucket.key().display()
    );
    let to = |name: &str| format!("--to s3://events/{name} {login}");
    try_witnessed_row("object_store", Witness::Bucket(&bucket), to).await;
}
