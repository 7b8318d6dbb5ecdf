//! `jetsink permissions`: prints the permissions that a configuration needs. It does not connect.

use clap::Args;

use super::{ConfigFile, Done, one_of, output};
use crate::base::error::chain;
use crate::jetstream::preflight::{For, block, needed};
use crate::nats::apply_context;
use crate::pipeline::plan;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// For which command: `jetsink run` (daemon), `dlq`, `check --connect` or `consumer`
    #[arg(long = "for", value_parser = one_of(For::ALL, For::as_str), default_value_t = For::Daemon)]
    whom: For,
}

pub(super) fn print(arguments: &Arguments) -> Done {
    let mut settings = arguments.file.load()?.settings;
    if let Some(context) = settings.context.clone()
        && let Err(error) = apply_context(&context, &mut settings.connection)
    {
        // The context may set a prefix or a domain. If it is missing on this machine, the command goes on without it.
        output::to_stderr(&format!(
            "warning: without the context {context}: {}\n",
            chain(&error)
        ));
    }
    let whom = arguments.whom;
    let plan = plan(&settings);
    let mut text = String::new();
    if whom != For::Consumer
        && plan
            .dead_letters
            .as_ref()
            .is_some_and(|letters| letters.stream.is_none())
    {
        text.push_str(
            "# dead_letter.stream is not set: its name is * below; set it, and the block gets smaller\n",
        );
    }
    text.push_str(&block(&needed(&plan, whom)));
    Ok(output::to_stdout(&text))
}
