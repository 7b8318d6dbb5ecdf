//! Finds out whether the user has the privilege `TRIGGER`, without which MySQL's catalog shows no
//! triggers. Only `SHOW GRANTS` includes the privileges of the user's active roles.

use jetsink_sinks_sql_text::{Grammar, quoted_name};

use super::catalog::{quoted, schema_and_table};
use super::connect::{Connection, cell};
use super::dialect::Flavor;

/// Returns the `GRANT` that the user lacks for this table. `None` also if the server does not tell.
pub(super) async fn missing_trigger_grant(
    connection: &mut Connection,
    name: &str,
) -> Option<String> {
    // MariaDB shows a table's triggers to each user who may write to the table.
    if connection.flavor == Flavor::Mariadb {
        return None;
    }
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
    let lines = Vec::from_iter(grants.iter().map(|row| cell(row, 0)));
    (!sees_triggers(&lines, schema, table)).then(|| remedy.to_owned())
}

/// How a line of `SHOW GRANTS` covers a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    Server,
    /// A `REVOKE` that exempts the database from a grant for the server.
    Exemption,
    Database,
    /// A pattern that the name of the database matches.
    Pattern,
    Table,
}

/// Of the grants for databases, MySQL uses only one: that for the exact name, or else any whose
/// pattern matches.
fn sees_triggers(lines: &[&str], schema: &str, table: &str) -> bool {
    // Whether names differ by their case depends on the server.
    let (schema, table) = (schema.to_lowercase(), table.to_lowercase());
    let covering = lines
        .iter()
        .filter_map(|line| coverage(line, &schema, &table));
    let covering = Vec::from_iter(covering);
    let gives = |scope| covering.contains(&(scope, true));
    let omits = |scope| covering.contains(&(scope, false));
    gives(Scope::Table)
        || gives(Scope::Database)
        || (gives(Scope::Server) && !gives(Scope::Exemption))
        || (gives(Scope::Pattern) && !omits(Scope::Pattern) && !omits(Scope::Database))
}

/// Returns how the line covers this table, and whether it has the privilege `TRIGGER`.
fn coverage(line: &str, schema: &str, table: &str) -> Option<(Scope, bool)> {
    let words = Grammar::Mysql.words(line);
    let mut parts = words.split(|word| *word == "ON");
    let (Some([verb, privileges @ ..]), Some([granted_schema, ".", granted_table, ..])) =
        (parts.next(), parts.next())
    else {
        return None;
    };
    let name = |token: &str| {
        quoted_name(token)
            .unwrap_or_else(|| token.to_owned())
            .to_lowercase()
    };
    let database = name(granted_schema);
    let is_exact = database.replace('\\', "") == schema;
    let characters = |text: &str| Vec::from_iter(text.chars());
    let scope = match (*verb, *granted_schema, *granted_table) {
        ("REVOKE", _, "*") if is_exact => Scope::Exemption,
        ("GRANT", "*", "*") => Scope::Server,
        ("GRANT", _, "*") if is_exact => Scope::Database,
        ("GRANT", _, "*") if is_like(&characters(schema), &characters(&database)) => Scope::Pattern,
        ("GRANT", _, _) if database == schema && name(granted_table) == table => Scope::Table,
        _ => return None,
    };
    let has_trigger = privileges.contains(&"TRIGGER") || privileges.contains(&"ALL");
    Some((scope, has_trigger))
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
                sees_triggers(&[grant], "my_shop", "users"),
                expected,
                "{grant}"
            );
        }
    }

    #[test]
    fn another_line_can_take_the_privilege_away() {
        let (server, pattern) = ("GRANT ALL ON *.*", "GRANT TRIGGER ON `sh%`.*");
        for (lines, expected) in [
            ([pattern, "GRANT SELECT ON `shop`.*"], false),
            ([pattern, "GRANT SELECT ON `s%`.*"], false),
            ([pattern, "GRANT SELECT ON `other`.*"], true),
            (
                ["GRANT SELECT ON `sh%`.*", "GRANT TRIGGER ON `shop`.*"],
                true,
            ),
            ([server, "GRANT SELECT ON `shop`.*"], true),
            ([server, "REVOKE TRIGGER ON `shop`.*"], false),
            ([server, "REVOKE INSERT ON `shop`.*"], true),
            ([server, "REVOKE TRIGGER ON `other`.*"], true),
        ] {
            assert_eq!(
                sees_triggers(&lines, "shop", "users"),
                expected,
                "{lines:?}"
            );
        }
    }
}
