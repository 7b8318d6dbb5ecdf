//! `jetsink permissions`: prints the permissions that a configuration needs. It does not connect.

use clap::Args;

use super::{ConfigFile, Done, one_of, output};
use crate::base::error::chain;
use crate::jetstream::preflight::{For, block, needed, needed_for_audit};
use crate::nats::apply_context;
use crate::pipeline::plan;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// The command that needs the permissions: `jetsink run` (daemon), `dlq`, `check --connect`,
    /// `consumer` or `audit`
    #[arg(long = "for", value_parser = one_of(TargetCommand::ALL, TargetCommand::as_str), default_value = For::Daemon.as_str())]
    whom: TargetCommand,
}

/// The command whose permissions are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TargetCommand {
    Command(For),
    Audit,
}

impl TargetCommand {
    const ALL: &'static [Self] = &[
        Self::Command(For::Daemon),
        Self::Command(For::DeadLetters),
        Self::Command(For::Check),
        Self::Command(For::Consumer),
        Self::Audit,
    ];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Command(command) => command.as_str(),
            Self::Audit => "audit",
        }
    }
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
    let plans: Vec<_> = settings.pipelines().iter().map(plan).collect();
    let mut text = String::new();
    if whom != TargetCommand::Command(For::Consumer)
        && settings
            .dead_letter
            .as_ref()
            .is_some_and(|letters| letters.stream.is_none())
    {
        text.push_str(
            "# dead_letter.stream is not set: its name is * below; set it, and the block gets smaller\n",
        );
    }
    let needed_by = |plan| match whom {
        TargetCommand::Command(command) => needed(plan, command),
        TargetCommand::Audit => needed_for_audit(plan),
    };
    let mut plans = plans.iter();
    let mut permissions = plans.next().map(needed_by).unwrap_or_default();
    // A daemon can come to run any partition.
    for permission in plans.flat_map(needed_by) {
        if !permissions.contains(&permission) {
            permissions.push(permission);
        }
    }
    text.push_str(&block(&permissions));
    Ok(output::to_stdout(&text))
}
