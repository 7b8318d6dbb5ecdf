//! Runs the query of `jetsink audit`, and parses the response while it arrives.

use super::ClickhouseSettings;
use super::dialect::DIALECT;
use super::error::code_in_body;
use super::schema::Schema;
use super::session::Server;
use crate::delivery::BoxFuture;
use crate::sinks::ReadBackError;
use crate::sinks::kit::table::{
    IntegerRow, ReadOnlyDatabase, TableLayout, TableSchema, TableSettings, TextRules, next_in_time,
};
use crate::sinks::kit::web;

/// `final` hides the rows that a `ReplacingMergeTree` has not merged away yet. Without the overflow
/// modes, a limit in the user's profile could end the result early and without an error.
const SETTINGS: &str = "SETTINGS final = 1, read_overflow_mode = 'throw', \
    result_overflow_mode = 'throw', timeout_overflow_mode = 'throw'";
/// No row of four integers is longer.
const MAX_ROW_BYTES: usize = 100;

impl ReadOnlyDatabase for ClickhouseSettings {
    fn describe<'a>(
        &'a self,
        settings: &'a TableSettings,
    ) -> BoxFuture<'a, Result<(Option<TableSchema>, TextRules), ReadBackError>> {
        Box::pin(async move {
            let server = Server::new(self, self.client()?)?;
            let schema = Schema::read(&server, &settings.table, &TableLayout::new(settings)).await;
            let schema = schema.map_err(|error| self.cannot_use(error.detail()))?;
            Ok((schema.table, DIALECT.text))
        })
    }

    fn select<'a>(
        &'a self,
        table: &'a str,
        sql: String,
        visit: &'a mut (dyn FnMut(IntegerRow) + Send),
    ) -> BoxFuture<'a, Result<(), ReadBackError>> {
        Box::pin(async move {
            let failure = |detail: &str| ReadBackError::from(self.cannot_use(detail));
            let server = Server::new(self, self.client()?)?;
            let response = next_in_time(table, server.stream(format!("{sql} {SETTINGS}"))).await?;
            let mut response = response.map_err(|error| failure(error.detail()))?;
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
        })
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
