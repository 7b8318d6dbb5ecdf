//! The examples at the end of `--help`.

use clap::Command;

/// What an example does, and its command line.
type Example = (&'static str, &'static str);

const MANUAL: &str = "`jetsink COMMAND --help` has more examples. The manual is in /usr/share/doc/jetsink,\n\
                      or in docs/ of the source.";

/// The examples of each command.
#[rustfmt::skip]
const EXAMPLES: &[(&str, &[Example])] = &[
    ("jetsink", &[
        ("Check ./jetsink.toml, also against the server", "jetsink check --connect"),
        ("Create the dead-letter stream, once", "jetsink dlq init"),
        ("Run the daemon", "jetsink run"),
        ("Watch it from another terminal", "jetsink top"),
    ]),
    ("jetsink status", &[
        ("The daemon that runs this file", "jetsink status -c orders.toml"),
        ("A line for each pipeline of a folder", "jetsink status -c pipelines/"),
        ("One pipeline of the daemon at an address", "jetsink status 10.0.0.7:9464 --pipeline orders"),
        ("For scripts", "jetsink status localhost:9464 --format json"),
    ]),
    ("jetsink top", &[
        ("The pipelines of a folder; q quits", "jetsink top -c pipelines/"),
        ("The daemon at an address", "jetsink top localhost:9464"),
    ]),
    ("jetsink check", &[
        ("Without a server", "jetsink check -c orders.toml"),
        ("With the server, for scripts", "jetsink check -c orders.toml --connect --format json"),
    ]),
    ("jetsink permissions", &[
        ("What the daemon needs", "jetsink permissions -c orders.toml"),
        ("What an operator needs to handle dead letters", "jetsink permissions -c orders.toml --for dlq"),
    ]),
    ("jetsink show-config", &[
        ("The settings after defaults and environment variables", "jetsink show-config -c orders.toml"),
        ("A schema for completion in an editor", "jetsink show-config --schema > jetsink.schema.json"),
    ]),
    ("jetsink keygen", &[
        ("A key pair", "jetsink keygen --algorithm ed25519 --out producer.key --public producer.pub"),
        ("A shared key", "jetsink keygen --algorithm hmac-sha256 --key-id shop --out shop.key"),
        ("A key pair for encryption", "jetsink keygen --algorithm x25519 --key-id archive --out archive.key --public archive.pub"),
    ]),
    ("jetsink decrypt", &[
        ("Records of the file sink, with an old and a new key", "jetsink decrypt --key 2026.key --key 2027.key orders.ndjson"),
        ("The body in the file of one message", "jetsink decrypt --key archive.key --raw 42.json > body.bin"),
    ]),
    ("jetsink sign", &[
        ("Sign a body by the rule for its subject", "jetsink sign --key-id shop --key-file shop.key --subject orders.eu --payload order.json"),
    ]),
    ("jetsink verify", &[
        ("A message in a stream", "jetsink verify -c orders.toml --stream ORDERS --sequence 42"),
        ("The original of a dead letter", "jetsink verify -c orders.toml --dead-letter-stream DLQ --sequence 7"),
    ]),
    ("jetsink test", &[
        ("Run the cases", "jetsink test -c orders.toml cases.toml"),
        ("In CI, where the keys are not available", "jetsink test -c orders.toml cases.toml --without-keys"),
    ]),
    ("jetsink explain", &[
        ("What would happen to this message", "jetsink explain -c orders.toml --subject orders.eu --payload order.json"),
    ]),
    ("jetsink columns", &[
        ("From the newest 5,000 messages", "jetsink columns -c orders.toml --messages 5000"),
    ]),
    ("jetsink consumer", &[
        ("Compare the durable with the file", "jetsink consumer plan -c orders.toml"),
        ("Then change it", "jetsink consumer apply -c orders.toml"),
    ]),
    ("jetsink consumer show", &[
        ("The durable's settings and position", "jetsink consumer show -c orders.toml"),
    ]),
    ("jetsink consumer plan", &[
        ("Exit code 2 means that there are changes", "jetsink consumer plan -c orders.toml"),
    ]),
    ("jetsink consumer apply", &[
        ("Without a confirmation, as in a deployment", "jetsink consumer apply -c orders.toml --yes"),
    ]),
    ("jetsink config", IMPORT),
    ("jetsink config import", IMPORT),
    ("jetsink completions", &[
        ("Bash", "jetsink completions bash > ~/.local/share/bash-completion/completions/jetsink"),
        ("Fish", "jetsink completions fish > ~/.config/fish/completions/jetsink.fish"),
    ]),
];

const IMPORT: &[Example] = &[(
    "Translate a file of nats-sinks",
    "jetsink config import config.json > jetsink.toml",
)];

/// Adds the examples to the top-level command and to its subcommands.
pub(super) fn add_to(command: Command) -> Command {
    add_below("jetsink", command)
}

fn add_below(path: &str, command: Command) -> Command {
    let command = command.mut_subcommands(|subcommand| {
        let path = format!("{path} {}", subcommand.get_name());
        add_below(&path, subcommand)
    });
    let Some((_, examples)) = EXAMPLES.iter().find(|(name, _)| *name == path) else {
        return command;
    };
    let mut text = "Examples:".to_owned();
    for (purpose, line) in *examples {
        text.push_str(&format!("\n  # {purpose}\n  {line}"));
    }
    if path == "jetsink" {
        text.push_str(&format!("\n\n{MANUAL}"));
    }
    command.after_help(text)
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn every_example_is_a_valid_call_of_its_command() {
        for (path, examples) in EXAMPLES {
            for (_, line) in *examples {
                let words = line.split(' ').take_while(|word| *word != ">");
                let parsed = Cli::try_parse_from(words);
                assert!(
                    line.starts_with(path) && parsed.is_ok(),
                    "{line}: {parsed:?}"
                );
            }
        }
    }
}
