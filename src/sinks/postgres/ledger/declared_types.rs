//! Decides where the numeric `type` of a parameter replaces the type that PostgreSQL infers
//! (docs/reference/ledger.md#numeric-types).
//!
//! The server infers an integer for `:cents / 100`, and text for `:used > :quota`. For such an
//! *operand* the declared type must win. A parameter that is only stored or cast keeps its inferred
//! type, because the server would round a `numeric` into an integer column.

use tokio_postgres::Error;
use tokio_postgres::error::{DbError, SqlState};
use tokio_postgres::types::Type;

use super::parameter::type_name;
use super::{PostgresLedger, lasting_cause};
use crate::base::value::DataType;
use crate::diagnostics::{Code, Finding};
use crate::sinks::kit::table::ledger::Statement;

/// A type without operators. The server's reaction to a parameter of this type shows what the
/// statement does with the parameter.
const PROBE_TYPE: Type = Type::XML;

/// The types for the placeholders of one statement.
#[derive(Debug)]
pub(super) struct ChosenTypes {
    /// The types that the server infers. The choice holds until a migration changes them.
    inferred: Vec<Type>,
    /// The type of each placeholder, or `UNKNOWN` where the server infers it.
    overrides: Vec<Type>,
    /// The operands whose result can be rounded or truncated.
    pub(super) findings: Vec<Finding>,
}

/// A placeholder whose inferred type can change the result of its statement.
struct Operand<'a> {
    index: usize,
    name: &'a str,
    inferred: &'a Type,
    /// The types that can replace the inferred type, the best first.
    candidates: &'static [Type],
    /// The statement divides an integer here, although the parameter is not declared as one.
    is_divided: bool,
}

impl PostgresLedger {
    /// Prepares a statement with those of its declared types that apply.
    pub(super) async fn prepare_as_declared(
        &mut self,
        statement: &Statement,
    ) -> Result<tokio_postgres::Statement, Error> {
        let inferred = self.prepare_one(&statement.text, &[]).await?;
        if statement.declared_types.is_empty() {
            return Ok(inferred);
        }
        let earlier = self.chosen_types.remove(&statement.name);
        let chosen = match earlier.filter(|earlier| earlier.inferred == inferred.params()) {
            Some(earlier) => earlier,
            None => Box::pin(self.choose_types(statement, inferred.params())).await?,
        };
        let overrides = chosen.overrides.clone();
        self.chosen_types.insert(statement.name.clone(), chosen);
        if overrides.iter().all(|chosen| *chosen == Type::UNKNOWN) {
            return Ok(inferred);
        }
        self.prepare_one(&statement.text, &overrides).await
    }

    async fn choose_types(
        &self,
        statement: &Statement,
        inferred: &[Type],
    ) -> Result<ChosenTypes, Error> {
        let mut operands = Vec::new();
        for operand in possible_operands(statement, inferred) {
            let probe = with_type(inferred, operand.index, &PROBE_TYPE);
            let refusal = self.refusal(statement, &probe).await?;
            if refusal.is_some_and(|refusal| !is_of_store_or_cast(&refusal)) {
                operands.push(operand);
            }
        }
        let overrides = self.accepted_overrides(statement, &operands).await?;
        let findings = operands.iter().filter_map(|operand| {
            let is_overridden = overrides.get(operand.index) != Some(&Type::UNKNOWN);
            operand.finding(&statement.name, is_overridden)
        });
        Ok(ChosenTypes {
            inferred: inferred.to_vec(),
            findings: findings.collect(),
            overrides,
        })
    }

