//! `tables`.

use jetsink_base::clock::Timestamp;

use super::database::{Database, messages, write};
use super::recipe;

pub(super) async fn the_subject_picks_the_table(database: &Database) {
    let sink = database.open(recipe("tables = "), "ORDERS").await;
    let subjects = [
        "orders.eu",
        "orders.us",
        "orders.mars",
        "orders",
        "orders.eu.new",
    ];
    let mut batch = messages(1, &["{}"; 5]);
    for (message, subject) in batch.iter_mut().zip(subjects) {
        message.subject = subject.into();
    }
    let refused = [
        (3, "not in the setting tables"),
        (4, "no usable value for tokens[1]"),
    ];
    for _ in 0..2 {
        write(&*sink, batch.clone(), &refused).await;
    }
    for (table, expected) in [("orders_eu", &["1", "5"][..]), ("orders_us", &["2"])] {
        let sequences = format!("SELECT stream_sequence FROM {table} ORDER BY 1");
        assert_eq!(database.sql(&sequences).await, expected);
    }
    let always = Timestamp(0)..=Timestamp(i64::MAX);
    assert_eq!(sink.memory().count_remembered(1..=5, always).await, Some(3));
}
