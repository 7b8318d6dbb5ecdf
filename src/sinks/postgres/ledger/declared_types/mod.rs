//! Decides where the numeric `type` of a parameter replaces the type that PostgreSQL infers
//! (docs/reference/ledger.md#numeric-types).
//!
//! The server infers an integer for `:cents / 100`, and text for `:used > :quota`. For such an
//! *operand* the declared type must win. A parameter that is only stored or cast keeps its inferred
//! type, because the server would round a `numeric` into an integer column.
//!
//! The server also infers text for a parameter that passes through `CASE`, `WITH` or `ARRAY`, and a
//! JSON function then makes a string of it. The server does not tell where such a parameter ends up.
//! So it is sent as a number, but with the digits that a text column would get.

mod required;
mod syntax;

use std::collections::BTreeMap;

use jetsink_base::value::DataType;
use jetsink_diagnostics::{Code, Finding};
use jetsink_sinks_sql_text::Grammar;
use jetsink_sinks_table::ledger::Statement;
use tokio_postgres::Error;
use tokio_postgres::error::{DbError, SqlState};
use tokio_postgres::types::Type;

use self::required::may_lack_types;
use self::syntax::{calls_json_function, is_in_exact_function, replace_placeholder};
use super::parameter::type_name;
use super::{PostgresLedger, lasting_cause};

/// A type without operators. The server's reaction to a parameter of this type shows what the
/// statement does with the parameter.
const PROBE_TYPE: Type = Type::XML;
/// A type that takes no number as its text, unlike the [`PROBE_TYPE`].
const LITERAL_PROBE_TYPE: Type = Type::POINT;
const INTEGER_TYPES: [&str; 3] = ["smallint", "integer", "bigint"];

/// The choice for one statement.
#[derive(Debug)]
pub(super) struct ChosenTypes {
    /// The types without which the server cannot prepare the statement. Usually there are none.
    required: ParameterTypes,
    /// The types that the server then infers. The choice holds until a migration changes them.
    inferred: Vec<Type>,
    types: ParameterTypes,
    /// The operands whose result can be rounded or truncated.
    pub(super) findings: Vec<Finding>,
}

/// The types for the placeholders of one statement.
#[derive(Clone, Debug, Default)]
struct ParameterTypes {
    /// The type of each placeholder. The server infers those that are `UNKNOWN` or missing.
    overrides: Vec<Type>,
    /// The placeholders whose values jetsink converts to another type than the server's, by index.
    conversions: BTreeMap<usize, Type>,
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
    /// Prepares a statement with those of its declared types that apply. Also returns the name of
    /// the type to which the value of each placeholder must be converted.
    pub(super) async fn prepare_as_declared(
        &mut self,
        statement: &Statement,
    ) -> Result<(tokio_postgres::Statement, Vec<String>), Error> {
        if statement.declared_types.iter().all(Option::is_none) && statement.in_divisions.is_empty()
        {
            let prepared = self.prepare_one(&statement.text, &[]).await?;
            let names = ParameterTypes::default().conversion_names(&prepared);
            return Ok((prepared, names));
        }
        let mut earlier = self.chosen_types.remove(&statement.name);
        let mut required = match &earlier {
            Some(earlier) => earlier.required.clone(),
            None => ParameterTypes {
                overrides: vec![Type::UNKNOWN; statement.declared_types.len()],
                ..ParameterTypes::default()
            },
        };
        let mut prepared = match self.prepare_one(&statement.text, &required.overrides).await {
            Err(error) if may_lack_types(&error) => {
                self.undo_refusal().await?;
                earlier = None;
                required = Box::pin(self.required_types(statement))
                    .await?
                    .ok_or(error)?;
                self.prepare_one(&statement.text, &required.overrides)
                    .await?
            }
            prepared => prepared?,
        };
        let chosen = match earlier.filter(|earlier| earlier.inferred == prepared.params()) {
            Some(earlier) => earlier,
            None => Box::pin(self.choose_types(statement, required, prepared.params())).await?,
        };
        let types = chosen.types.clone();
        let has_further_types = types.overrides != chosen.required.overrides;
        self.chosen_types.insert(statement.name.clone(), chosen);
        if has_further_types {
            prepared = self.prepare_one(&statement.text, &types.overrides).await?;
        }
        let names = types.conversion_names(&prepared);
        Ok((prepared, names))
    }

