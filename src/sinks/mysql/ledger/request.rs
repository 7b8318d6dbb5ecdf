//! Many statements in one round trip. The client cannot pipeline the binary protocol, so the values
//! reach a prepared statement through variables: `SET @a = …; EXECUTE … USING @a`.

use mysql_async::prelude::Queryable as _;
use mysql_async::{Conn, Error};

use crate::disposition::{Fault, Refusal};
use crate::sinks::kit::table::Value;
use crate::sinks::kit::table::ledger::{Execution, Parameter, Statement};
use crate::sinks::mysql::error::Verdict;
use crate::sinks::mysql::literal::{Spelling, write_quoted};

#[derive(Default)]
pub(super) struct Request {
    sql: Vec<u8>,
    responses: Vec<Expected>,
}

/// The response that one statement of the request gets.
#[derive(Clone, Copy, Default)]
struct Expected {
    /// The execution, or the prepared statement, to which it belongs.
    index: usize,
    /// A procedure can return any number of result sets before its own response.
    is_call: bool,
    must_match: bool,
}

impl Request {
    pub(super) fn prepare(statements: &[Statement]) -> Self {
        let mut request = Self::default();
        for (index, statement) in statements.iter().enumerate() {
            request.write(&format!("PREPARE jetsink_{index} FROM "));
            write_quoted(statement.text.as_bytes(), &mut request.sql);
            request.end_statement(Expected {
                index,
                ..Expected::default()
            });
        }
        request
    }

    pub(super) fn savepoint(name: &str) -> Self {
        let mut request = Self::default();
        request.write(&format!("SAVEPOINT {name}"));
        request.end_statement(Expected::default());
        request
    }

    /// The request for the execution with this index, unless its values are refused.
    pub(super) fn execute(
        index: usize,
        execution: &Execution<'_>,
        max_packet: usize,
    ) -> Result<Self, Fault> {
        let mut request = Self::default();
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
            must_match: execution.statement.must_match,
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

    /// Returns the index of the first failure, and its error. A failure without an error is that of
    /// `must_match`. The server runs no statement behind an error.
    pub(super) async fn send(self, client: &mut Conn) -> Result<(), (usize, Option<Error>)> {
        let Some(first) = self.responses.first() else {
            return Ok(());
        };
        let mut results = client
            .query_iter(self.sql)
            .await
            .map_err(|error| (first.index, Some(error)))?;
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
                    .map_err(|error| (expected.index, Some(error)))?
                    .is_some()
                {
                    rows += 1;
                }
                if !(expected.is_call && is_result_set) {
                    break rows;
                }
            };
            if expected.must_match && rows == 0 {
                // The later statements are undone too, so their errors do not matter.
                drop(results.drop_result().await);
                return Err((expected.index, None));
            }
        }
        Ok(())
    }

    fn write_value(&mut self, parameter: &Parameter, value: &Value<'_>) -> Result<(), Refusal> {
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
        if let (Spelling::Plain, Value::Number(number)) = (&spelling, value)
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
