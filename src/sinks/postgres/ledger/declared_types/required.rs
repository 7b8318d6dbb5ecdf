//! Finds the declared types without which PostgreSQL cannot prepare a statement, as for
//! `:quantity * :price`. They take the place of the casts that the user would have to write.

use jetsink_base::value::DataType;
use jetsink_sinks_table::ledger::Statement;
use tokio_postgres::Error;
use tokio_postgres::error::{DbError, ErrorPosition, SqlState};
use tokio_postgres::types::Type;

use super::syntax::placeholder_positions;
use super::{
    PROBE_TYPE, ParameterTypes, PostgresLedger, is_of_integer_target, is_of_store_or_cast,
    with_type,
};

/// The errors that a parameter without a type can cause.
const LACK_OF_TYPES: [SqlState; 4] = [
    SqlState::AMBIGUOUS_FUNCTION,
    SqlState::DATATYPE_MISMATCH,
    SqlState::INDETERMINATE_DATATYPE,
    SqlState::UNDEFINED_FUNCTION,
];

pub(super) fn may_lack_types(error: &Error) -> bool {
    error
        .code()
        .is_some_and(|code| LACK_OF_TYPES.contains(code))
}

impl PostgresLedger {
    /// Returns `None` if the declared types do not help.
    pub(super) async fn required_types(
        &self,
        statement: &Statement,
    ) -> Result<Option<ParameterTypes>, Error> {
        let Some(accepted) = self.accepted_declared_types(statement).await? else {
            return Ok(None);
        };
        let mut required = ParameterTypes {
            overrides: accepted,
            ..ParameterTypes::default()
        };
        for (index, declared) in statement.declared_types.iter().enumerate() {
            let Some(declared) = declared else {
                continue;
            };
            let probe = with_type(&required.overrides, index, &PROBE_TYPE);
            let refusal = self.refusal(statement, &probe).await?;
            let is_operand = refusal
                .as_ref()
                .is_some_and(|refusal| !is_of_store_or_cast(refusal));
            let is_number = matches!(
                declared,
                DataType::Integer | DataType::Decimal(_) | DataType::Float
            );
            // Only a number gets its type back later, and two times must not be compared as text.
            if is_operand && !is_number {
                continue;
            }
            let without = with_type(&required.overrides, index, &Type::UNKNOWN);
            if self.refusal(statement, &without).await?.is_none() {
                required.overrides = without;
            } else if is_number && refusal.as_ref().is_some_and(is_of_integer_target) {
                required.conversions.insert(index, Type::INT8);
            }
        }
        Ok(Some(required))
    }

    /// Begins with all declared types, and drops the one nearest to the server's error until the
    /// server accepts the statement. For example, a `text` does not go into a column of an enum.
    async fn accepted_declared_types(
        &self,
        statement: &Statement,
    ) -> Result<Option<Vec<Type>>, Error> {
        let declared = statement.declared_types.iter();
        let mut types: Vec<_> = declared
            .map(|declared| declared.as_ref().map_or(Type::UNKNOWN, server_type))
            .collect();
        while let Some(refusal) = self.refusal(statement, &types).await? {
            let Some(index) = nearest_typed(&statement.text, &types, &refusal) else {
                return Ok(None);
            };
            types = with_type(&types, index, &Type::UNKNOWN);
        }
        Ok(Some(types))
    }
}

/// Returns the index of the placeholder with a type that is nearest to the position of the error.
fn nearest_typed(sql: &str, types: &[Type], refusal: &DbError) -> Option<usize> {
    let ErrorPosition::Original(error_position) = refusal.position()? else {
        return None;
    };
    let error_position = usize::try_from(*error_position).ok()?;
    placeholder_positions(sql)
        .filter(|(index, _)| types.get(*index).is_some_and(|kind| *kind != Type::UNKNOWN))
        .min_by_key(|(_, position)| position.abs_diff(error_position))
        .map(|(index, _)| index)
}

fn server_type(declared: &DataType) -> Type {
    let (scalar, array) = scalar_and_array(declared);
    if matches!(declared, DataType::Array(_)) {
        array
    } else {
        scalar
    }
}

fn scalar_and_array(declared: &DataType) -> (Type, Type) {
    match declared {
        DataType::Text => (Type::TEXT, Type::TEXT_ARRAY),
        DataType::Integer => (Type::INT8, Type::INT8_ARRAY),
        // A `numeric` keeps all digits, and fits wherever a float does.
        DataType::Decimal(_) | DataType::Float => (Type::NUMERIC, Type::NUMERIC_ARRAY),
        DataType::Boolean => (Type::BOOL, Type::BOOL_ARRAY),
        DataType::Timestamp => (Type::TIMESTAMPTZ, Type::TIMESTAMPTZ_ARRAY),
        DataType::Date => (Type::DATE, Type::DATE_ARRAY),
        DataType::Uuid => (Type::UUID, Type::UUID_ARRAY),
        DataType::Json => (Type::JSONB, Type::JSONB_ARRAY),
        DataType::Bytes => (Type::BYTEA, Type::BYTEA_ARRAY),
        DataType::Array(element) => scalar_and_array(element),
    }
}
