//! The flags with which the line of `jetsink run` can be repeated as an audit.

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};
use jetsink_sinks::setting_flags::FORMATS;

use crate::output::Format;

/// The values of `--format` that are for the report. Files of `text` cannot be audited anyway.
const REPORT_FORMATS: [&str; 2] = ["text", "json"];

#[derive(Debug, Args)]
pub(super) struct FormatFlags {
    /// The format of the report. With --to, also the format of the stored files, such as parquet;
    /// repeat the flag to give both
    #[arg(long, default_value = "text", value_parser = formats())]
    format: Vec<String>,
    /// The same as --format json
    // Unlike in other commands, this flag can stand beside `--format`.
    #[arg(long)]
    json: bool,
}

fn formats() -> PossibleValuesParser {
    let of_report = REPORT_FORMATS.map(PossibleValue::new);
    let of_files = FORMATS.into_iter().filter(|format| is_of_files(format));
    let of_files = of_files.map(|format| PossibleValue::new(format).hide(true));
    PossibleValuesParser::new(of_report.into_iter().chain(of_files))
}

fn is_of_files(format: &str) -> bool {
    !REPORT_FORMATS.contains(&format)
}

impl FormatFlags {
    pub(super) fn of_report(&self) -> Format {
        if self.json || self.format.iter().any(|format| format == "json") {
            Format::Json
        } else {
            Format::Text
        }
    }

    pub(super) fn of_files(&self) -> Option<&str> {
        let mut formats = self.format.iter().map(String::as_str);
        formats.rfind(|format| is_of_files(format))
    }
}

/// These flags say how a run begins and ends, so an audit ignores them.
#[derive(Debug, Args)]
pub(super) struct IgnoredFlags {
    #[arg(long, hide = true, requires = "to")]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    dlq_init: Option<bool>,
    #[arg(long, hide = true, requires = "to")]
    until_end: bool,
    #[arg(long, hide = true, requires = "to")]
    until_sequence: Option<u64>,
    #[arg(long, hide = true, requires = "to")]
    until: Option<String>,
}
