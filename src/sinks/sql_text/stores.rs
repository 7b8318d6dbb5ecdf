//! Finds the placeholders that a statement stores in a column without computing with them: directly,
//! or through `coalesce`, `CASE` and the like. A value that passes through a subquery is not followed.

use super::grammar::{Grammar, SqlToken, is_name, quoted_name};

const VERBS: [&str; 4] = ["INSERT", "REPLACE", "UPDATE", "MERGE"];
/// The words that can stand between a verb and its table.
const MODIFIERS: [&str; 11] = [
    "INTO",
    "ONLY",
    "IGNORE",
    "LOW_PRIORITY",
    "HIGH_PRIORITY",
    "DELAYED",
    "OR",
    "REPLACE",
    "ROLLBACK",
    "ABORT",
    "FAIL",
];
/// The words that end a list of values or assignments.
const CLAUSES: [&str; 9] = [
    "FROM",
    "WHERE",
    "ON",
    "WHEN",
    "RETURNING",
    "UNION",
    "GROUP",
    "ORDER",
    "LIMIT",
];
/// The functions that return one of their arguments.
const CHOOSING_FUNCTIONS: [&str; 4] = ["coalesce", "ifnull", "greatest", "least"];

/// A placeholder whose value can reach a column unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Store {
    /// The index among the placeholders of the statement.
    pub placeholder: usize,
    /// As the setting `table` would name it.
    pub table: String,
    pub target: StoreTarget,
}

/// How a statement names a column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreTarget {
    Name(String),
    /// An `INSERT` without a list of columns has `count` values.
    Position {
        index: usize,
        count: usize,
    },
}

/// A token, or the tokens within brackets.
#[derive(Debug)]
enum Node<'a> {
    Word(&'a str),
    Placeholder(usize),
    Brackets(Vec<Self>),
    /// From `CASE` to `END`.
    Case(Vec<Self>),
}

/// Reads the clauses that follow the name of the table.
struct Writer<'a> {
    grammar: Grammar,
    table: String,
    /// The names by which an assignment can refer to the table.
    qualifiers: Vec<String>,
    stores: &'a mut Vec<Store>,
}

impl Grammar {
    /// `sql` has the placeholders of the database.
    pub fn stores(self, sql: &str) -> Vec<Store> {
        let tokens = self.tokens(sql).map_while(Result::ok);
        let mut tokens = tokens.filter(|(token, _)| *token != SqlToken::Blank);
        let mut stores = Vec::new();
        self.read_statement(&nest(&mut tokens, &mut 0, ")"), &mut stores);
        stores
    }

