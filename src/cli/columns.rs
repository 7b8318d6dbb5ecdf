//! `jetsink columns`: samples the stream without consuming it, and proposes `columns` with types.

use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{ArgGroup, Args};

use super::flags::PipelineFlags;
use super::{
    ConfigFile, Done, EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, connect, fail, folder, output,
    report,
};
use crate::base::error::chain;
use crate::config::Settings;
use crate::config::draft::Draft;
use crate::operations::columns::{Proposal, Proposer};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const CANNOT_APPEND: &str = "these lines cannot be appended to the configuration, because it already has \
    columns, is not TOML, or has the sink in an inline table or not at all; add the columns by hand";

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("pipeline").args(["config", "to"])))]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// How many messages to read
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..))]
    messages: u64,
    #[command(flatten)]
    flags: PipelineFlags,
}

pub(super) fn run(arguments: &Arguments) -> Done {
    if let Some(draft) = arguments.flags.draft()? {
        let proposal = propose(draft.settings()?, arguments.messages)?;
        return Ok(output::to_stdout(&proposal.text));
    }
    let path = &arguments.file.config;
    if arguments.file.is_folder() {
        return Err(folder::refuse(path));
    }
    let environment = arguments.file.environment(Vec::new());
    let draft = Draft::load(path, &environment).map_err(|error| {
        report(&error);
        ExitCode::from(EXIT_CONFIG)
    })?;
    let Proposal { text, without_rows } =
        propose(draft.loaded.settings.clone(), arguments.messages)?;
    let proposal = without_rows
        .filter(|other| !draft.can_append(&text) && draft.can_append(other))
        .unwrap_or(text);
    if !draft.can_append(&proposal) {
        if is_standard_output(path) {
            let text = format!("{proposal}\nThe file is unchanged: {CANNOT_APPEND}.");
            return Err(fail(EXIT_CONFIG, &text));
        }
        output::to_stderr(&format!("note: {CANNOT_APPEND}\n"));
    }
    Ok(output::to_stdout(&proposal))
}

fn propose(mut settings: Settings, messages: u64) -> Result<Proposal, ExitCode> {
    let proposer = Proposer::open(&settings).map_err(|error| fail(EXIT_CONFIG, &chain(&error)))?;
    let proposal = block_on(async {
        let connection = connect(&mut settings, "columns", Arc::new(())).await?;
        let proposal = proposer.propose(&connection, &settings, messages).await;
        connection.close(CLOSE_TIMEOUT).await;
        proposal
    })?;
    proposal.map_err(|error| fail(EXIT_UNAVAILABLE, &chain(&error)))
}

/// Whether the shell has redirected standard output to this file.
fn is_standard_output(path: &Path) -> bool {
    let is_same = || {
        let output = std::fs::File::from(std::io::stdout().as_fd().try_clone_to_owned()?);
        let output = output.metadata()?;
        let file = path.metadata()?;
        std::io::Result::Ok(output.dev() == file.dev() && output.ino() == file.ino())
    };
    is_same().unwrap_or(false)
}