    async fn choose_types(
        &self,
        statement: &Statement,
        required: ParameterTypes,
        inferred: &[Type],
    ) -> Result<ChosenTypes, Error> {
        let mut types = required.clone();
        let mut operands = Vec::new();
        let mut passed_on = Vec::new();
        for operand in possible_operands(statement, inferred) {
            let probe = with_type(inferred, operand.index, &PROBE_TYPE);
            let refusal = self.refusal(statement, &probe).await?;
            if refusal
                .as_ref()
                .is_some_and(|refusal| !is_of_store_or_cast(refusal))
            {
                operands.push(operand);
            } else if self
                .may_become_json_string(statement, &operand, inferred)
                .await?
            {
                let conversion = if refusal.as_ref().is_some_and(is_of_integer_target) {
                    Type::INT8
                } else {
                    Type::TEXT
                };
                types.conversions.insert(operand.index, conversion);
                passed_on.push(operand);
            }
        }
        // The operands come first, since their types matter in any case.
        for group in [&operands, &passed_on] {
            types.overrides = self
                .accepted_overrides(statement, types.overrides, group)
                .await?;
        }
        // A value that is only stored is checked against its column.
        let stores = Grammar::Postgres.stores(&statement.text);
        let is_stored = |index| stores.iter().any(|store| store.placeholder == index);
        operands.retain(|operand| !is_stored(operand.index));
        let findings = operands.iter().filter_map(|operand| {
            let is_overridden = types.overrides.get(operand.index) != Some(&Type::UNKNOWN);
            operand.finding(&statement.name, is_overridden)
        });
        Ok(ChosenTypes {
            required,
            inferred: inferred.to_vec(),
            findings: findings.collect(),
            types,
        })
    }

    /// Whether a number that the statement does not compute with must be sent as a number.
    async fn may_become_json_string(
        &self,
        statement: &Statement,
        number: &Operand<'_>,
        inferred: &[Type],
    ) -> Result<bool, Error> {
        // An integer has one spelling, whereas the server writes out the exponent of other numbers.
        let is_worthwhile =
            number.candidates == [Type::INT8] || calls_json_function(&statement.text);
        if *number.inferred != Type::TEXT || !is_worthwhile {
            return Ok(false);
        }
        // Only a value that goes straight into a column can be replaced by DEFAULT.
        let mut with_default = statement.clone();
        with_default.text = replace_placeholder(&statement.text, number.index, "DEFAULT");
        if self.refusal(&with_default, inferred).await?.is_none() {
            return Ok(false);
        }
        // Beside a number, the string in `coalesce(:zip, '00000')` would lose its zeros.
        let probe = with_type(inferred, number.index, &LITERAL_PROBE_TYPE);
        let refusal = self.refusal(statement, &probe).await?;
        Ok(refusal.as_ref().is_none_or(is_of_store_or_cast))
    }

    /// Adds those overrides to the `accepted` ones with which the server can prepare the statement.
    async fn accepted_overrides(
        &self,
        statement: &Statement,
        mut accepted: Vec<Type>,
        operands: &[Operand<'_>],
    ) -> Result<Vec<Type>, Error> {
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
        self.undo_refusal().await?;
        Ok(error.as_db_error().cloned())
    }

    /// Makes the transaction usable again.
    async fn undo_refusal(&self) -> Result<(), Error> {
        self.client.batch_execute("ROLLBACK TO jetsink_begin").await
    }
}

impl ParameterTypes {
    /// Names the type to which the value of each placeholder is converted.
    fn conversion_names(&self, prepared: &tokio_postgres::Statement) -> Vec<String> {
        let types = prepared.params().iter().enumerate();
        types
            .map(|(index, of_server)| type_name(self.conversions.get(&index).unwrap_or(of_server)))
            .collect()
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
            candidates: candidates(
                declared.as_ref(),
                inferred,
                is_in_exact_function(&statement.text, index),
            ),
            is_divided: statement.in_divisions.contains(&index)
                && is_integer(inferred)
                && *declared != Some(DataType::Integer),
        })
        .filter(|operand| operand.is_divided || !operand.candidates.is_empty())
        .collect()
}

/// Returns the types that can replace an inferred type, the best first.
fn candidates(declared: Option<&DataType>, inferred: &Type, is_exact: bool) -> &'static [Type] {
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
        // As a `bigint`, the result of the function would lose its fraction in a division.
        Some(DataType::Decimal(_) | DataType::Integer) if is_exact && *inferred == Type::FLOAT8 => {
            &NUMERIC
        }
        Some(_) | None => &[],
    }
}

fn is_integer(data_type: &Type) -> bool {
    INTEGER_TYPES.contains(&&*type_name(data_type))
}

/// Whether an assignment to a column, or a cast, has refused the [`PROBE_TYPE`]. `coalesce` gives
/// the same code as an assignment, so the routine decides, whose name is the same in every language.
fn is_of_store_or_cast(refusal: &DbError) -> bool {
    refusal.routine() == Some("transformAssignedExpr") || *refusal.code() == SqlState::CANNOT_COERCE
}

/// Whether an integer column, or a cast to an integer, has refused the [`PROBE_TYPE`]. The server
/// would round a fraction there. Only its text names the type, but alike in every language.
fn is_of_integer_target(refusal: &DbError) -> bool {
    let is_separator = |sign: char| !sign.is_alphanumeric() && sign != '_';
    let mut words = refusal.message().split(is_separator);
    is_of_store_or_cast(refusal) && words.any(|word| INTEGER_TYPES.contains(&word))
}

/// Returns a copy of `types` with another type at this index.
fn with_type(types: &[Type], index: usize, replacement: &Type) -> Vec<Type> {
    let mut types = types.to_vec();
    if let Some(replaced) = types.get_mut(index) {
        *replaced = replacement.clone();
    }
    types
}
