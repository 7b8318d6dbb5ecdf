//! Counts the instructions for each message with callgrind. Unlike a rate, the count hardly
//! depends on what else the machine does.

use std::fmt::Write as _;
use std::path::Path;

use jetsink_harness::Settings;
use jetsink_harness::servers::Postgres;

use crate::contestant::Contestant;
use crate::run::Track;
use crate::shared::typed;

/// The run on so many messages is subtracted, and with it the start and the stop.
const FEW: u64 = 10_000;
const MANY: u64 = 50_000;

/// Returns a table in Markdown. The profiles stay in the target folder, for `callgrind_annotate`.
pub(crate) async fn table() -> String {
    let track = Track::prepare(MANY, 1).await;
    track.publish_signed(Contestant::Signed, MANY).await;
    track.publish_typed(MANY).await;
    let postgres = Postgres::start().await;
    let mut text = String::from("| | instructions per message |\n|---|---|\n");
    for contestant in [
        Contestant::Full,
        Contestant::Signed,
        Contestant::TypedColumns,
    ] {
        let profile = format!("callgrind.{}", contestant.name());
        let profile = Path::new(env!("CARGO_TARGET_TMPDIR")).join(profile);
        let mut counts = Vec::new();
        for messages in [FEW, MANY] {
            let sink = if contestant == Contestant::TypedColumns {
                let table = format!("orders_{messages}");
                Settings::parse(&typed::sink(&postgres.url(), &table))
            } else {
                Settings::default()
            };
            let first = MANY - messages + 1;
            counts.push(
                track
                    .count_instructions(contestant, first, &sink, &profile)
                    .await,
            );
        }
        eprintln!("{}: {}", contestant.name(), profile.display());
        let per_message = (counts[1] - counts[0]) / (MANY - FEW);
        writeln!(text, "| {} | {per_message} |", contestant.title()).unwrap();
    }
    text
}

/// The words before the daemon's command.
pub(crate) fn launcher(profile: &Path) -> Vec<String> {
    let output = format!("--callgrind-out-file={}", profile.display());
    vec!["valgrind".into(), "--tool=callgrind".into(), output]
}

/// The sum of all instructions in a profile.
pub(crate) fn read(profile: &Path) -> u64 {
    let text = std::fs::read_to_string(profile).unwrap();
    let summary = text.lines().find_map(|line| line.strip_prefix("summary: "));
    summary
        .expect("callgrind writes a summary")
        .parse()
        .unwrap()
}
