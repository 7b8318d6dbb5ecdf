//! `parent_key`.

use jetsink_message::envelope::Envelope;
use serde_json::json;

use super::database::{Database, messages, write};
use super::recipe;

/// The second has what SQL must quote, and the third differs from the first only in its case.
const CARTS: [&str; 3] = ["a", r"o'\", "A"];

fn cart(sequence: u64, name: &str, skus: &[&str]) -> Vec<Envelope> {
    let item = |sku| json!({ "sku": sku, "pieces": sequence });
    let articles: Vec<_> = skus.iter().map(item).collect();
    let body = json!({ "cart": name, "articles": articles, "gone": false });
    messages(sequence, &[&body.to_string()])
}

pub(super) async fn the_items_follow_the_newest_message_of_their_parent(database: &Database) {
    let recipe = recipe("parent_key").replace("rows =", "delete_when = 'payload.gone'\nrows =");
    let sink = database.open(&recipe, "ORDERS").await;
    let other_daemon = database.open(&recipe, "ORDERS").await;
    let newest = database.newest();
    let items = async |test: &str| {
        let sql = format!("SELECT sku, pieces FROM cart_items {newest} WHERE {test} ORDER BY sku");
        database.sql(&sql).await
    };
    let [first, second, third] = CARTS;

    let batch = [
        cart(1, first, &["a", "b"]),
        cart(2, second, &["c", "d"]),
        cart(3, third, &["e"]),
        cart(5, first, &["b", "f"]),
    ];
    write(&*sink, batch.concat(), &[]).await;
    assert_eq!(
        items("NOT deleted").await,
        ["b|5", "c|2", "d|2", "e|3", "f|5"]
    );
    assert_eq!(items("deleted").await, ["a|"]);

    // An older message adds no row, also after an empty array or a delete.
    let batch = [
        cart(8, second, &[]),
        cart(9, "new", &[]),
        messages(10, &[r#"{"cart":"A","gone":true}"#]),
    ];
    write(&*sink, batch.concat(), &[]).await;
    let late = [
        cart(4, first, &["a", "x"]),
        cart(6, "new", &["y"]),
        cart(7, third, &["z"]),
    ];
    write(&*other_daemon, late.concat(), &[]).await;
    assert_eq!(items("NOT deleted").await, ["b|5", "f|5"]);
    assert_eq!(items("deleted").await, ["a|", "c|", "d|", "e|"]);

    // A message that the table refuses neither ends items nor keeps an older message out.
    let unfit = r#"{"cart":"a","gone":false,"articles":[{"sku":"g","pieces":"many"}]}"#;
    write(&*sink, messages(12, &[unfit]), &[(12, "column pieces")]).await;
    assert_eq!(items("NOT deleted").await, ["b|5", "f|5"]);
    write(&*sink, cart(11, first, &["a"]), &[]).await;
    assert_eq!(items("NOT deleted").await, ["a|11"]);

    // A crash after the first step leaves items without the version of their parent.
    let without_parent = recipe.replace("parent_key = [\"cart\"]", "");
    let crashed = database.open(&without_parent, "ORDERS").await;
    write(&*crashed, cart(13, first, &["h"]), &[]).await;
    assert_eq!(items("NOT deleted").await, ["a|11", "h|13"]);
    write(&*sink, cart(13, first, &["h"]), &[]).await;
    assert_eq!(items("NOT deleted").await, ["h|13"]);
}

#[tokio::test]
async fn two_daemons_that_write_one_parent_at_once_leave_the_newest_items() {
    let database = Database::sqlite();
    let one = database.open(recipe("parent_key"), "ORDERS").await;
    let other = database.open(recipe("parent_key"), "ORDERS").await;
    for older in (1..20).step_by(2) {
        let newer = older + 1;
        tokio::join!(
            write(&*one, cart(newer, "a", &[&format!("n{newer}")]), &[]),
            write(&*other, cart(older, "a", &[&format!("o{older}")]), &[]),
        );
        let alive = "SELECT sku FROM cart_items WHERE NOT deleted";
        assert_eq!(database.sql(alive).await, [format!("n{newer}")]);
    }
}

#[tokio::test]
async fn a_table_in_which_items_cannot_end_is_refused() {
    for (columns, words) in [
        ("pieces integer", "has no column deleted"),
        (
            "pieces integer NOT NULL, deleted boolean",
            "cannot mark items as deleted",
        ),
    ] {
        let database = Database::sqlite();
        let create = format!(
            "CREATE TABLE cart_items (cart text, sku text, {columns}, stream_sequence bigint, \
             stream_created text, item_index integer, PRIMARY KEY (cart, sku))"
        );
        database.sql(&create).await;
        database
            .finding(recipe("parent_key"), "ORDERS", words)
            .await;
    }
}
