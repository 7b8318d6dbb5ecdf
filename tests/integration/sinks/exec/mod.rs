//! The exec sink with the example plug-in of deploy/plugins, and with faults in it.

pub(super) mod command_sink;
mod commands;
mod conformance;
mod faults;
mod kills;

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

use jetsink_harness::{DEADLINE, Rig, Settings, eventually};
use rusqlite::Connection;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/plugins/dbapi.py");
const UNRELIABLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/integration/sinks/exec/unreliable.py"
);

/// The interpreter itself: a version manager's `python3` is a script that needs its variables.
static PYTHON: LazyLock<String> = LazyLock::new(|| {
    let output = Command::new("python3")
        .args(["-c", "import sys; print(sys.executable)"])
        .output();
    let path = String::from_utf8(output.unwrap().stdout).unwrap();
    path.trim().to_owned()
});

/// The folder of a plug-in, with a table that the plug-in did not make: it has another column,
/// and refuses payloads with a field `bad`.
pub(crate) struct Plugin(TempDir);

impl Plugin {
    pub(crate) fn new() -> Self {
        let plugin = Self(tempfile::tempdir().unwrap());
        let table = "PRAGMA journal_mode = WAL;
            CREATE TABLE messages (
                id INTEGER PRIMARY KEY, record TEXT, subject TEXT, stored_at TEXT,
                stream_sequence INTEGER, stream TEXT, UNIQUE (stream, stream_sequence, stored_at),
                CONSTRAINT not_bad CHECK (json_extract(record, '$.payload.bad') IS NULL))";
        plugin.database().execute_batch(table).unwrap();
        plugin
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn database(&self) -> Connection {
        let database = Connection::open(self.path("messages.db")).unwrap();
        database.busy_timeout(DEADLINE).unwrap();
        database
    }

    /// The command of the example as it is shipped.
    pub(crate) fn example(&self) -> Vec<String> {
        let database = self.path("messages.db").display().to_string();
        vec![PYTHON.clone(), EXAMPLE.into(), database]
    }

    /// The command of the example with faults.
    fn unreliable(&self, start_fault: Option<&str>) -> Vec<String> {
        let words = [&PYTHON, UNRELIABLE, self.0.path().to_str().unwrap()];
        let words = words.into_iter().chain(start_fault);
        words.map(str::to_owned).collect()
    }

    /// Replaces a file that the plug-in reads, in one step.
    fn set(&self, name: &str, content: &str) {
        fs::write(self.path("draft"), content).unwrap();
        fs::rename(self.path("draft"), self.path(name)).unwrap();
    }

    fn column<T: rusqlite::types::FromSql>(&self, name: &str) -> Vec<T> {
        let database = self.database();
        let query = format!("SELECT {name} FROM messages ORDER BY id");
        let mut query = database.prepare(&query).unwrap();
        let rows = query.query_map([], |row| row.get(0)).unwrap();
        rows.map(Result::unwrap).collect()
    }

    pub(crate) fn records(&self) -> Vec<String> {
        self.column("record")
    }

    /// The sequences in the order in which they were stored.
    fn stored(&self) -> Vec<u64> {
        let sequences = self.column::<i64>("stream_sequence").into_iter();
        sequences.map(i64::cast_unsigned).collect()
    }

    #[track_caller]
    fn assert_holds(&self, expected: impl IntoIterator<Item = u64>) {
        let mut stored = self.stored();
        stored.sort_unstable();
        assert_eq!(stored, expected.into_iter().collect::<Vec<_>>());
    }

    fn pids(&self, file: &str) -> Vec<i32> {
        let text = fs::read_to_string(self.path(file)).unwrap_or_default();
        let pids = text.split_whitespace();
        pids.map(|pid| pid.parse().unwrap()).collect()
    }

    /// Waits until the plug-in has hung, and returns its processes.
    async fn hanging(&self) -> Vec<i32> {
        eventually("the plug-in hangs", async || {
            let pids = self.pids("hung");
            (!pids.is_empty()).then_some(pids).ok_or_else(String::new)
        })
        .await
    }

    async fn kill(&self) {
        let pid = eventually("the plug-in runs", async || {
            let running = self.pids("pid").into_iter().find(|pid| runs(*pid));
            running.ok_or_else(String::new)
        })
        .await;
        kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
        all_end(&[pid]).await;
    }
}

fn runs(pid: i32) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

async fn all_end(pids: &[i32]) {
    eventually("the processes of the plug-in end", async || {
        let running = pids.iter().find(|pid| runs(**pid));
        running.map_or(Ok(()), |pid| Err(format!("{pid} runs")))
    })
    .await;
}

fn settings(rig: &Rig, command: Vec<String>) -> Settings {
    let mut settings = rig.settings_with_usual_limits();
    settings
        .unset("sink")
        .set("sink.type", "exec")
        .set("sink.exec.command", command)
        .set("sink.exec.start_timeout", "2m")
        .set("delivery.retry.initial", "10ms")
        .set("delivery.retry.max", "200ms");
    settings
}
