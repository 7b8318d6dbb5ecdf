//! Looks at a destination without the help of jetsink.

use jetsink_harness::audit::files_below;
use jetsink_harness::servers::{Bucket, Clickhouse, Mysql, Postgres};
use jetsink_harness::shell::Shell;
use jetsink_harness::{Endpoint, sequences};

use super::{received, stored};

#[derive(Clone, Copy)]
pub(crate) enum Witness<'a> {
    /// Only the durable and an audit tell what the destination has got.
    None,
    Segments,
    Files,
    Sqlite,
    /// A command that appends each message to `NAME.txt`.
    Command,
    /// The subject `copies.NAME`.
    Stream,
    Endpoint(&'a Endpoint),
    Postgres(&'a Postgres),
    Mysql(&'a Mysql),
    Clickhouse(&'a Clickhouse),
    Bucket(&'a Bucket),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contents {
    Missing,
    Messages(usize),
    Uncounted,
}

impl Witness<'_> {
    /// What the table, directory or path with this name has.
    pub(crate) async fn contents(self, shell: &Shell, name: &str) -> Contents {
        let existing = |suffix: &str| {
            let path = shell.path(&format!("{name}{suffix}"));
            path.exists().then_some(path)
        };
        let tables = format!("SELECT 1 FROM information_schema.tables WHERE table_name = '{name}'");
        let rows = format!("SELECT stream_sequence FROM {name}");
        let count = match self {
            Self::None => return Contents::Uncounted,
            Self::Bucket(bucket) if bucket.files().await.join(name).exists() => {
                return Contents::Uncounted;
            }
            Self::Segments => existing("").map(|path| sequences(&path).len()),
            Self::Files => existing("").map(|path| files_below(&path).len()),
            Self::Sqlite => existing(".db").map(|_| stored(shell, &format!("{name}.db")).len()),
            Self::Command => existing(".txt").map(|path| {
                let text = std::fs::read_to_string(path).unwrap();
                text.matches("email").count()
            }),
            Self::Stream => {
                let mut copies = shell.client.messages("COPIES").await;
                copies.retain(|copy| copy.subject == format!("copies.{name}"));
                Some(copies.len()).filter(|count| *count > 0)
            }
            Self::Endpoint(endpoint) => {
                Some(received(endpoint, &format!("/{name}/")).len()).filter(|count| *count > 0)
            }
            Self::Postgres(server) if !server.sql(&tables).await.is_empty() => {
                Some(server.sql(&rows).await.len())
            }
            Self::Mysql(server) if !server.sql(&tables).await.is_empty() => {
                Some(server.sql(&rows).await.len())
            }
            Self::Clickhouse(server) if !server.sql(&tables).await.is_empty() => {
                Some(server.sql(&format!("{rows} FINAL")).await.len())
            }
            Self::Bucket(_) | Self::Postgres(_) | Self::Mysql(_) | Self::Clickhouse(_) => None,
        };
        count.map_or(Contents::Missing, Contents::Messages)
    }
}
