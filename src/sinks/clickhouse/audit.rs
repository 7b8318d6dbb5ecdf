//! Runs the query of `jetsink audit`, and parses the response while it arrives.

use async_trait::async_trait;
use jetsink_disposition::Fault;
use jetsink_sinks_contract::ReadBackError;
use jetsink_sinks_table::ledger::ConnectionPurpose;
use jetsink_sinks_table::{
    AuditConnection, IntegerRow, RowVisitor, TableLayout, TableSchema, TableSettings, Update,
    next_in_time,
};
use jetsink_sinks_web::transport as web;

use super::ClickhouseSettings;
use super::error::code_in_body;
use super::schema::Schema;
use super::session::Server;

/// `final` hides the rows that a `ReplacingMergeTree` has not merged away yet. Without the overflow
/// modes, a limit in the user's profile could end the result early and without an error.
const SETTINGS: &str = "SETTINGS final = 1, read_overflow_mode = 'throw', \
    result_overflow_mode = 'throw', timeout_overflow_mode = 'throw'";
/// No row of four integers is longer.
const MAX_ROW_BYTES: usize = 100;

const NO_UPDATES: &str =
    "ClickHouse cannot update single rows; empty the table, and use jetsink run --load-again";

pub(super) struct ClickhouseAudit {
    settings: ClickhouseSettings,
    server: Server,
}

impl ClickhouseAudit {
    pub(super) fn new(
        settings: &ClickhouseSettings,
        purpose: ConnectionPurpose,
    ) -> Result<Self, ReadBackError> {
        if purpose == ConnectionPurpose::Write {
            return Err(ReadBackError::Refused(NO_UPDATES.into()));
        }
        Ok(Self {
            settings: settings.clone(),
            server: Server::new(settings, settings.client()?)?,
        })
    }
}

impl ClickhouseSettings {
    /// See [`Schema::repair_risks`]. `None` if the table cannot be read, which fails the repair too.
    pub(super) async fn read_repair_risks(&self) -> Option<Vec<String>> {
        let server = Server::new(self, self.client().ok()?).ok()?;
        let (name, layout) = (&self.table.table, TableLayout::new(&self.table));
        let schema = next_in_time(name, Schema::read(&server, name, &layout)).await;
        Some(schema.ok()?.ok()?.repair_risks(&layout))
    }
}

#[async_trait]
impl AuditConnection for ClickhouseAudit {
    async fn describe(
        &mut self,
        settings: &TableSettings,
    ) -> Result<Option<TableSchema>, ReadBackError> {
        let schema = Schema::read(&self.server, &settings.table, &TableLayout::new(settings)).await;
        let schema = schema.map_err(|error| self.settings.cannot_use(error.detail()))?;
        Ok(schema.table)
    }

    async fn select(
        &mut self,
        table: &str,
        sql: String,
        visit: RowVisitor<'_>,
    ) -> Result<(), ReadBackError> {
        let failure = |detail: &str| ReadBackError::from(self.settings.cannot_use(detail));
        let response = next_in_time(table, self.server.stream(format!("{sql} {SETTINGS}"))).await?;
        let mut response = response.map_err(|error| failure(&error.detail()))?;
        let mut unparsed = Vec::new();
        while let Some(chunk) = next_in_time(table, response.chunk())
            .await?
            .map_err(|error| failure(web::no_response(error).detail()))?
        {
            unparsed.extend_from_slice(&chunk);
            let parsed = parse_rows(&unparsed, visit);
            unparsed.drain(..parsed);
            if unparsed.len() > MAX_ROW_BYTES {
                break;
            }
        }
        if unparsed.is_empty() {
            return Ok(());
        }
        // The server can fail after it has sent its status and some rows.
        let code = code_in_body(&String::from_utf8_lossy(&unparsed));
        let code = code.map(|code| format!(" (code {code})"));
        Err(failure(&format!(
            "the query of table {table} ended with an error{}",
            code.unwrap_or_default()
        )))
    }

    async fn update(&mut self, _updates: &[Update]) -> Result<u64, Fault> {
        Err(Fault::sink_down(NO_UPDATES))
    }
}

/// Visits the complete rows at the beginning of the text. Returns how many bytes they have.
fn parse_rows(text: &[u8], visit: &mut dyn FnMut(IntegerRow)) -> usize {
    let mut parsed = 0;
    for line in text.split_inclusive(|byte| *byte == b'\n') {
        let Some(row) = parse_row(line) else { break };
        visit(row);
        parsed += line.len();
    }
    parsed
}

fn parse_row(line: &[u8]) -> Option<IntegerRow> {
    let line = std::str::from_utf8(line).ok()?.strip_suffix('\n')?;
    let mut values = line.split('\t');
    let mut next = || match values.next()? {
        "\\N" => Some(None),
        number => number.parse().ok().map(Some),
    };
    Some([next()?, next()?, next()?, next()?])
}
