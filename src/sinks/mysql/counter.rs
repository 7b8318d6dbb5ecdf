//! Keeps the updates of a key from using up the numbers of an `AUTO_INCREMENT` column.
//!
//! If one row of a statement needs a number, InnoDB reserves one for each of its rows, and never
//! gives it back. So an existing key is offered with the number that it has, and new keys get
//! statements of their own.

use std::collections::{HashMap, HashSet, VecDeque};

use jetsink_sinks_table::{TableLayout, list, quoted};

use super::schema::Schema;

/// How many keys one query looks up. The server compares each row that it finds with all of them.
pub(super) const KEYS_PER_QUERY: usize = 128;

/// The column of a table with `key` that the server numbers.
pub(super) struct Counter {
    /// The name of the column. It is quoted, as are `table` and the columns in `key`.
    pub(super) column: String,
    table: String,
    key: String,
    /// The value that asks for the next number.
    next: &'static str,
    /// The table has a further unique index, so whether a row fits depends on the rows before it.
    keeps_order: bool,
}

/// Divides messages into statements.
pub(super) struct Plan {
    keys: Vec<Key>,
    /// For each message, the position in `keys` of each of its rows.
    messages: Vec<Vec<usize>>,
    /// The indexes of the messages that are in no statement yet.
    pending: VecDeque<usize>,
    /// The keys whose numbers must be read before the next statement.
    unread: Vec<usize>,
    keeps_order: bool,
}

struct Key {
    /// The values of the key, as an SQL tuple.
    values: String,
    /// The `AUTO_INCREMENT` number of the key's row. `None` while there is no such row.
    number: Option<i128>,
    /// Several rows of the batch have this key, so its number must be read after the first insert.
    is_repeated: bool,
}

impl Counter {
    /// `table` is quoted already. `None` if updates use up no numbers.
    pub(super) fn of(table: &str, layout: &TableLayout, schema: &Schema) -> Option<Self> {
        let column = schema.column(schema.table.auto_increments_at_risk(layout).first()?)?;
        let identity = schema.table.index_for(layout);
        let is_further = |index: &Vec<String>| {
            Some(index.as_slice()) != identity && !index.contains(&column.name)
        };
        Some(Self {
            column: quoted(&column.name),
            table: table.to_owned(),
            key: list(layout.key_positions().map(|(_, name)| name)),
            // In jetsink's `sql_mode`, the `DEFAULT` of such a column is 0.
            next: if column.is_auto_increment {
                "NULL"
            } else {
                "DEFAULT"
            },
            keeps_order: schema.table.unique.iter().any(is_further),
        })
    }

    /// `messages` has the key of each row, in SQL.
    pub(super) fn plan(&self, messages: Vec<Vec<String>>) -> Plan {
        Plan::new(messages, self.keeps_order)
    }

    /// The query that gives the position and the number of each of these keys that has a row.
    pub(super) fn query(&self, plan: &Plan, positions: &[usize]) -> String {
        let Self {
            column, table, key, ..
        } = self;
        let mut cases = String::new();
        let mut wanted = Vec::new();
        for position in positions {
            if let Some(Key { values, .. }) = plan.keys.get(*position) {
                cases.push_str(&format!("WHEN ({key}) = {values} THEN {position} "));
                wanted.push(values.as_str());
            }
        }
        let wanted = wanted.join(",");
        format!("SELECT CASE {cases}END, {column} FROM {table} WHERE ({key}) IN ({wanted})")
    }

    /// The column's value in each row of a message, in SQL.
    pub(super) fn values(&self, plan: &Plan, message: usize) -> Vec<String> {
        let value = |number: Option<i128>| {
            number.map_or_else(|| self.next.to_owned(), |number| number.to_string())
        };
        plan.keys_of(message)
            .iter()
            .map(|key| value(plan.number(*key)))
            .collect()
    }
}

