//! Finds the rows of a batch that the table has already. ClickHouse has no unique index, so jetsink
//! must leave them out of the insert.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use jetsink_sinks_table::{BatchRows, ITEM_INDEX, MessageValue, TableLayout, list, literal};
use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

use super::dialect::DIALECT;
use super::error::Failure;
use super::session::Session;

/// Finds out which messages of a batch the table already has. Most batches begin above the highest
/// stream sequence in the table. For those jetsink skips the query.
#[derive(Default)]
pub(super) struct DedupWindow {
    /// The highest sequence that the table can have. `None` before the first batch: the table may
    /// be older than this process.
    highest: Mutex<Option<u64>>,
    /// A lock that tracks the inserts in flight. Each holds it for reading until ClickHouse has
    /// responded, even after jetsink has cancelled the write.
    inserts: Arc<RwLock<()>>,
}

impl DedupWindow {
    /// An insert begins. It has ended when the guard is dropped.
    pub(super) async fn begin_insert(&self) -> OwnedRwLockReadGuard<()> {
        Arc::clone(&self.inserts).read_owned().await
    }

    /// Waits for the end of the inserts that have begun: before that, the table may lack rows that
    /// it will have.
    pub(super) async fn inserts_ended(&self) {
        drop(self.inserts.write().await);
    }

    /// The rows of the messages at these positions that the table has.
    pub(super) async fn stored_rows(
        &self,
        session: &Session,
        rows: &BatchRows,
        positions: Range<usize>,
    ) -> Result<HashSet<usize>, Failure> {
        // With `key`, the table keeps the newest of several rows.
        let messages: Vec<_> = match session.layout.identity() {
            Some(columns) => positions
                .filter_map(|position| Message::of(rows, position, columns))
                .collect(),
            None => Vec::new(),
        };
        let mut stored = HashSet::new();
        if !self
            .note_batch(session, &messages, rows.may_be_stored())
            .await?
        {
            return Ok(stored);
        }
        self.inserts_ended().await;
        let counts = count_rows(session, &messages).await?;
        for message in &messages {
            match counts.get(&message.sequence) {
                None => {}
                Some(count) if *count >= message.rows.len() => stored.extend(message.rows.clone()),
                // An insert is atomic only within one partition and shard.
                Some(_) => stored.extend(stored_items(session, message).await?),
            }
        }
        Ok(stored)
    }

    /// Notes the sequences of a batch before its insert. Returns whether the table can have some of
    /// them.
    async fn note_batch(
        &self,
        session: &Session,
        messages: &[Message<'_>],
        is_redelivered: bool,
    ) -> Result<bool, Failure> {
        let sequences = messages.iter().map(|message| message.sequence);
        let (Some(first), Some(last)) = (sequences.clone().min(), sequences.max()) else {
            return Ok(false);
        };
        let known = *self.highest.lock();
        let highest = match (known, messages.first()) {
            (None, Some(message)) => highest_stored(session, message.stream).await?,
            (known, _) => known.unwrap_or_default(),
        };
        *self.highest.lock() = Some(highest.max(last));
        Ok(is_redelivered || first <= highest)
    }
}

/// What tells a message from all others.
struct Message<'a> {
    stream: &'a str,
    sequence: u64,
    time: &'a str,
    rows: Range<usize>,
}

impl<'a> Message<'a> {
    /// `None` if the message has no rows.
    fn of(rows: &'a BatchRows, position: usize, columns: [usize; 3]) -> Option<Self> {
        let numbers = rows.of_message(position);
        let row = numbers.clone().next()?;
        let [stream, sequence, time] = columns.map(|column| {
            let Some(MessageValue::Text(text)) = rows.row(row).nth(column) else {
                return "";
            };
            text
        });
        Some(Self {
            stream,
            sequence: sequence.parse().unwrap_or_default(),
            time,
            rows: numbers,
        })
    }
}

async fn highest_stored(session: &Session, stream: &str) -> Result<u64, Failure> {
    let [stream_column, sequence, _] = columns(&session.layout);
    let sql = format!(
        "SELECT ifNull(max({sequence}), 0) FROM {} WHERE {stream_column} = {}",
        session.table,
        literal(stream)
    );
    session.number(&sql).await
}

/// How many rows the table has, for each sequence that it has.
async fn count_rows(
    session: &Session,
    messages: &[Message<'_>],
) -> Result<HashMap<u64, usize>, Failure> {
    let [_, sequence, _] = columns(&session.layout);
    let source = rows_of(session, messages);
    let sql = if session.layout.has_items() {
        format!("SELECT {sequence}, uniqExact({ITEM_INDEX}) {source} GROUP BY {sequence}")
    } else {
        format!("SELECT {sequence} {source}")
    };
    let response = session.query(sql).await?;
    let counts = response.lines().filter_map(|line| {
        let (sequence, count) = line.split_once('\t').unwrap_or((line, "1"));
        Some((sequence.parse().ok()?, count.parse().ok()?))
    });
    Ok(counts.collect())
}

/// The rows of one message that the table has.
async fn stored_items(session: &Session, message: &Message<'_>) -> Result<Vec<usize>, Failure> {
    let source = rows_of(session, std::slice::from_ref(message));
    let response = session
        .query(format!("SELECT DISTINCT {ITEM_INDEX} {source}"))
        .await?;
    let indexes = response.lines().filter_map(|line| line.parse().ok());
    Ok(indexes
        .filter_map(|index| message.rows.clone().nth(index))
        .collect())
}

/// `FROM` and `WHERE` for the rows of these messages. A stream of the same name that was deleted
/// had other times.
fn rows_of(session: &Session, messages: &[Message<'_>]) -> String {
    let times = || messages.iter().map(|message| message.time);
    let [stream, sequence, time] = columns(&session.layout);
    let sequences: Vec<_> = messages
        .iter()
        .map(|message| message.sequence.to_string())
        .collect();
    format!(
        "FROM {} WHERE {stream} = {} AND {time} BETWEEN {} AND {} AND {sequence} IN ({})",
        session.table,
        literal(messages.first().map_or("", |message| message.stream)),
        (DIALECT.syntax.time_literal)(times().min().unwrap_or_default()),
        (DIALECT.syntax.time_literal)(times().max().unwrap_or_default()),
        sequences.join(",")
    )
}

/// The quoted names of the columns for stream, sequence and time.
fn columns(layout: &TableLayout) -> [String; 3] {
    let names: Vec<_> = layout.names().collect();
    let positions = layout.identity().unwrap_or_default();
    positions.map(|position| list(names.get(position).copied()))
}
