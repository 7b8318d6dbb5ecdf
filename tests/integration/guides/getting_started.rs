//! Runs the commands of docs/getting-started.md, one after the other.

use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use super::blocks;
use crate::guides::nats_command::folder_of_nats;
use crate::harness::{Server, ServerPlan, free_port, skipped};

const LONG: Duration = Duration::from_secs(240);

/// A text that the output of each of these commands must contain in the end.
const EXPECTED: [(&str, &str); 6] = [
    ("jetsink run --stream", "Backfill complete: 1 stored"),
    ("jetsink check", "0 refusals, 0 warnings"),
    ("curl", "ready"),
    ("cat archive", r#""payload":{"order":17}"#),
    ("jetsink dlq ls", "payload_too_large"),
    ("jetsink dlq redrive", "accepted 1, rejected again 0"),
];

/// A reader waits between two commands until he sees the first one work. Here each command runs again until it succeeds
/// and prints what is expected.
fn script(page: &str) -> String {
    let mut script = String::from(
        r#"set -m; trap 'kill $(jobs -p) 2>/dev/null' EXIT
        soon() {
            for _ in $(seq 200); do
                output=$(bash -c "$1" 2>&1) && [[ $output == *"$2"* ]] && return
                sleep 0.1
            done
            printf 'failed: %s\n%s\n' "$1" "$output"
            exit 1
        }
"#,
    );
    for (command, _) in EXPECTED {
        assert!(
            page.contains(&format!("\n{command}")),
            "{command} is not on the page"
        );
    }
    let quoted = |text: &str| format!("'{}'", text.replace('\'', r"'\''"));
    // The first block is a preview of step 3, and the second builds jetsink and fetches the tools.
    for line in blocks(page, "sh")[2..]
        .iter()
        .flat_map(|block| block.lines())
    {
        if line.starts_with("nats-server ") {
            // The harness has started the server already. `tail` takes its place, so that later jobs keep their numbers.
            script += "tail -f /dev/null &\n";
        } else if line.ends_with('&') || line.starts_with("kill ") || line.contains("cd ") {
            script += &format!("{line}\n");
        } else {
            let expected = EXPECTED
                .iter()
                .find(|(command, _)| line.starts_with(command))
                .map_or("", |found| found.1);
            script += &format!("soon {} {}\n", quoted(line), quoted(expected));
        }
        if line.starts_with("jetsink init") {
            script += &format!(
                "cat >>jetsink.toml <<'TOML'\n{}\nTOML\n",
                blocks(page, "toml")[0]
            );
        }
    }
    script
}

#[tokio::test]
async fn a_newcomer_gets_from_nothing_to_a_redriven_dead_letter() {
    let Some(tools) = folder_of_nats() else {
        skipped("the nats command is not installed (tests/tools.sh brings it)");
        return;
    };
    let server = Server::start(&ServerPlan::default()).await;
    let folder = tempfile::tempdir().unwrap();
    let script = script(include_str!("../../../docs/getting-started.md"))
        .replace(
            "/tmp/first-try",
            folder.path().join("first-try").to_str().unwrap(),
        )
        .replace("4222", &server.port().to_string())
        .replace("9464", &free_port().to_string());
    let own = std::path::Path::new(env!("CARGO_BIN_EXE_jetsink"))
        .parent()
        .unwrap();
    let path = format!(
        "{}:{}:{}",
        own.display(),
        tools.display(),
        std::env::var("PATH").unwrap_or_default()
    );
    let running = Command::new("bash")
        .args(["-c", &script])
        .env("PATH", path)
        .env("NATS_URL", server.url())
        .env_remove("NATS_CONTEXT")
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = timeout(LONG, running)
        .await
        .expect("the commands of the page end")
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stdout)
    );
}