impl Plan {
    fn new(messages: Vec<Vec<String>>, keeps_order: bool) -> Self {
        let mut keys = Vec::<Key>::new();
        let mut positions = HashMap::new();
        let mut position_of = |values: String| {
            let position = *positions.entry(values.clone()).or_insert(keys.len());
            match keys.get_mut(position) {
                Some(key) => key.is_repeated = true,
                None => keys.push(Key {
                    values,
                    number: None,
                    is_repeated: false,
                }),
            }
            position
        };
        let messages: Vec<Vec<usize>> = messages
            .into_iter()
            .map(|rows| rows.into_iter().map(&mut position_of).collect())
            .collect();
        Self {
            pending: (0..messages.len()).collect(),
            unread: (0..keys.len()).collect(),
            keys,
            messages,
            keeps_order,
        }
    }

    /// The positions of the keys whose numbers the caller must read and [note](Self::note_number).
    pub(super) fn take_unread(&mut self) -> Vec<usize> {
        std::mem::take(&mut self.unread)
    }

    pub(super) fn note_number(&mut self, position: usize, number: i128) {
        if let Some(key) = self.keys.get_mut(position) {
            key.number = Some(number);
        }
    }

    /// The indexes of the messages for the next statement. Either all of them add distinct new
    /// keys, or none adds a key. New keys come first unless the order matters.
    pub(super) fn next_statement(&mut self) -> Option<Vec<usize>> {
        let first = *self.pending.front()?;
        let has_new_key = |message: &usize| !self.new_keys(*message).is_empty();
        let adds_keys = if self.keeps_order {
            has_new_key(&first)
        } else {
            self.pending.iter().any(has_new_key)
        };
        let mut statement = Vec::new();
        let mut added = HashSet::new();
        let mut passed_over = VecDeque::new();
        while let Some(message) = self.pending.pop_front() {
            let new_keys = self.new_keys(message);
            if new_keys.is_empty() != adds_keys && !new_keys.iter().any(|key| added.contains(key)) {
                added.extend(new_keys);
                statement.push(message);
            } else if self.keeps_order {
                self.pending.push_front(message);
                break;
            } else {
                passed_over.push_back(message);
            }
        }
        self.pending.append(&mut passed_over);
        added.retain(|key| self.keys.get(*key).is_some_and(|key| key.is_repeated));
        self.unread.extend(added);
        Some(statement)
    }

    fn keys_of(&self, message: usize) -> &[usize] {
        self.messages.get(message).map_or(&[], Vec::as_slice)
    }

    fn number(&self, key: usize) -> Option<i128> {
        self.keys.get(key)?.number
    }

    fn new_keys(&self, message: usize) -> Vec<usize> {
        let keys = self.keys_of(message).iter().copied();
        keys.filter(|key| self.number(*key).is_none()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a message with that key. The table has `a`, and refuses `x`.
    fn statements(keys: &str, keeps_order: bool) -> Vec<Vec<usize>> {
        let messages = keys.chars().map(|key| vec![key.to_string()]);
        let mut plan = Plan::new(messages.collect(), keeps_order);
        let mut stored = String::from("a");
        let mut statements = Vec::new();
        loop {
            for key in plan.take_unread() {
                if stored.contains(&plan.keys[key].values) {
                    plan.note_number(key, 7);
                }
            }
            let Some(statement) = plan.next_statement() else {
                return statements;
            };
            let sent = statement
                .iter()
                .flat_map(|message| keys.chars().nth(*message));
            stored.extend(sent.filter(|key| *key != 'x'));
            statements.push(statement);
        }
    }

    #[test]
    fn only_the_first_message_of_a_new_key_asks_for_a_number() {
        assert_eq!(statements("aaa", false), [[0, 1, 2]]);
        assert_eq!(statements("abbcac", false), [vec![1, 3], vec![0, 2, 4, 5]]);
        assert_eq!(statements("xxa", false), [[0], [1], [2]]);
    }

    #[test]
    fn a_further_unique_index_keeps_the_order() {
        let expected = [vec![0], vec![1, 2], vec![3, 4], vec![5]];
        assert_eq!(statements("abcbad", true), expected);
    }
}
