//! Finds out whether the user has the privilege `TRIGGER`, without which MySQL's catalog shows no
//! triggers. Only `SHOW GRANTS` includes the privileges of the user's active roles.

use super::catalog::{quoted, schema_and_table};
use super::connect::{Connection, cell};
use crate::sinks::sql_text::{Grammar, quoted_name};

/// Returns the `GRANT` that the user lacks for this table. `None` also if the server does not tell.
pub(super) async fn missing_trigger_grant(
    connection: &mut Connection,
    name: &str,
) -> Option<String> {
    let (schema, table) = schema_and_table(name);
    let host = "SUBSTRING_INDEX(CURRENT_USER(), '@', -1)";
    let user =
        format!("LEFT(CURRENT_USER(), CHAR_LENGTH(CURRENT_USER()) - CHAR_LENGTH({host}) - 1)");
    let sql = format!(
        "SELECT {schema}, {table}, CONCAT('GRANT TRIGGER ON ', {}, '.* TO ', {}, '@', {}, ';'); SHOW GRANTS",
        quoted(&schema),
        quoted(&user),
        quoted(host)
    );
    let mut result_sets = connection.query_each(&sql).await.ok()?.into_iter();
    let (names, grants) = (result_sets.next()?.pop()?, result_sets.next()?);
    let [schema, table, remedy] = [0, 1, 2].map(|column| cell(&names, column));
    let mut grants = grants.iter().map(|row| cell(row, 0));
    (!grants.any(|grant| gives_trigger(grant, schema, table))).then(|| remedy.to_owned())
}

/// Whether a line of `SHOW GRANTS` gives `TRIGGER` on this table.
fn gives_trigger(grant: &str, schema: &str, table: &str) -> bool {
    let words = Grammar::Mysql.words(grant);
    let mut parts = words.split(|word| *word == "ON");
    let (Some(["GRANT", privileges @ ..]), Some([granted_schema, ".", granted_table, ..])) =
        (parts.next(), parts.next())
    else {
        return false;
    };
    // Whether names differ by their case depends on the server.
    let name = |token: &str| {
        quoted_name(token)
            .unwrap_or_else(|| token.to_owned())
            .to_lowercase()
    };
    let (schema, table) = (schema.to_lowercase(), table.to_lowercase());
    let covers_table = match (*granted_schema, *granted_table) {
        ("*", "*") => true,
        (pattern, "*") => is_like(
            &Vec::from_iter(schema.chars()),
            &Vec::from_iter(name(pattern).chars()),
        ),
        _ => name(granted_schema) == schema && name(granted_table) == table,
    };
    covers_table && (privileges.contains(&"TRIGGER") || privileges.contains(&"ALL"))
}

/// A grant for a database can have the wildcards of `LIKE`.
fn is_like(name: &[char], pattern: &[char]) -> bool {
    match (name, pattern) {
        (_, ['%', rest @ ..]) => (0..=name.len())
            .filter_map(|skipped| name.get(skipped..))
            .any(|ending| is_like(ending, rest)),
        ([_, ending @ ..], ['_', rest @ ..]) => is_like(ending, rest),
        ([first, ending @ ..], ['\\', literal, rest @ ..] | [literal, rest @ ..]) => {
            first == literal && is_like(ending, rest)
        }
        _ => name.is_empty() && pattern.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_counts_if_it_has_the_privilege_and_covers_the_table() {
        for (grant, expected) in [
            (r#"GRANT SELECT, TRIGGER ON *.* TO "u"@"%""#, true),
            (r#"GRANT ALL PRIVILEGES ON "my_shop".* TO "u"@"%""#, true),
            (r"GRANT TRIGGER ON `my\_shop`.* TO `u`@`%`", true),
            ("GRANT TRIGGER ON `my%`.* TO `u`@`%`", true),
            ("GRANT TRIGGER ON my_shop.users TO u@`%`", true),
            ("GRANT TRIGGER ON `my_shop`.`orders` TO `u`@`%`", false),
            ("GRANT TRIGGER ON `my`.* TO `u`@`%`", false),
            (
                "GRANT SELECT (`TRIGGER`) ON `my_shop`.`users` TO `u`@`%`",
                false,
            ),
            ("GRANT ALL ON PROCEDURE `my_shop`.`users` TO `u`@`%`", false),
            ("GRANT USAGE ON *.* TO `u`@`%`", false),
            ("GRANT `TRIGGER`@`%` TO `u`@`%`", false),
        ] {
            assert_eq!(
                gives_trigger(grant, "my_shop", "users"),
                expected,
                "{grant}"
            );
        }
    }
}