    /// Returns the overrides with which the server can prepare the statement.
    async fn accepted_overrides(
        &self,
        statement: &Statement,
        operands: &[Operand<'_>],
    ) -> Result<Vec<Type>, Error> {
        let mut accepted = vec![Type::UNKNOWN; statement.declared_types.len()];
        // Some overrides work only together, as on both sides of a comparison.
        let mut all = accepted.clone();
        for operand in operands {
            if let Some(best) = operand.candidates.first() {
                all = with_type(&all, operand.index, best);
            }
        }
        if all == accepted || self.refusal(statement, &all).await?.is_none() {
            return Ok(all);
        }
        for operand in operands {
            for candidate in operand.candidates {
                let types = with_type(&accepted, operand.index, candidate);
                if self.refusal(statement, &types).await?.is_none() {
                    accepted = types;
                    break;
                }
            }
        }
        Ok(accepted)
    }

    /// Returns the server's error if it cannot prepare the statement with these types. Fails if the
    /// cause can be temporary, such as a lock.
    async fn refusal(
        &self,
        statement: &Statement,
        types: &[Type],
    ) -> Result<Option<DbError>, Error> {
        let Err(error) = self.prepare_one(&statement.text, types).await else {
            return Ok(None);
        };
        if lasting_cause(&error).is_none() {
            return Err(error);
        }
        self.client
            .batch_execute("ROLLBACK TO jetsink_begin")
            .await?;
        Ok(error.as_db_error().cloned())
    }
}

impl Operand<'_> {
    /// Names the casts that settle a result which the types leave open.
    fn finding(&self, statement: &str, is_overridden: bool) -> Option<Finding> {
        let name = self.name;
        let integer = type_name(self.inferred);
        let text = if is_overridden && is_integer(self.inferred) {
            format!(
                "{statement} combines :{name}, which can have a fraction, with an integer, and PostgreSQL rounds a \
                 result that goes into an integer column; write :{name}::{integer} to refuse fractions, or \
                 :{name}::numeric to compute with them"
            )
        } else if !is_overridden && self.is_divided {
            format!(
                "{statement} divides with :{name} as an integer, so PostgreSQL drops the fraction of the quotient; \
                 write :{name}::numeric to keep the fraction, or :{name}::{integer} to drop it"
            )
        } else {
            return None;
        };
        Some(Finding::info(Code::ParameterType, text))
    }
}

/// Returns the placeholders whose inferred types matter if they are operands.
fn possible_operands<'a>(statement: &'a Statement, inferred: &'a [Type]) -> Vec<Operand<'a>> {
    let placeholders = statement
        .parameter_names
        .iter()
        .zip(&statement.declared_types)
        .zip(inferred);
    placeholders
        .enumerate()
        .map(|(index, ((name, declared), inferred))| Operand {
            index,
            name,
            inferred,
            candidates: candidates(declared.as_ref(), inferred),
            is_divided: statement.in_divisions.contains(&index)
                && is_integer(inferred)
                && *declared != Some(DataType::Integer),
        })
        .filter(|operand| operand.is_divided || !operand.candidates.is_empty())
        .collect()
}

/// Returns the types that can replace an inferred type, the best first.
fn candidates(declared: Option<&DataType>, inferred: &Type) -> &'static [Type] {
    static NUMERIC: [Type; 1] = [Type::NUMERIC];
    static BIGINT: [Type; 1] = [Type::INT8];
    // Some functions lack a form for floats, such as `round` with a number of digits.
    static FLOAT_OR_NUMERIC: [Type; 2] = [Type::FLOAT8, Type::NUMERIC];

    let is_text = matches!(&*type_name(inferred), "text" | "character varying");
    match declared {
        Some(DataType::Decimal(_)) if is_integer(inferred) => &NUMERIC,
        Some(DataType::Float) if is_integer(inferred) => &FLOAT_OR_NUMERIC,
        // If the value becomes text again, a float would lose its digits to an exponent.
        Some(DataType::Decimal(_) | DataType::Float) if is_text => &NUMERIC,
        Some(DataType::Integer) if is_text => &BIGINT,
        Some(_) | None => &[],
    }
}

fn is_integer(data_type: &Type) -> bool {
    matches!(&*type_name(data_type), "smallint" | "integer" | "bigint")
}

/// Whether an assignment to a column, or a cast, has refused the [`PROBE_TYPE`]. `coalesce` gives
/// the same code as an assignment, so the routine decides, whose name is the same in every language.
fn is_of_store_or_cast(refusal: &DbError) -> bool {
    refusal.routine() == Some("transformAssignedExpr") || *refusal.code() == SqlState::CANNOT_COERCE
}

/// Returns a copy of `types` with another type at this index.
fn with_type(types: &[Type], index: usize, replacement: &Type) -> Vec<Type> {
    let mut types = types.to_vec();
    if let Some(replaced) = types.get_mut(index) {
        *replaced = replacement.clone();
    }
    types
}
