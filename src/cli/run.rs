//! `jetsink run`.

use clap::Args;

use super::{ConfigFile, Done, EXIT_CONFIG, fail};
use crate::nats::BindMode;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// The same as consumer.apply = true: with consumer.mode = "reconcile", carry out the plan for the durable at start
    #[arg(long)]
    apply: bool,
}

pub(super) fn run(arguments: &Arguments) -> Done {
    if arguments.file.is_folder() {
        return super::folder::run(&arguments.file.config, arguments.apply);
    }
    let mut loaded = arguments.file.load()?;
    if arguments.apply && loaded.settings.consumer.mode != BindMode::Reconcile {
        return Err(fail(
            EXIT_CONFIG,
            "jetsink run: --apply needs consumer.mode = \"reconcile\"",
        ));
    }
    loaded.settings.consumer.apply |= arguments.apply;
    Ok(crate::daemon::run(arguments.file.config.clone(), loaded))
}
