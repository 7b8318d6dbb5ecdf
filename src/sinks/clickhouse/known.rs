//! Which messages of a batch have a row already.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

use super::Clickhouse;
use super::answer::Failure;
use super::session::Session;
use crate::sinks::kit::table::{Database as _, Field, Layout, Rows, list, literal};

/// Finds out which messages of a batch the table already has. Most batches begin above the highest stream sequence
/// in the table. For those jetsink skips the query.
#[derive(Default)]
pub(super) struct Known {
    /// The highest sequence that the table can have. `None` before the first batch: the table may be older than this process.
    highest: Mutex<Option<u64>>,
    /// Each insert holds it for reading until ClickHouse has answered, even after jetsink has given up the write.
    inserts: Arc<RwLock<()>>,
}

impl Known {
    /// An insert begins. It has ended when the guard is dropped.
    pub(super) async fn begin_insert(&self) -> OwnedRwLockReadGuard<()> {
        Arc::clone(&self.inserts).read_owned().await
    }

    /// Waits for the end of the inserts that have begun: before that, the table may lack rows that it will have.
    pub(super) async fn inserts_ended(&self) {
        drop(self.inserts.write().await);
    }

    /// Tells for each of these rows whether the table has it.
    pub(super) async fn of(
        &self,
        session: &Session,
        rows: &Rows,
        numbers: Range<usize>,
    ) -> Result<impl Fn(usize) -> bool + Send + use<>, Failure> {
        // With `key`, the table keeps the newest of several rows.
        let messages: Vec<_> = match session.layout.identity() {
            Some(places) => numbers
                .clone()
                .map(|row| Message::of(rows, row, places))
                .collect(),
            None => Vec::new(),
        };
        let known = match self.batch(session, &messages, rows.may_be_stored()).await? {
            true => {
                self.inserts_ended().await;
                find(session, &messages).await?
            }
            false => HashSet::new(),
        };
        let is_known: Vec<_> = messages
            .iter()
            .map(|message| known.contains(&message.sequence))
            .collect();
        Ok(move |row: usize| {
            is_known
                .get(row.wrapping_sub(numbers.start))
                .copied()
                .unwrap_or_default()
        })
    }

    /// Notes the sequences of a batch before its insert. Returns whether the table can have some of them.
    async fn batch(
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
}

impl<'a> Message<'a> {
    fn of(rows: &'a Rows, row: usize, places: [usize; 3]) -> Self {
        let [stream, sequence, time] = places.map(|position| {
            let Some(Field::Text(text)) = rows.row(row).nth(position) else {
                return "";
            };
            text
        });
        Self {
            stream,
            sequence: sequence.parse().unwrap_or_default(),
            time,
        }
    }
}

async fn highest_stored(session: &Session, stream: &str) -> Result<u64, Failure> {
    let [own, sequence, _] = columns(&session.layout);
    let sql = format!(
        "SELECT ifNull(max({sequence}), 0) FROM {} WHERE {own} = {}",
        session.table,
        literal(stream)
    );
    session.number(&sql).await
}

/// The sequences that the table has. A stream of the same name that was deleted had other times.
async fn find(session: &Session, messages: &[Message<'_>]) -> Result<HashSet<u64>, Failure> {
    let times = || messages.iter().map(|message| message.time);
    let (Some(message), Some(first), Some(last)) = (messages.first(), times().min(), times().max())
    else {
        return Ok(HashSet::new());
    };
    let [stream, sequence, time] = columns(&session.layout);
    let sequences: Vec<_> = messages
        .iter()
        .map(|message| message.sequence.to_string())
        .collect();
    let sql = format!(
        "SELECT {sequence} FROM {} WHERE {stream} = {} AND {time} BETWEEN {} AND {} AND {sequence} IN ({})",
        session.table,
        literal(message.stream),
        Clickhouse::time(first),
        Clickhouse::time(last),
        sequences.join(",")
    );
    let answer = session.ask(sql).await?;
    Ok(answer
        .lines()
        .filter_map(|line| line.parse().ok())
        .collect())
}

fn columns(layout: &Layout) -> [String; 3] {
    let names: Vec<_> = layout.names().collect();
    let places = layout.identity().unwrap_or_default();
    places.map(|place| list(names.get(place).copied()))
}
