//! Runs the recipes of docs/guides/transform.md.

use serde_json::{Value, json};

use super::blocks;
use super::transform::outcome_in;

const PAGE: &str = include_str!("../../../docs/guides/transform.md");
const PIPELINE: &str = r#"
nats.servers = ["nats://127.0.0.1:4222"]
consumer = { stream = "ORDERS", durable = "archive" }
sink.type = "stdout"
"#;

/// The section of the page that has the recipes.
pub(super) fn section() -> &'static str {
    let (_, rest) = PAGE.split_once("\n## Recipes\n").unwrap();
    rest.split_once("\n## ").unwrap().0
}

/// The text after the label with which a line of the example begins.
fn labelled<'a>(example: &'a str, label: &str) -> Option<&'a str> {
    let mut lines = example.lines();
    lines.find_map(|line| Some(line.strip_prefix(label)?.trim_start()))
}

#[tokio::test]
async fn each_recipe_has_at_most_two_lines_and_gives_what_the_page_shows() {
    let rules = blocks(section(), "toml");
    let examples = blocks(section(), "text");
    assert_eq!((rules.len(), examples.len()), (11, 11));
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let write = |name: &str, text: &str| std::fs::write(folder.join(name), text).unwrap();

    let mut configuration = PIPELINE.to_owned();
    let mut cases = String::new();
    for (index, (rule, example)) in rules.iter().zip(&examples).enumerate() {
        assert!(rule.lines().count() <= 2, "{rule}");
        configuration += &format!("[[transform.rules]]\nsubject = 'r.{index}'\n{rule}\n");
        let before = labelled(example, "before").unwrap();
        let after = labelled(example, "after").unwrap();
        cases += &format!(
            "[[case]]\nname = '{index}'\nsubject = 'r.{index}'\nexpect = 'pass'\n\
             payload = '{before}'\nstored_payload = '{after}'\n"
        );
        if let Some((name, value)) =
            labelled(example, "header").and_then(|line| line.split_once(": "))
        {
            cases += &format!("stored_headers.{name} = '{value}'\n");
        }
    }
    write("jetsink.toml", &configuration);
    write("cases.toml", &cases);
    let (has_passed, report) = outcome_in(folder, "test cases.toml").await;
    assert!(has_passed && report.contains("11 passed"), "{report}");

    write(
        "cases.toml",
        &cases.replace("Customer = '17'", "Customer = '18'"),
    );
    let (has_passed, report) = outcome_in(folder, "test cases.toml").await;
    assert!(
        !has_passed && report.contains("stored_headers.X-Customer: expected"),
        "{report}"
    );

    write("body.json", labelled(examples[2], "before").unwrap());
    let explain = "explain --subject r.2 --payload body.json --format json";
    let explained: Value = serde_json::from_str(&outcome_in(folder, explain).await.1).unwrap();
    let transform = &explained["transform"];
    assert_eq!(transform["steps"][0]["step"], "set_headers");
    assert_eq!(transform["record"]["headers"]["X-Customer"], json!(["17"]));
}

#[tokio::test]
async fn the_recipe_for_card_numbers_hides_each_usual_spelling() {
    let mut lines = section().lines();
    let recipe = lines.find(|line| line.starts_with("set.note")).unwrap();
    let mut cases = String::new();
    for (note, expected) in [
        ("4111111111111111", "****1111"),
        ("4222222222222", "****2222"),
        ("4222 2222 2222 2", "****222 2"),
        ("3782 822463 10005", "****0005"),
        ("5555-5555-5555-4444", "****4444"),
        ("5555\u{a0}5555\u{a0}5555\u{a0}4444", "****4444"),
        ("6205 5000 0000 0000 004", "****0 004"),
        (
            "no.4111111111111111, 5555555555554444.",
            "no.****1111, ****4444.",
        ),
        ("order 12345678 4111111111111111", "order ****1111"),
        (
            "call 030 1234567 on 2027-01-04",
            "call 030 1234567 on 2027-01-04",
        ),
    ] {
        cases += &format!(
            "[[case]]\nname = '{note}'\nsubject = 'a'\nexpect = 'pass'\n\
             payload = '{{\"note\":\"{note}\"}}'\nstored_payload = '{{\"note\":\"{expected}\"}}'\n"
        );
    }
    let folder = tempfile::tempdir().unwrap();
    let configuration = format!("{PIPELINE}[[transform.rules]]\n{recipe}\n");
    std::fs::write(folder.path().join("jetsink.toml"), configuration).unwrap();
    std::fs::write(folder.path().join("cases.toml"), cases).unwrap();
    let (has_passed, report) = outcome_in(folder.path(), "test cases.toml").await;
    assert!(has_passed && report.contains("10 passed"), "{report}");
}
