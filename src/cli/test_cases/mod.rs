//! `jetsink test`: runs the checks of a configuration on messages and compares the results with the expected ones, in the
//! operator's own CI for example.

mod file;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use jetsink_base::error::chain;
use jetsink_base::text::{counted, on_one_line};
use jetsink_operations::cases::{CaseEvaluator, CaseResult};
use jetsink_operations::finding::FindingReport;
use serde_json::json;

use super::output::{self, Format};
use super::{ConfigFile, Done, EXIT_CONFIG, fail, refuse_input};

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// The TOML file with the cases; see docs/guides/transform.md#checking-rules
    #[arg(value_name = "CASES")]
    cases: PathBuf,
    /// Read no keys: `hash` acts as `mask`, and cases with `assume_signed = true` skip the signature check
    #[arg(long)]
    without_keys: bool,
    /// The output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let settings = arguments.file.load()?.settings;
    let cases = file::read(&arguments.cases).map_err(refuse_input)?;
    let evaluator = CaseEvaluator::open(&settings, arguments.without_keys).map_err(|error| {
        let hint = "if the keys are not available here, add --without-keys: hash then acts as mask, and cases with assume_signed = true skip the signature check";
        fail(EXIT_CONFIG, &format!("cannot load the rules: {}\n{hint}", chain(&error)))
    })?;
    let results: Vec<_> = cases.iter().map(|case| evaluator.evaluate(case)).collect();
    let count = |is_counted: fn(&CaseResult) -> bool| {
        results.iter().filter(|result| is_counted(result)).count()
    };
    let passed = count(|result| result.passed);
    let assumed = count(|result| result.signature_assumed);
    let failed = results.len() - passed;
    let written = match arguments.format {
        Format::Json => output::json_to_stdout(
            &json!({ "cases": results, "passed": passed, "failed": failed, "signatures_assumed": assumed }),
        ),
        Format::Text => {
            let mut text: String = results.iter().map(in_words).collect();
            let cases = counted(results.len(), "case");
            text.push_str(&format!("{cases}: {passed} passed, {failed} failed"));
            if assumed > 0 {
                text.push_str(&format!("; {assumed} without the authenticity check"));
            }
            output::to_stdout(&format!("{text}\n"))
        }
    };
    Ok(if failed == 0 {
        written
    } else {
        ExitCode::FAILURE
    })
}

/// One line for a case, more for a failed one.
fn in_words(case: &CaseResult) -> String {
    let word = if case.passed { "ok  " } else { "FAIL" };
    let assumed = if case.signature_assumed {
        " (signature assumed)"
    } else {
        ""
    };
    let mut text = format!("{word}  {}{assumed}\n", on_one_line(&case.name));
    if case.passed {
        return text;
    }
    let found = case.found.as_ref().map(FindingReport::on_one_line);
    let found = found.or_else(|| case.error.clone()).unwrap_or_default();
    text.push_str(&format!(
        "        expected {}\n        found    {}\n",
        case.expected,
        on_one_line(&found)
    ));
    for difference in &case.differences {
        text.push_str(&format!("        {}\n", difference.text()));
    }
    text
}
