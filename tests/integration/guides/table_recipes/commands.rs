//! `explain`, `test` and `check`, which need no database.

use super::database::Database;
use super::items::order;
use super::recipe;
use crate::guides::transform::outcome_in;

const SOURCE: &str = "[nats]\nservers = ['nats://127.0.0.1:4222']\n\
                      [consumer]\nstream = 'ORDERS'\ndurable = 'lines'\n";

#[tokio::test]
async fn explain_and_test_show_the_table_and_the_rows() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let write = |name: &str, text: &str| std::fs::write(folder.join(name), text).unwrap();
    let consumer = format!("{SOURCE}[sink]\ntype = 'postgres'\n");
    write(
        "jetsink.toml",
        &format!("{consumer}{}", recipe("rows = \"payload.items\"")),
    );
    // What `show-config` prints must mean the same.
    let (_, shown) = outcome_in(folder, "show-config").await;
    write("jetsink.toml", &shown);

    write("order.json", &order(7, &["a", "b"]));
    let (_, explained) =
        outcome_in(folder, "explain --subject orders.eu --payload order.json").await;
    for words in ["table           lines\n", "row 2 of 2\n", "item_index"] {
        assert!(explained.contains(words), "{explained}");
    }
    let cases = recipe("[[case]]");
    write("cases.toml", cases);
    let (has_passed, report) = outcome_in(folder, "test cases.toml").await;
    assert!(has_passed && report.contains("2 passed"), "{report}");
    write("cases.toml", &cases.replace("cents = 90", "cents = 91"));
    let (has_passed, report) = outcome_in(folder, "test cases.toml").await;
    assert!(
        !has_passed && report.contains("rows[1].cents: expected"),
        "{report}"
    );
}

#[tokio::test]
async fn check_refuses_settings_that_would_drop_items_or_deletes() {
    let folder = tempfile::tempdir().unwrap();
    for (lines, words) in [
        ("columns.a = 'item.a'", "rows is not set"),
        ("columns.a = 'paylod.a + 1'", "did you mean payload?"),
        ("rows = 'payload.items'", "no column reads item"),
        ("rows = 'item'\ncolumns.a = 'item'", "must give the array"),
        (
            "rows = 'payload'\ncolumns.item_index = 'item.a'",
            "item_index itself",
        ),
        (
            "rows = 'payload'\nkey = ['s']\ncolumns = { a = 'item', s = 'subject' }",
            "only the last item",
        ),
        ("delete_when = 'true'", "needs a key"),
        (
            "delete_when = 'true'\nkey = ['a']\ncolumns = { a = 'subject', deleted = 'true' }",
            "deleted itself",
        ),
        (
            "rows = 'payload.a'\nkey = ['i', 'p']\nparent_key = ['p']\n\
             columns = { i = 'item', p = { from = 'subject', type = 'text' } }",
            "must be the beginning of key",
        ),
        (
            "rows = 'payload.a'\nkey = ['i']\nparent_key = ['i']\ncolumns.i = { from = 'item', type = 'text' }",
            "has no value for an empty array",
        ),
        (
            "rows = 'payload.a'\nkey = ['p', 'i']\nparent_key = ['p']\ncolumns = { i = 'item', p = 'subject' }",
            "needs a type",
        ),
        ("tables = ['t']", "write a template"),
    ] {
        let recipe = format!("{SOURCE}[sink.postgres]\ntable = 't'\n{lines}");
        let text = Database::sqlite().settings(&recipe).text();
        std::fs::write(folder.path().join("jetsink.toml"), text).unwrap();
        let (is_valid, report) = outcome_in(folder.path(), "check").await;
        assert!(!is_valid && report.contains(words), "{lines}: {report}");
    }
}

#[tokio::test]
async fn braces_in_the_table_are_a_template_only_with_tables() {
    let folder = tempfile::tempdir().unwrap();
    let routed = recipe("tables = ");
    let (literal, _) = routed.split_once("tables = ").unwrap();
    for (recipe, is_literal) in [(routed, false), (literal, true)] {
        let text = format!("{SOURCE}[sink]\ntype = 'postgres'\n{recipe}");
        std::fs::write(folder.path().join("jetsink.toml"), text).unwrap();
        let (is_valid, report) = outcome_in(folder.path(), "check").await;
        assert_eq!(is_valid, !is_literal, "{report}");
        assert_eq!(report.contains("braces"), is_literal, "{report}");
    }
}
