//! The parameters of prepared statements.

use std::error::Error;
use std::fmt;

use bytes::BytesMut;
use jetsink_sinks_table::ColumnValue;
use tokio_postgres::types::{Format, IsNull, Kind, ToSql, Type, to_sql_checked};

use crate::copy_text::input_text;

/// A value that is bound as text, so that the server reads it as `COPY` would.
pub(super) struct TextParameter<'a>(pub(super) &'a ColumnValue<'a>);

impl ToSql for TextParameter<'_> {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        if *self.0 == ColumnValue::Null {
            return Ok(IsNull::Yes);
        }
        out.extend_from_slice(&input_text(self.0));
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }

    to_sql_checked!();
}

/// Shows no value, since the client library can log its parameters.
impl fmt::Debug for TextParameter<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("TextParameter")
    }
}

/// The name of a type without its domains, as `format_type` gives it.
pub(super) fn type_name(data_type: &Type) -> String {
    let name = match (data_type.kind(), data_type.name()) {
        (Kind::Domain(base), _) => return type_name(base),
        (Kind::Array(element), _) => return type_name(element) + "[]",
        (_, "int2") => "smallint",
        (_, "int4") => "integer",
        (_, "int8") => "bigint",
        (_, "float4") => "real",
        (_, "float8") => "double precision",
        (_, "bool") => "boolean",
        (_, "varchar") => "character varying",
        (_, "timestamptz") => "timestamp with time zone",
        (_, "timetz") => "time with time zone",
        (_, name) => name,
    };
    name.to_owned()
}
