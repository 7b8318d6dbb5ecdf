//! Many statements in one round trip. The client cannot pipeline the binary protocol, so the values
//! reach a prepared statement through variables: `SET @a = …; EXECUTE … USING @a`.

use std::collections::BTreeSet;

use jetsink_disposition::{Fault, Refusal};
use jetsink_sinks_table::ColumnValue;
use jetsink_sinks_table::ledger::{Execution, Parameter, Statement};
use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, Error};

use crate::error::Verdict;
use crate::literal::{Spelling, write_quoted};

#[derive(Default)]
pub(super) struct Request {
    sql: Vec<u8>,
    responses: Vec<Expected>,
}

/// The placeholders that have had a number, each as its statement's number and its position.
///
/// MySQL keeps a placeholder's numeric type until the statement is prepared again, and would turn a
/// later `'007'` into 7. Entries stay, because a failed request may not have reached its `PREPARE`.
#[derive(Debug, Default)]
pub(super) struct NumericPlaceholders(BTreeSet<(usize, usize)>);

impl NumericPlaceholders {
    /// Notes the numbers of this execution, and returns whether it has a text where a number was.
    fn gets_text(&mut self, execution: &Execution<'_>) -> bool {
        let mut gets_text = false;
        for (position, (_, value)) in execution.arguments.iter().enumerate() {
            let placeholder = (execution.number, position);
            if matches!(value, ColumnValue::Number(_) | ColumnValue::Boolean(_)) {
                self.0.insert(placeholder);
            } else if !matches!(value, ColumnValue::Null) {
                gets_text |= self.0.contains(&placeholder);
            }
        }
        gets_text
    }
}

/// The response that one statement of the request gets.
#[derive(Clone, Copy, Default)]
struct Expected {
    /// The execution, or the prepared statement, to which it belongs.
    index: usize,
    /// A procedure can return any number of result sets before its own response.
    is_call: bool,
    /// The response is that of the execution itself, and has its number of rows.
    has_row_count: bool,
}

impl Request {
    pub(super) fn prepare(statements: &[Statement]) -> Self {
        let mut request = Self::default();
        for (index, statement) in statements.iter().enumerate() {
            request.write_prepare(index, statement, index);
        }
        request
    }

    /// One statement of jetsink, whose failure counts as that of the execution with this index.
    pub(super) fn before(index: usize, sql: &str) -> Self {
        let mut request = Self::default();
        request.write(sql);
        request.end_statement(Expected {
            index,
            ..Expected::default()
        });
        request
    }

    /// The request for the execution with this index, unless its values are refused.
    pub(super) fn execute(
        index: usize,
        execution: &Execution<'_>,
        numeric: &mut NumericPlaceholders,
        max_packet: usize,
    ) -> Result<Self, Fault> {
        let mut request = Self::default();
        if numeric.gets_text(execution) {
            request.write_prepare(execution.number, execution.statement, index);
        }
        let mut execute = format!("EXECUTE jetsink_{}", execution.number);
        for (number, (parameter, value)) in execution.arguments.iter().enumerate() {
            let variable = format!("@jetsink_{number}");
            request.write(if number == 0 { "SET " } else { "," });
            request.write(&variable);
            request.write("=");
            request
                .write_value(parameter, value)
                .map_err(Fault::Refused)?;
            execute.push_str(if number == 0 { " USING " } else { "," });
            execute.push_str(&variable);
        }
        if !execution.arguments.is_empty() {
            request.end_statement(Expected {
                index,
                ..Expected::default()
            });
        }
        request.write(&execute);
        request.end_statement(Expected {
            index,
            is_call: execution.statement.is_call,
            has_row_count: true,
        });
        if request.len() + 1 >= max_packet {
            return Err(Verdict::too_large(request.len(), max_packet).into_fault());
        }
        Ok(request)
    }

    pub(super) const fn len(&self) -> usize {
        self.sql.len()
    }

    pub(super) fn append(&mut self, other: Self) {
        self.sql.extend(other.sql);
        self.responses.extend(other.responses);
    }

    /// Appends the number of rows of each execution to `row_counts`. Returns the index of the first
    /// failure, and its error. The server runs no statement behind an error.
    pub(super) async fn send(
        self,
        client: &mut Conn,
        row_counts: &mut Vec<u64>,
    ) -> Result<(), (usize, Error)> {
        let Some(first) = self.responses.first() else {
            return Ok(());
        };
        let mut results = client
            .query_iter(self.sql)
            .await
            .map_err(|error| (first.index, error))?;
        for expected in &self.responses {
            let rows = loop {
                let is_result_set = !results.columns_ref().is_empty();
                let mut rows = if is_result_set {
                    0
                } else {
                    results.affected_rows()
                };
                while results
                    .next()
                    .await
                    .map_err(|error| (expected.index, error))?
                    .is_some()
                {
                    rows += 1;
                }
                if !(expected.is_call && is_result_set) {
                    break rows;
                }
            };
            if expected.has_row_count {
                row_counts.push(rows);
            }
        }
        Ok(())
    }

    /// A failure counts as that of `index`.
    fn write_prepare(&mut self, number: usize, statement: &Statement, index: usize) {
        self.write(&format!("PREPARE jetsink_{number} FROM "));
        write_quoted(statement.text.as_bytes(), &mut self.sql);
        self.end_statement(Expected {
            index,
            ..Expected::default()
        });
    }

    fn write_value(
        &mut self,
        parameter: &Parameter,
        value: &ColumnValue<'_>,
    ) -> Result<(), Refusal> {
        let Parameter {
            column,
            value_type,
            is_key,
        } = parameter;
        let spelling = if *is_key {
            Spelling::of_key(&column.type_name, value_type)
        } else {
            Spelling::new(&column.type_name, value_type)
        };
        // The server would compute with a quoted number as with a float.
        if let (Spelling::Plain, ColumnValue::Number(number)) = (&spelling, value)
            && number.parse().is_ok_and(f64::is_finite)
        {
            self.write(number);
            return Ok(());
        }
        let written = spelling.write(value, &mut self.sql).map(drop);
        written.map_err(|unfit| {
            Refusal::by_sink(format!(
                "column {} ({}): {unfit}",
                column.name, column.type_name
            ))
        })
    }

    fn write(&mut self, sql: &str) {
        self.sql.extend_from_slice(sql.as_bytes());
    }

    fn end_statement(&mut self, expected: Expected) {
        self.write(";");
        self.responses.push(expected);
    }
}
