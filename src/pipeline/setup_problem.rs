//! Tells a wrong set-up of a database, which only a person can repair, from an outage.

use jetsink_config::Settings;
use jetsink_sinks_contract::TableOutline;
use jetsink_sinks_contract::sql::failure::SqlFailureCause;

use super::table_advice::table_advice;

/// The database responds, but refuses the login or has no suitable table.
pub(super) struct SetupProblem {
    /// The problem in short, with the command or the setting that repairs it.
    pub(super) advice: Option<String>,
}

impl SetupProblem {
    /// `None` if the sink's failure can pass by itself, and whenever there is a doubt.
    pub(super) fn of(cause: &SqlFailureCause, settings: &Settings) -> Option<Self> {
        let sink = settings.sink_facts();
        let outline = settings.sink.table_outline()?;
        if !needs_person(cause, &outline, sink.has_ledger()) {
            return None;
        }
        let SqlFailureCause::TableShape(Some(table)) = cause else {
            return Some(Self { advice: None });
        };
        // The advice proposes columns for the first table, and does not fit a ledger.
        let catalog = settings.sink.catalog()?;
        let advice = (!sink.has_ledger() && table.name == catalog.configured_table())
            .then(|| table_advice(settings, &outline, table))
            .flatten();
        Some(Self { advice })
    }
}

fn needs_person(cause: &SqlFailureCause, outline: &TableOutline, has_ledger: bool) -> bool {
    match cause {
        SqlFailureCause::Login
        | SqlFailureCause::MissingDatabase
        | SqlFailureCause::TableShape(None) => true,
        // With a ledger, the table belongs to an application, whose next migration may repair it.
        SqlFailureCause::TableShape(Some(table)) => {
            !has_ledger || !outline.matches_columns_of(table)
        }
        // A secret's file can still appear, and a privilege can still be granted.
        SqlFailureCause::MissingSecret
        | SqlFailureCause::Privilege
        | SqlFailureCause::ConnectionLimit
        | SqlFailureCause::Unclassified => false,
    }
}

#[cfg(test)]
mod tests {
    use jetsink_message::expression::RowExpression;
    use jetsink_sinks_contract::sql::failure::SqlFailureCause::{
        ConnectionLimit, Login, MissingDatabase, MissingSecret, Privilege, TableShape, Unclassified,
    };

    use super::*;

    #[test]
    fn only_a_wrong_login_database_or_table_needs_a_person() {
        for (cause, expected) in [
            (Login, true),
            (MissingDatabase, true),
            (TableShape(None), true),
            (MissingSecret, false),
            (Privilege, false),
            (ConnectionLimit, false),
            (Unclassified, false),
        ] {
            for has_ledger in [false, true] {
                let found = needs_person(&cause, &TableOutline::default(), has_ledger);
                assert_eq!(found, expected, "{cause:?}");
            }
        }
    }

    #[test]
    fn the_table_of_a_ledger_needs_a_person_only_if_its_columns_differ() {
        let cause = TableShape(Some(Box::default()));
        let mut outline = TableOutline::default();
        assert!(needs_person(&cause, &outline, false));
        assert!(!needs_person(&cause, &outline, true));

        let value = RowExpression::parse("payload.id").unwrap();
        outline.values.push(("id".to_owned(), value));
        assert!(needs_person(&cause, &outline, true));
    }
}
