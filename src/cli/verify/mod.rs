//! `jetsink verify`: whether a message is signed as a rule asks, and whether the checks would accept it.

mod source;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{ArgGroup, Args};
use jetsink_base::error::chain;
use jetsink_message::envelope::{Headers, SourceNames};
use jetsink_operations::finding::{FindingOutcome, FindingReport};
use jetsink_operations::message::OperationMessage;
use jetsink_operations::signing::{self, SigningKeySource};
use jetsink_stages::authenticity::Authenticity;
use jetsink_stages::explain::{SignatureRuleFound, explain};
use serde_json::json;

use self::source::SourceError;
use super::flags::EXIT_USAGE;
use super::message::MessageArguments;
use super::output::{self, Format};
use super::signing::{KeyArguments, RuleArguments, Rules};
use super::{Done, EXIT_CONFIG, EXIT_DATA, EXIT_UNAVAILABLE, fail};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("what").required(true)
    .args(["subject", "message", "stream", "dead_letter", "dead_letter_stream"]))]
pub(super) struct Arguments {
    #[command(flatten)]
    rule: RuleArguments,
    #[command(flatten)]
    key: KeyArguments,
    /// The id of the key that --key-file, --key-env or --key-credential names
    #[arg(long, value_name = "ID", conflicts_with = "config")]
    key_id: Option<String>,
    #[command(flatten)]
    message: MessageArguments,
    /// Read the message from this stream, using the servers in the configuration
    #[arg(
        long,
        value_name = "STREAM",
        requires = "sequence",
        conflicts_with = "algorithm"
    )]
    stream: Option<String>,
    /// Verify the original in a dead letter: a file with its JSON record, `-` for standard input
    #[arg(long, value_name = "FILE")]
    dead_letter: Option<PathBuf>,
    /// Verify the original in a dead letter of this stream, using the servers in the configuration
    #[arg(
        long,
        value_name = "STREAM",
        requires = "sequence",
        conflicts_with = "algorithm"
    )]
    dead_letter_stream: Option<String>,
    /// The sequence of the message or dead letter in its stream; for a multipart dead letter, the
    /// sequences of one or more parts
    #[arg(long, value_name = "N")]
    sequence: Vec<u64>,
    /// Show the bytes that a signature of this message covers
    #[arg(long)]
    show_signed_bytes: bool,
    /// The output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let key = match (arguments.key.clone().source(), &arguments.key_id) {
        (Some(source), Some(key_id)) => Some(SigningKeySource {
            source,
            key_id: key_id.clone(),
        }),
        (None, None) => None,
        (Some(_), None) | (None, Some(_)) => {
            return Err(fail(
                EXIT_USAGE,
                "a key needs both an id (--key-id) and a source (--key-file, --key-env, --key-credential)",
            ));
        }
    };
    let rules = arguments.rule.rules(key.as_ref())?;
    if rules.settings.is_none() && key.is_none() {
        return Err(fail(
            EXIT_USAGE,
            "which key? Give a configuration (-c), or --key-id and --key-file, --key-env or --key-credential",
        ));
    }
    let message = source::read(arguments, rules.settings.as_ref()).map_err(|error| {
        let is_unavailable = matches!(error, SourceError::Server(_));
        fail(
            if is_unavailable {
                EXIT_UNAVAILABLE
            } else {
                EXIT_DATA
            },
            &chain(&error),
        )
    })?;
    Ok(print_result(&message, &rules, arguments))
}

fn print_result(message: &OperationMessage, rules: &Rules, arguments: &Arguments) -> ExitCode {
    let envelope = message.envelope(SourceNames::shared("", ""));
    let explanation = explain(&rules.gate, &envelope);
    let mut checks = vec![(
        "authenticity",
        FindingReport::from(&explanation.authenticity),
    )];
    // Without a configuration only the signature is checked.
    if rules.settings.is_some() {
        checks.extend([
            ("size", (&explanation.size).into()),
            ("policy", (&explanation.policy).into()),
        ]);
    }
    let requires_signature =
        requires_signature(&rules.gate.authenticity, explanation.signature_rule);
    let passes = |finding: &FindingReport| {
        matches!(
            finding.result,
            FindingOutcome::Passes | FindingOutcome::Warns
        )
    };
    let is_valid = requires_signature && checks.iter().all(|(_, finding)| passes(finding));
    let cannot_judge = checks
        .iter()
        .any(|(_, finding)| finding.result == FindingOutcome::CannotJudge);
    let signed_bytes = if arguments.show_signed_bytes {
        signing::signed_bytes(&rules.gate, &envelope)
    } else {
        None
    };
    let signed_bytes = signed_bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let written = match arguments.format {
        Format::Json => {
            let mut result = BTreeMap::from([
                ("valid", json!(is_valid)),
                ("signature_asked", json!(requires_signature)),
            ]);
            result.extend(checks.iter().map(|(name, finding)| (*name, json!(finding))));
            result.extend(signed_bytes.map(|bytes| ("signed_bytes", json!(bytes))));
            output::json_to_stdout(&result)
        }
        Format::Text => {
            let lacks_signature =
                requires_signature && !is_signed(&rules.gate.authenticity, &envelope.headers);
            let mut text = String::from(match (is_valid, lacks_signature) {
                (true, _) => "valid\n",
                (false, true) => "not valid: the message has no signature\n",
                (false, false) => "not valid\n",
            });
            for (name, finding) in &checks {
                text.push_str(&format!("  {name:<14}{}\n", finding.on_one_line()));
            }
            if !requires_signature {
                text.push_str(
                    "  no rule asks for a signature of this subject, so there is none to verify\n",
                );
            }
            if let Some(bytes) = signed_bytes {
                text.push_str(&format!(
                    "signed bytes ({})\n{}\n",
                    bytes.len(),
                    output::on_one_line(&bytes)
                ));
            }
            output::to_stdout(&text)
        }
    };
    match (is_valid, cannot_judge) {
        (true, _) => written,
        (false, true) => ExitCode::from(EXIT_CONFIG),
        (false, false) => ExitCode::FAILURE,
    }
}

/// Whether the message has one of the headers of a signature.
fn is_signed(authenticity: &Authenticity, headers: &Headers) -> bool {
    let Authenticity::Required(settings) = authenticity else {
        return false;
    };
    let names = &settings.headers;
    let names = [&names.algorithm, &names.key_id, &names.signature];
    names
        .iter()
        .any(|name| headers.all_ignoring_case(name).next().is_some())
}

/// Whether a rule asks for a signature.
fn requires_signature(authenticity: &Authenticity, found: SignatureRuleFound) -> bool {
    match (authenticity, found) {
        (Authenticity::Required(settings), SignatureRuleFound::Rule(index)) => settings
            .rules
            .get(index)
            .is_some_and(|rule| rule.signature.is_some()),
        (Authenticity::Required(_) | Authenticity::NotRequired, _) => false,
    }
}
