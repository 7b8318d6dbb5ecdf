//! `jetsink columns`: samples the stream without consuming it, and proposes `columns` with types.

use std::sync::Arc;
use std::time::Duration;

use clap::Args;

use super::{ConfigFile, Done, EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, connect, fail, output};
use crate::base::error::chain;
use crate::operations::columns::Proposer;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// How many messages to read
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..))]
    messages: u64,
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let loaded = arguments.file.load()?;
    let proposer = Proposer::open(&loaded).map_err(|error| fail(EXIT_CONFIG, &chain(&error)))?;
    let mut settings = loaded.settings;
    let proposal = block_on(async {
        let connection = connect(&mut settings, "columns", Arc::new(())).await?;
        let proposal = proposer
            .propose(&connection, &settings, arguments.messages)
            .await;
        connection.close(CLOSE_TIMEOUT).await;
        proposal
    })?;
    let proposal = proposal.map_err(|error| fail(EXIT_UNAVAILABLE, &chain(&error)))?;
    Ok(output::to_stdout(&proposal))
}
