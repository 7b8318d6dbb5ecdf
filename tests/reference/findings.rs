//! Renders docs/reference/findings.md from the doc comments of the finding codes.

use jetsink_diagnostics::Code;
use regex::Regex;

use crate::links::with_links;
use crate::read_page;

const SOURCE: &str = "src/diagnostics/code.rs";

const INTRODUCTION: &str = "# Findings

<!-- This page is generated from src/diagnostics/code.rs: see tests/reference/main.rs. -->

`jetsink check --connect` reports findings about the server, the stream, the durable, the rules and the destination. The
daemon runs most of these checks at startup and logs the same codes. Each finding has one of three levels:

- A **refusal** prevents the pipeline from starting. For `jetstream_silent`, `permission_missing` and `ack_wait_unusable`,
  the daemon waits and is not ready until the cause is removed.
- A **warning** means that the pipeline starts, but can lose or repeat messages, or stall.
- An **info** does not affect the start. In a terminal, `check` shows the routine ones only with `--verbose`.

The printed finding has the settings and figures of your case, and usually a remedy.

| code | level | meaning |
|---|---|---|
";

pub(crate) fn render() -> String {
    let source = read_page(SOURCE);
    let mut codes: Vec<_> = Code::ALL.iter().map(|code| code.as_str()).collect();
    codes.sort_unstable();
    let rows: String = codes.iter().filter_map(|code| row(code, &source)).collect();
    format!("{INTRODUCTION}{rows}")
}

/// `None` for a code without levels, which only a running pipeline reports.
fn row(code: &str, source: &str) -> Option<String> {
    let pattern = format!(r#"(?<comment>(?: +/// .*\n)+) +\S+ = "{code}"(?:, "(?<levels>.+)")?"#);
    let declaration = Regex::new(&pattern)
        .unwrap()
        .captures(source)
        .unwrap_or_else(|| panic!("{code} has no doc comment in {SOURCE}"));
    let levels = declaration.name("levels")?.as_str();
    let words: Vec<_> = declaration["comment"]
        .split_whitespace()
        .filter(|word| *word != "///")
        .collect();
    let meaning = with_links(&words.join(" "));
    Some(format!("| `{code}` | {levels} | {meaning} |\n"))
}
