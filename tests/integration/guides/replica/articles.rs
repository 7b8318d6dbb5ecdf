//! The tables whose ordinary life the copy must follow: `articles` is migrated and has long values,
//! and `prices` is truncated and reloaded.

use jetsink_base::backoff::Rng;

pub(super) const SCHEMA: [&str; 2] = [
    "CREATE TABLE articles (id int PRIMARY KEY, title varchar(40) NOT NULL, legacy int NOT NULL, body text)",
    "CREATE TABLE prices (id int PRIMARY KEY, cents int)",
];

/// The words with which `status` asks for each migration, and its statement.
pub(super) const MIGRATIONS: [(&str, &str); 3] = [
    (
        "articles has no column for the field rating",
        "ALTER TABLE articles ADD COLUMN rating int DEFAULT 3",
    ),
    (
        "articles has no column for the field headline",
        "ALTER TABLE articles RENAME COLUMN title TO headline",
    ),
    (
        "articles needs a value for the column legacy",
        "ALTER TABLE articles DROP COLUMN legacy",
    ),
];

/// The source's changes, one round after the other.
#[derive(Default)]
pub(super) struct Articles {
    migrated: usize,
    last_id: u64,
}

impl Articles {
    /// Returns statements that change rows before and after the next migration, and reload `prices`.
    pub(super) fn next_round(&mut self, random: &mut Rng) -> Vec<String> {
        let mut statements = self.row_changes(random);
        if let Some((_, sql)) = MIGRATIONS.get(self.migrated) {
            statements.push((*sql).to_owned());
            self.migrated += 1;
        }
        statements.extend(self.row_changes(random));
        statements.push("TRUNCATE prices".to_owned());
        for id in 0..20 {
            if random.below(2) == 0 {
                statements.push(format!(
                    "INSERT INTO prices VALUES ({id}, {})",
                    random.below(999)
                ));
            }
        }
        statements
    }

    /// Most rows get no later change, so that a lost value stays lost.
    pub(super) fn row_changes(&mut self, random: &mut Rng) -> Vec<String> {
        let title = if self.migrated > 1 {
            "headline"
        } else {
            "title"
        };
        let (legacy, its_value) = if self.migrated > 2 {
            ("", "")
        } else {
            (", legacy", ", 0")
        };
        let mut statements = Vec::new();
        for _ in 0..10 {
            self.last_id += 1;
            let id = self.last_id;
            let [changed, other] = [id; 2].map(|bound| random.below(bound) + 1);
            statements.extend([
                format!("INSERT INTO articles (id, {title}, body{legacy}) VALUES ({id}, 'new', '{id:03000}'{its_value})"),
                format!("UPDATE articles SET {title} = 'changed with {id}' WHERE id = {changed}"),
            ]);
            if other % 5 == 0 {
                statements.push(format!("DELETE FROM articles WHERE id = {other}"));
            } else if self.migrated > 0 {
                statements.push(format!(
                    "UPDATE articles SET rating = {id} WHERE id = {other}"
                ));
            }
        }
        statements
    }
}