    fn read_statement(self, nodes: &[Node<'_>], stores: &mut Vec<Store>) {
        let verb = nodes.iter().position(|node| node.is_any(&VERBS));
        let (before, statement) = nodes.split_at(verb.unwrap_or(nodes.len()));
        if before.first().is_some_and(|node| node.is("WITH")) {
            for node in before {
                if let Node::Brackets(query) = node {
                    self.read_statement(query, stores);
                }
            }
        }
        let [verb, after_verb @ ..] = statement else {
            return;
        };
        let modifiers = after_verb.iter().take_while(|node| node.is_any(&MODIFIERS));
        let (table, name, clauses) = match after_verb.split_at(modifiers.count()).1 {
            [
                Node::Word(schema),
                Node::Word("."),
                Node::Word(name),
                clauses @ ..,
            ] => {
                let table = format!("{}.{}", self.name(schema), self.name(name));
                (table, name, clauses)
            }
            [Node::Word(name), clauses @ ..] => (self.name(name), name, clauses),
            _ => return,
        };
        let mut qualifiers = vec![self.name(name)];
        if let Some(Node::Word(alias)) = clauses.iter().find(|node| !node.is("AS")) {
            qualifiers.push(self.name(alias));
        }
        let mut writer = Writer {
            grammar: self,
            table,
            qualifiers,
            stores,
        };
        if verb.is_any(&["INSERT", "REPLACE"]) {
            writer.read_insert(clauses);
        }
        writer.read_further_clauses(clauses);
    }

    fn name(self, word: &str) -> String {
        match quoted_name(word) {
            Some(name) => name,
            None if self == Self::Postgres => word.to_ascii_lowercase(),
            None => word.to_owned(),
        }
    }
}

impl Writer<'_> {
    /// Reads each list of assignments, and the inserts of a `MERGE`.
    fn read_further_clauses(&mut self, mut nodes: &[Node<'_>]) {
        while let [first, rest @ ..] = nodes {
            match rest {
                _ if first.is("SET") => self.read_assignments(rest),
                [verb, list @ ..] if first.is("KEY") && verb.is("UPDATE") => {
                    self.read_assignments(list);
                }
                [verb, insert @ ..] if first.is("THEN") && verb.is("INSERT") => {
                    self.read_insert(insert);
                }
                _ => {}
            }
            nodes = rest;
        }
    }

    fn read_insert(&mut self, nodes: &[Node<'_>]) {
        let begins_rows = |node: &Node<'_>| node.is_any(&["VALUES", "SELECT", "SET", "WITH"]);
        let start = nodes.iter().position(begins_rows);
        let (head, mut rows) = nodes.split_at(start.unwrap_or(nodes.len()));
        let columns = head.iter().rev().find_map(Node::in_brackets);
        if let [keyword, list @ ..] = rows
            && keyword.is("VALUES")
        {
            for row in until_clause(list).iter().filter_map(Node::in_brackets) {
                self.read_row(columns, row);
            }
            return;
        }
        while let [first, rest @ ..] = rows {
            if first.is("SELECT") {
                self.read_row(columns, until_clause(rest));
            }
            rows = rest;
        }
    }

    fn read_assignments(&mut self, nodes: &[Node<'_>]) {
        for assignment in items(until_clause(nodes)) {
            match assignment {
                [
                    Node::Brackets(columns),
                    Node::Word("="),
                    Node::Brackets(row),
                ] => {
                    self.read_row(Some(columns), row);
                }
                [Node::Word(column), Node::Word("="), value @ ..] => self.add_named(column, value),
                [
                    Node::Word(table),
                    Node::Word("."),
                    Node::Word(column),
                    Node::Word("="),
                    value @ ..,
                ] if self.qualifiers.iter().any(|name| is_name(table, name)) => {
                    self.add_named(column, value);
                }
                _ => {}
            }
        }
    }

    fn read_row(&mut self, columns: Option<&[Node<'_>]>, row: &[Node<'_>]) {
        // Behind `*`, the positions are unknown.
        if items(row).any(|value| matches!(value, [.., Node::Word("*")])) {
            return;
        }
        let count = items(row).count();
        for (index, value) in items(row).enumerate() {
            let value = match value {
                [value @ .., keyword, _alias] if keyword.is("AS") => value,
                value => value,
            };
            match columns.map(|columns| items(columns).nth(index)) {
                None => self.add(&StoreTarget::Position { index, count }, value),
                Some(Some([Node::Word(column)])) => self.add_named(column, value),
                Some(_) => {}
            }
        }
    }

    fn add_named(&mut self, column: &str, value: &[Node<'_>]) {
        self.add(&StoreTarget::Name(self.grammar.name(column)), value);
    }

    /// Adds the placeholders that can be the result of the expression.
    fn add(&mut self, target: &StoreTarget, expression: &[Node<'_>]) {
        match expression {
            [Node::Placeholder(placeholder)] => self.stores.push(Store {
                placeholder: *placeholder,
                table: self.table.clone(),
                target: target.clone(),
            }),
            [Node::Brackets(inner)] => self.add(target, inner),
            [function, Node::Brackets(arguments)] => {
                let results = match function {
                    _ if function.is_any(&CHOOSING_FUNCTIONS) => 0..usize::MAX,
                    _ if function.is_any(&["if", "iif"]) => 1..3,
                    _ if function.is("nullif") => 0..1,
                    Node::Word(_) | Node::Placeholder(_) | Node::Brackets(_) | Node::Case(_) => {
                        0..0
                    }
                };
                for argument in items(arguments).take(results.end).skip(results.start) {
                    self.add(target, argument);
                }
            }
            [Node::Case(branches)] => {
                for branch in branches.split(|node| node.is("WHEN")) {
                    let results = branch.split(|node| node.is_any(&["THEN", "ELSE"]));
                    results.skip(1).for_each(|result| self.add(target, result));
                }
            }
            _ => {}
        }
    }
}

impl Node<'_> {
    fn is(&self, keyword: &str) -> bool {
        matches!(self, Self::Word(word) if word.eq_ignore_ascii_case(keyword))
    }

    fn is_any(&self, keywords: &[&str]) -> bool {
        keywords.iter().any(|keyword| self.is(keyword))
    }

    fn in_brackets(&self) -> Option<&[Self]> {
        if let Self::Brackets(nodes) = self {
            Some(nodes)
        } else {
            None
        }
    }
}

/// Reads the tokens up to `end`. `placeholders` counts those of the whole statement.
fn nest<'a>(
    tokens: &mut impl Iterator<Item = (SqlToken, &'a str)>,
    placeholders: &mut usize,
    end: &str,
) -> Vec<Node<'a>> {
    let mut nodes = Vec::new();
    while let Some((token, text)) = tokens.next() {
        // Behind a dot, even a keyword is a name.
        let is_qualified = matches!(nodes.last(), Some(Node::Word(".")));
        let is = |keyword: &str| !is_qualified && text.eq_ignore_ascii_case(keyword);
        nodes.push(match text {
            _ if matches!(token, SqlToken::Placeholder(_)) => {
                *placeholders += 1;
                Node::Placeholder(*placeholders - 1)
            }
            "(" => Node::Brackets(nest(tokens, placeholders, ")")),
            "[" => Node::Brackets(nest(tokens, placeholders, "]")),
            ")" | "]" => break,
            _ if is(end) => break,
            _ if is("CASE") => Node::Case(nest(tokens, placeholders, "END")),
            _ => Node::Word(text),
        });
    }
    nodes
}

fn items<'n, 'a>(list: &'n [Node<'a>]) -> impl Iterator<Item = &'n [Node<'a>]> {
    list.split(|node| node.is(","))
}

fn until_clause<'n, 'a>(nodes: &'n [Node<'a>]) -> &'n [Node<'a>] {
    let mut follows_distinct = false;
    let end = nodes.iter().position(|node| {
        let is_operator = std::mem::replace(&mut follows_distinct, node.is("DISTINCT"));
        node.is_any(&CLAUSES) && !is_operator
    });
    nodes.split_at(end.unwrap_or(nodes.len())).0
}

