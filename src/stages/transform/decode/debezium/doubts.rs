//! Finds the values of an event that PostgreSQL's log may not have had, so that Debezium has made
//! them up (docs/reference/replica.md#long-values).

use jetsink_base::json::Members;
use jetsink_message::record::Doubt;

use super::members;
use super::schema::ConnectSchema;

/// What Debezium sends for an absent value of a column without a default. `AA==` is a decimal.
const ZEROS: [&str; 8] = [
    "null",
    "0",
    "0.0",
    "false",
    "\"\"",
    "\"{}\"",
    "\"AA==\"",
    "\"00000000-0000-0000-0000-000000000000\"",
];
/// The same for times, whose ends depend on their precision.
const ZERO_TIMES: [&str; 3] = ["\"1970-01-01", "\"00:00:00", "\"P0Y0M0DT0H0M0"];

/// For an update without `before`. Without a schema, each null can be that of an array.
pub(super) fn of_update(
    row: &str,
    schema: Option<&ConnectSchema>,
    source: Option<&str>,
) -> Option<Doubt> {
    let nulls = fields_where(row, schema, |json, field| {
        json == "null" && field.is_none_or(ConnectSchema::is_array)
    });
    (!nulls.is_empty() && may_be_postgres(source)).then_some(Doubt::Nulls(nulls))
}

pub(super) fn of_delete(
    row: &str,
    schema: Option<&ConnectSchema>,
    source: Option<&str>,
) -> Option<Doubt> {
    let is_real = |json: &str, field: Option<&ConnectSchema>| {
        !ZEROS.contains(&json)
            && !ZERO_TIMES.iter().any(|zero| json.starts_with(zero))
            && !field.is_some_and(|field| field.is_default(json))
    };
    may_be_postgres(source).then(|| Doubt::Identity(fields_where(row, schema, is_real)))
}

fn may_be_postgres(source: Option<&str>) -> bool {
    let [connector] = members(source.unwrap_or("{}"), ["connector"]);
    connector.is_none_or(|name| name == "\"postgresql\"")
}

/// Returns the names of the fields whose JSON and schema pass the test.
fn fields_where(
    row: &str,
    schema: Option<&ConnectSchema>,
    test: impl Fn(&str, Option<&ConnectSchema>) -> bool,
) -> Vec<String> {
    let fields = Members::of(row).enumerate();
    let passing = fields.filter_map(|(position, member)| {
        let name = member.name()?;
        let field = schema.and_then(|row| row.field(position, &name));
        test(member.value, field).then(|| name.into_owned())
    });
    passing.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: &str = r#"{"id":0,"login":"ada","state":"new","seen":"1970-01-01T00:00:00Z","note":null,"weights":null}"#;

    fn schema() -> ConnectSchema {
        let fields = r#"{"fields":[{"field":"id"},{"field":"login"},{"field":"state","default":"new"},
            {"field":"seen"},{"field":"note"},{"field":"weights","items":{"type":"double"}}]}"#;
        serde_json::from_str(fields).unwrap()
    }

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn only_the_null_of_an_array_is_in_doubt() {
        let nulls = |fields| Some(Doubt::Nulls(names(fields)));
        assert_eq!(of_update(ROW, Some(&schema()), None), nulls(&["weights"]));
        assert_eq!(of_update(ROW, None, None), nulls(&["note", "weights"]));
        assert_eq!(of_update(r#"{"id":1}"#, None, None), None);
    }

    #[test]
    fn zeros_and_defaults_do_not_identify_a_deleted_row() {
        assert_eq!(
            of_delete(ROW, Some(&schema()), None),
            Some(Doubt::Identity(names(&["login"])))
        );
    }

    #[test]
    fn the_events_of_mysql_are_complete() {
        let source = Some(r#"{"connector":"mysql"}"#);
        assert_eq!(of_update(ROW, None, source), None);
        assert_eq!(of_delete(ROW, None, source), None);
    }
}
