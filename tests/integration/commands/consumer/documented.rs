//! Runs every command that docs/guides/consumers.md shows.

use jetsink_harness::ServerKind;
use serde_json::json;

use super::prepared;

#[tokio::test]
async fn every_command_of_the_page_does_what_it_says() {
    let page = include_str!("../../../../docs/guides/consumers.md");
    let is_tried = |line: &&str| line.starts_with("jetsink ") && !line.starts_with("jetsink run ");
    let lines = page
        .lines()
        .filter(is_tried)
        .filter(|line| line.contains(" -c "));
    let commands: Vec<Vec<&str>> = lines
        .map(|line| {
            line.split(" #")
                .next()
                .unwrap()
                .split_whitespace()
                .skip(1)
                .collect()
        })
        .collect();
    assert!(commands.len() >= 6, "{commands:?}");
    let (sandbox, mut settings) = prepared(ServerKind::New).await;
    sandbox.durable("A", "w", json!({})).await;
    settings.set("consumer.ack_wait", "90s");
    let mut applied = false;
    for words in commands {
        let end = words.iter().position(|word| *word == "-c").unwrap();
        assert_eq!(words[end + 1], "jetsink.toml");
        let own = [&words[..end], &words[end + 2..]].concat();
        let ran = sandbox.run(&settings, &own).await;
        let expected = match own[..] {
            ["consumer", "plan", ..] if !applied => 2,
            // The test cannot answer a question.
            ["consumer", "apply"] if !applied => 1,
            _ => 0,
        };
        assert_eq!(ran.code, Some(expected), "{own:?}: {ran:?}");
        applied |= own.starts_with(&["consumer", "apply"]) && own.contains(&"--yes");
    }
    assert!(applied);
    assert_eq!(
        sandbox.client.consumer_info("A", "w").await["config"]["ack_wait"],
        90_000_000_000_u64
    );
}
