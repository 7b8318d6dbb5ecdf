//! Runs every command and configuration of the README, Getting started and How it works, in the order of the page.
//!
//! Each line of an `sh` block is a command. A `toml` block is appended to `jetsink.toml`. A `text` or `json` block is what the
//! command before it prints. Any other block fails the test.

use jetsink_harness::recipe::assert_announced;
use jetsink_harness::{Jetsink, Server, ServerPlan, free_port};
use regex::Regex;

use super::{SQLITE, inline_code};

const README: &str = include_str!("../../../README.md");
const GETTING_STARTED: &str = include_str!("../../../docs/getting-started.md");
const HOW_IT_WORKS: &str = include_str!("../../../docs/how-it-works.md");

/// The only commands that are not run, each with the reason.
const NOT_RUN: [(&str, &str); 7] = [
    ("cargo build", "builds jetsink"),
    (
        "cargo install --locked --path .",
        "builds and installs jetsink",
    ),
    (
        r#"cargo install --locked --git "$URL""#,
        "builds and installs jetsink",
    ),
    (
        r#"cargo install --locked --git "$URL" -j 1 --no-default-features --features sqlite"#,
        "builds and installs jetsink",
    ),
    (
        "tests/tools.sh nats-server nats",
        "builds the tools that this test needs before it starts",
    ),
    (
        r#"export PATH="$PWD/target/debug:$PWD/target/tools:$PATH""#,
        "installs the build for one shell, as this test does",
    ),
    ("tests/run.sh", "runs the test suite, and so this test"),
];

