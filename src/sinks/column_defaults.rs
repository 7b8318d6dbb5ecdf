//! Finds the columns that a default of MySQL reads, as in `DEFAULT (n * 2)`. An `INSERT … SELECT`
//! cannot read the columns of its new row, so their values must take their places.

/// A default can read a column whose default reads another. Deeper names stay as they are.
const MAX_DEPTH: usize = 8;

/// Returns the default with a value in place of each column, whose name the server has quoted.
/// `value_of` gets a name and the depth for further defaults, and returns `None` to keep the name.
pub(crate) fn with_column_values(
    default: &str,
    depth: usize,
    mut value_of: impl FnMut(&str, usize) -> Option<String>,
) -> String {
    let mut result = String::new();
    let mut rest = default;
    while let Some(start) = rest.find(['\'', '"', '`']).filter(|_| depth < MAX_DEPTH) {
        let (before, from_quote) = rest.split_at(start);
        let token;
        (token, rest) = from_quote.split_at(quoted_length(from_quote));
        let (quote, after_quote) = token.split_at(1);
        // The name of a sequence follows that of its database.
        let is_column = quote != "'" && !before.ends_with('.') && !rest.starts_with('.');
        let name = after_quote.strip_suffix(quote).filter(|_| is_column);
        let value =
            name.and_then(|name| value_of(&name.replace(&quote.repeat(2), quote), depth + 1));
        result += before;
        result += &value.map_or_else(|| token.to_owned(), |value| format!("({value})"));
    }
    result + rest
}

/// Returns the length of the string or the quoted name with which `sql` begins.
fn quoted_length(sql: &str) -> usize {
    let Some((&quote, mut rest)) = sql.as_bytes().split_first() else {
        return 0;
    };
    loop {
        rest = match rest {
            [b'\\', _, rest @ ..] if quote == b'\'' => rest,
            [first, second, rest @ ..] if [*first, *second] == [quote; 2] => rest,
            [first, rest @ ..] if *first == quote => return sql.len() - rest.len(),
            [_, rest @ ..] => rest,
            [] => return sql.len(),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_columns_are_replaced() {
        for (default, expected) in [
            (r#"("n" * 2)"#, "((:n) * 2)"),
            (
                r#"concat(`n`,'a\'"n"',"a""b")"#,
                r#"concat((:n),'a\'"n"',(:a"b))"#,
            ),
            (r#"nextval("n"."n")"#, r#"nextval("n"."n")"#),
            (r#""other" + 'open"#, r#""other" + 'open"#),
        ] {
            let value_of = |name: &str, _| (name != "other").then(|| format!(":{name}"));
            assert_eq!(with_column_values(default, 0, value_of), expected);
        }
    }
}
