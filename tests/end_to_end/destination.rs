//! The sinks that need no other program.

use jetsink_harness::{Endpoint, Rig, Settings, sequences};
use rusqlite::{Connection, OpenFlags};
use serde_json::Value;

pub(crate) enum Destination {
    Files,
    Sqlite,
    Http(Endpoint),
}

impl Destination {
    pub(crate) fn http() -> Self {
        Self::Http(Endpoint::start())
    }

    /// Lets a daemon write to this destination.
    pub(crate) fn choose(&self, rig: &Rig, settings: &mut Settings) {
        settings.unset("sink");
        let path = rig.sink().to_str().unwrap().to_owned();
        match self {
            Self::Files => settings
                .set("sink.type", "file")
                .set("sink.file.directory", path),
            Self::Sqlite => settings
                .set("sink.type", "sqlite")
                .set("sink.sqlite.path", path)
                .set("sink.sqlite.table", "orders"),
            Self::Http(endpoint) => settings
                .set("sink.type", "http")
                .set("sink.http.url", endpoint.url())
                .set("sink.http.record", "full"),
        };
    }

    /// The stream sequences of all stored messages, sorted, repeats included.
    pub(crate) fn sequences(&self, rig: &Rig) -> Vec<u64> {
        let mut stored = match self {
            Self::Files => sequences(&rig.sink()),
            // The table does not exist before the first start of a daemon.
            Self::Sqlite => rows(rig).unwrap_or_default(),
            Self::Http(endpoint) => {
                let requests = endpoint.accepted().into_iter();
                let records =
                    requests.map(|request| serde_json::from_slice::<Value>(&request.body).unwrap());
                records
                    .map(|record| record["stream_sequence"].as_u64().unwrap())
                    .collect()
            }
        };
        stored.sort_unstable();
        stored
    }
}

fn rows(rig: &Rig) -> rusqlite::Result<Vec<u64>> {
    let database = Connection::open_with_flags(rig.sink(), OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let mut query = database.prepare("SELECT stream_sequence FROM orders")?;
    let rows = query.query_map([], |row| row.get(0).map(i64::unsigned_abs))?;
    rows.collect()
}