/// What the commands that begin like this must print, where the page does not show their output in a block.
const EXPECTED: [(&str, &str); 5] = [
    ("jetsink run --stream", "Backfill complete: 1 stored"),
    ("jetsink check", "0 refusals, 0 warnings"),
    ("jetsink dlq show", "Please ring twice"),
    ("jetsink run -c pipelines", "Backfill complete"),
    ("jetsink export", r#""stream":"ORDERS""#),
];

/// A reader waits between two commands until the first one has worked. `soon` instead runs a command again until it succeeds
/// and prints what is expected, apart from times, generated names and spacing. `daemon` stops a command once it has archived a new order.
/// `cargo` gives the demo the binary under test, so that the demo builds nothing. `terminal` runs a command on a terminal
/// that gets no live count, and answers its question with yes.
const FUNCTIONS: &str = r#"set -m; trap 'kill $(jobs -p) 2>/dev/null' EXIT
    plain() { sed -E 's/[0-9-]{10}T[0-9:.]+Z|[0-9-]{10} [0-9:]{5}|file-.…[0-9a-f]{4}|(file|sqlite)-[0-9a-f]{12}|\/[^ ]*\/orders.db|in [0-9.]+ s\.//g' <<<"$1" | tr -d ' \r\n'; }
    soon() {
        for _ in $(seq 120); do
            output=$(bash -c "$1" 2>&1) && [[ $(plain "$output") == *"$(plain "$2")"* ]] && echo "$output" && return
            sleep 0.5
        done
        printf 'failed: %s\nexpected: %s\n%s\n' "$1" "$2" "$output"
        exit 1
    }
    terminal() { TERM=dumb python3 -c 'import pty, sys; sys.exit(pty.spawn(sys.argv[1:]) != 0)' "$@" <<<y; }
    export -f terminal sqlite3
    cargo() { printf '{"executable":"%s","target":{"name":"jetsink"}}\n' "$(command -v jetsink)"; }
    daemon() {
        id=order-$((++orders))
        nats request orders.new '{"id":"'$id'"}' || exit 1
        bash -c "exec $1" &
        soon "grep -r --include='*.open' $id ." ''
        kill $! && wait $! || { echo "no graceful stop: $1"; exit 1; }
    }
"#;

/// The stream that a page assumes if it does not create one.
const STREAM: &str = "nats stream add ORDERS --subjects 'orders.>' --defaults || exit 1\n";

/// The language and the lines of each fenced block, also of an indented one.
fn fenced(page: &str) -> Vec<(&str, Vec<&str>)> {
    let mut blocks = Vec::new();
    let mut lines = page.lines().map(str::trim_start);
    while let Some(line) = lines.next() {
        assert!(!line.starts_with("~~~"), "write fences with backticks");
        if let Some(language) = line.strip_prefix("```") {
            let block = lines.by_ref().take_while(|line| !line.starts_with("```"));
            blocks.push((language, block.collect()));
        }
    }
    blocks
}

fn without_comment(line: &str) -> &str {
    line.split(" # ").next().unwrap().trim()
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Whether a page shows what only a terminal gets: the progress of a run, or a shortened name.
fn is_from_terminal(command: &str, shown: &str) -> bool {
    command.starts_with("jetsink run --stream") || shown.contains('…')
}

/// The line of the script that runs a command. `shown` is the output that the page shows for it.
fn step(command: &str, shown: Option<&str>) -> String {
    let is_for_the_shell =
        command.ends_with('&') || command.starts_with("kill ") || command.contains("cd ");
    let unchecked = if NOT_RUN.iter().any(|(listed, _)| command == *listed) {
        String::new()
    } else if command.starts_with("nats-server ") {
        // The other commands use the server of the harness. This server only has to start, on a free port.
        let second = command.replacen("nats-server ", "nats-server -p -1 ", 1);
        format!("{second}\nsoon 'cat nats-server.log' 'Server is ready'")
    } else if is_for_the_shell {
        command.to_owned()
    } else if command.starts_with("jetsink run") && !command.contains("--until") {
        format!("daemon {}", quoted(command))
    } else if command == "deploy/quickstart.sh" {
        format!("(export -f cargo; \"$PROJECT\"/{command}) || exit 1")
    } else if let Some(shown) = shown.filter(|shown| is_from_terminal(command, shown)) {
        return format!(
            "soon {} {}",
            quoted(&format!("terminal {command}")),
            quoted(shown)
        );
    } else {
        let listed = EXPECTED
            .iter()
            .find(|(start, _)| command.starts_with(start));
        let expected = shown.or_else(|| listed.map(|found| found.1));
        return format!(
            "soon {} {}",
            quoted(command),
            quoted(expected.unwrap_or_default())
        );
    };
    assert!(shown.is_none(), "the output of `{command}` is not compared");
    unchecked
}

fn script(page: &str) -> String {
    let mut steps = Vec::new();
    let mut is_configuration_unused = false;
    let mut blocks = fenced(page).into_iter().peekable();
    while let Some((language, lines)) = blocks.next() {
        match language {
            "toml" => {
                steps.push(format!(
                    "cat >>jetsink.toml <<'TOML'\n{}\nTOML",
                    lines.join("\n")
                ));
                is_configuration_unused = true;
            }
            "sh" => {
                let output = blocks.next_if(|(language, _)| ["text", "json"].contains(language));
                let mut shown = output.map(|(_, lines)| lines.join("\n"));
                let mut commands = lines.into_iter().map(without_comment).peekable();
                while let Some(command) = commands.next() {
                    if command.starts_with("jetsink run") && !command.contains("--to ") {
                        is_configuration_unused = false;
                    }
                    let output = shown.take_if(|_| commands.peek().is_none());
                    steps.push(step(command, output.as_deref()));
                }
            }
            _ => panic!("nothing runs or compares this block: {lines:#?}"),
        }
    }
    assert!(
        !is_configuration_unused,
        "no `jetsink run` follows the last configuration"
    );
    steps.join("\n")
}

/// Runs a page in an empty folder, with a server of its own. `preparation` comes first.
async fn run(preparation: &str, page: &str) {
    let server = Server::start(&ServerPlan::default()).await;
    let folder = tempfile::tempdir().unwrap();
    let script = format!("{SQLITE}\n{FUNCTIONS}{preparation}{}", script(page))
        .replace(":4222", &format!(":{}", server.port()))
        .replace(":9464", &format!(":{}", free_port()))
        .replace(
            "/tmp/first-try",
            folder.path().join("first-try").to_str().unwrap(),
        );
    let shell = Jetsink::shell(&script)
        .dir(&folder)
        .env("PROJECT", env!("CARGO_MANIFEST_DIR"))
        .env("NATS_URL", server.url());
    assert_announced(&shell.run().await.assert_success().combined(), page);
}

#[tokio::test]
async fn a_newcomer_gets_from_nothing_to_a_redriven_dead_letter() {
    run("", GETTING_STARTED).await;
}

#[tokio::test]
async fn the_readme_stores_a_stream_in_a_table() {
    let order = inline_code(README, r#"{"id":"#);
    let publish = format!("nats request orders.new '{order}' || exit 1\n");
    run(&format!("{STREAM}{publish}"), README).await;
}

#[tokio::test]
async fn the_commands_of_how_it_works_run() {
    run(STREAM, HOW_IT_WORKS).await;
}

#[test]
fn each_exception_and_expectation_is_on_a_page() {
    let blocks = [README, GETTING_STARTED, HOW_IT_WORKS]
        .into_iter()
        .flat_map(fenced);
    let commands: Vec<_> = blocks
        .flat_map(|(_, lines)| lines)
        .map(without_comment)
        .collect();
    for (command, reason) in NOT_RUN {
        assert!(
            commands.contains(&command),
            "`{command}`, which {reason}, is on no page"
        );
    }
    for (start, _) in EXPECTED {
        assert!(
            commands.iter().any(|command| command.starts_with(start)),
            "`{start}` is on no page"
        );
    }
}

/// Prose may name a command, such as `jetsink audit`. A command with flags belongs in a block, where it is run.
#[test]
fn no_command_hides_in_prose() {
    let inline = Regex::new(r"`(?:jetsink|nats) [^`]*\s-[^`]*`").unwrap();
    for page in [README, GETTING_STARTED, HOW_IT_WORKS] {
        assert_eq!(inline.find(page).map(|found| found.as_str()), None);
    }
}

#[test]
#[should_panic(expected = "nothing runs or compares this block")]
fn a_block_in_another_language_fails() {
    script("```bash\njetsink run\n```");
}

#[test]
#[should_panic(expected = "no `jetsink run` follows")]
fn a_configuration_that_nothing_runs_fails() {
    script("```toml\nsink.type = 'stdout'\n```");
}

#[test]
#[should_panic(expected = "does not announce: [\n    \"Warning: a loss")]
fn a_warning_that_the_page_does_not_announce_fails() {
    let output = "0 warnings\n10:00:00Z warning: a pause\nWarning: a loss";
    assert_announced(
        output,
        "jetsink warns of\n\"a pause\". It prints \"a loss\".",
    );
}
