//! `jetsink export`.

mod disturbed;
mod fields;
mod follow;
mod formats;
mod masks;
mod ranges;
mod selection;
mod storing;
mod terminal;

use jetsink_harness::CommandOutput;
use jetsink_harness::shell::Shell;

use crate::guides::blocks;

const GUIDE: &str = include_str!("../../../../docs/guides/export.md");

/// The guide from this heading to the next main heading.
fn guide_section(heading: &str) -> &'static str {
    let (_, rest) = GUIDE.split_once(&format!("# {heading}\n")).unwrap();
    rest.split("\n## ").next().unwrap()
}

/// The first commands below a heading of the guide.
fn guide_commands(heading: &str) -> &'static str {
    blocks(guide_section(heading), "sh")[0]
}

/// The stream sequences of the records that a command has printed.
fn sequences(ran: &CommandOutput) -> Vec<u64> {
    let records = ran.lines().into_iter();
    records
        .map(|record| record["stream_sequence"].as_u64().unwrap())
        .collect()
}

async fn assert_no_consumer(shell: &Shell, stream: &str) {
    let info = shell.client.stream_info(stream).await;
    assert_eq!(info["state"]["consumer_count"], 0);
}
