//! `jetsink audit -c DIRECTORY`: audits one pipeline after another, and prints a line for each.

use std::process::ExitCode;

use jetsink_base::error::chain;
use jetsink_base::text::{json_for_terminal, on_one_line};
use jetsink_config::directory::Checked;
use jetsink_operations::audit::AuditRequest;
use serde_json::{Value, json};

use super::print::Printer;
use super::{Arguments, audit};
use crate::output::{self, Format};
use crate::{Done, EXIT_CONFIG, block_on, directory};

/// The result of one pipeline, in both formats.
struct PipelineAudit {
    code: u8,
    text: String,
    json: Value,
}

impl PipelineAudit {
    fn failed(code: u8, error: &str) -> Self {
        Self {
            code,
            text: format!("failed: {error}"),
            json: json!({ "clean": false, "error": error }),
        }
    }

    fn into_line(mut self, name: &str, format: Format) -> String {
        match format {
            Format::Text => format!("{name}: {}\n", on_one_line(&self.text)),
            Format::Json => {
                if let Some(fields) = self.json.as_object_mut() {
                    fields.insert("pipeline".into(), name.into());
                }
                json_for_terminal(&self.json.to_string()) + "\n"
            }
        }
    }
}

/// Returns the highest exit code of the pipelines.
pub(super) fn run(arguments: &Arguments, request: &AuditRequest) -> Done {
    directory::refuse_flags(&[
        ("--sequence", arguments.sequence.is_some()),
        ("--repair", !arguments.repair.is_empty()),
        ("--fill", !arguments.fill.is_empty()),
        ("--partition", arguments.partition.is_given()),
        ("--set", !arguments.flags.assignments()?.is_empty()),
    ])?;
    let path = &arguments.file.config;
    let directory = directory::load_usable(path)?;
    directory::require_sink(&directory, "an audit")?;
    let mut highest = 0;
    for (name, file) in &directory.pipelines {
        let result = audit_file(arguments, request, file)?;
        highest = result.code.max(highest);
        let printed = output::to_stdout(&result.into_line(name, arguments.format.of_report()));
        if printed != ExitCode::SUCCESS {
            return Err(printed);
        }
    }
    if highest != 0 && arguments.format.of_report() == Format::Text {
        let file = path.join("NAME.toml");
        output::to_stderr(&format!(
            "For the full report of a pipeline, pass -c {}.\n",
            file.display()
        ));
    }
    Ok(ExitCode::from(highest))
}

fn audit_file(
    arguments: &Arguments,
    request: &AuditRequest,
    file: &Checked,
) -> Result<PipelineAudit, ExitCode> {
    let settings = match file {
        Ok(file) => file.loaded.settings.clone(),
        Err(error) => return Ok(PipelineAudit::failed(EXIT_CONFIG, &error.brief())),
    };
    if settings.consumer.watches() {
        return Ok(PipelineAudit {
            code: 0,
            text: "skipped: it is a watcher".into(),
            json: json!({ "skipped": true }),
        });
    }
    let report = match block_on(Box::pin(audit(arguments, request, settings)))? {
        Ok(report) => report,
        Err(error) => return Ok(PipelineAudit::failed(error.exit_code(), &chain(&error))),
    };
    let printer = Printer {
        report: &report,
        is_clean: arguments.is_clean(&report),
        repair_command: None,
    };
    Ok(PipelineAudit {
        code: u8::from(!printer.is_clean),
        text: printer.line(),
        json: printer.json(),
    })
}