#[cfg(test)]
mod tests {
    use super::Grammar::{Mysql, Postgres, Sqlite};
    use super::*;

    fn described(store: &Store) -> String {
        let column = match &store.target {
            StoreTarget::Name(name) => name.clone(),
            StoreTarget::Position { index, count } => format!("{index}/{count}"),
        };
        format!("{}>{}.{column}", store.placeholder, store.table)
    }

    #[test]
    fn a_placeholder_is_stored_unless_the_statement_computes_with_it() {
        for (grammar, sql, expected) in [
            (
                Postgres,
                r#"INSERT INTO Shop."T" AS t (A, "B") VALUES ($1, $2 + 1), (ARRAY[$3, $4], ($5))
                   ON CONFLICT (a) DO UPDATE SET b = coalesce($6, t.b) WHERE a = $7"#,
                "0>shop.T.a 4>shop.T.B 5>shop.T.b",
            ),
            (
                Postgres,
                "UPDATE t SET a = $1::int, b = round($2), c = c IS DISTINCT FROM $3, (d, e) = (1, $4)",
                "3>t.e",
            ),
            (
                Postgres,
                "WITH n AS (INSERT INTO o VALUES ($1, 2) RETURNING id) \
                 INSERT INTO l (o, q) SELECT id, $2 AS q FROM n WHERE $3",
                "0>o.0/2 1>l.q",
            ),
            (
                Postgres,
                "MERGE INTO t USING (VALUES ($1)) m (id) ON t.id = m.id WHEN MATCHED THEN UPDATE SET a = $2 \
                 WHEN NOT MATCHED THEN INSERT (id, b) VALUES (m.id, $3)",
                "1>t.a 2>t.b",
            ),
            (
                Mysql,
                "INSERT IGNORE t SET a = if(?, ?, a) ON DUPLICATE KEY UPDATE `b` = ?, c = VALUES(c)",
                "1>t.a 2>t.b",
            ),
            (
                Mysql,
                "UPDATE t x JOIN u ON u.id = ? SET x.a = ?, u.a = ? LIMIT 1",
                "1>t.a",
            ),
            (
                Sqlite,
                "UPDATE OR IGNORE t SET a = CASE ? WHEN ? THEN ? WHEN 2 THEN ? * 2 ELSE ifnull(a, ?) END",
                "2>t.a 4>t.a",
            ),
            (Sqlite, "REPLACE INTO t (a, b, c) SELECT u.*, ? FROM u", ""),
            (Sqlite, "SELECT replace(?, 'a', ?)", ""),
        ] {
            let stores: Vec<_> = grammar.stores(sql).iter().map(described).collect();
            assert_eq!(stores.join(" "), expected, "{sql}");
        }
    }
}
