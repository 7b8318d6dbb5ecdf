//! `jetsink sign`: prints the headers that sign a message.

use clap::{ArgGroup, Args, ValueEnum};
use jetsink_base::secret::SecretSource;
use jetsink_message::envelope::SourceNames;
use jetsink_operations::signing::{self, SignError, SigningKeySource};
use jetsink_stages::explain::{Finding, explain};
use serde_json::{Map, Value};

use super::message::{MessageArguments, WithoutPayload};
use super::signing::{KeyArguments, RuleArguments};
use super::{Done, fail, output, refuse_input};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("what").required(true).args(["subject", "message"]))]
pub(super) struct Arguments {
    #[command(flatten)]
    rule: RuleArguments,
    #[command(flatten)]
    key: KeyArguments,
    /// The id of the key in the rule
    #[arg(long, value_name = "ID")]
    key_id: String,
    #[command(flatten)]
    message: MessageArguments,
    /// How to write the headers
    #[arg(long, value_enum, default_value_t = HeaderFormat::Nats)]
    format: HeaderFormat,
}

/// How the headers are written.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum HeaderFormat {
    /// Arguments of `nats pub`, quoted for a shell
    Nats,
    /// One JSON object
    Json,
    /// `Name: value`, one header per line
    Lines,
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let rules = arguments.rule.rules(None)?;
    let mut message = arguments
        .message
        .read(WithoutPayload::StandardInput)
        .map_err(refuse_input)?;
    let source = arguments
        .key
        .clone()
        .source()
        .ok_or(SignError::NoKey)
        .map_err(refuse_input)?;
    if is_named_like_public_key(&source) {
        output::to_stderr(
            "warning: the key file's name ends in .pub; sign with the private key, since no daemon \
             accepts a signature that was made with a public key\n",
        );
    }
    let before = message.headers.len();
    let with = SigningKeySource {
        source,
        key_id: arguments.key_id.clone(),
    };
    signing::sign_message(&mut message, &rules.gate, &with).map_err(refuse_input)?;
    if rules.settings.is_some() {
        // The configuration has the keys, so jetsink can check now whether the daemon would accept the signature.
        let envelope = message.envelope(SourceNames::shared("", ""));
        if let Finding::Fails(rejection) = explain(&rules.gate, &envelope).authenticity {
            let (reason, detail) = (rejection.reason, &rejection.detail);
            let text = format!("the configuration would reject this signature: {reason}: {detail}");
            return Err(fail(1, &text));
        }
    }
    let lines = message.headers.iter().skip(before);
    let lines: Vec<_> = lines
        .map(|(name, value)| (name, String::from_utf8_lossy(value).into_owned()))
        .collect();
    Ok(output::to_stdout(&render(&lines, arguments.format)))
}

/// Any 32 bytes are a valid private Ed25519 key, so only the file's name can show this mistake.
fn is_named_like_public_key(source: &SecretSource) -> bool {
    matches!(source, SecretSource::File(path) if path.extension().is_some_and(|end| end == "pub"))
}

fn render(lines: &[(&str, String)], format: HeaderFormat) -> String {
    match format {
        HeaderFormat::Nats => {
            let arguments: Vec<_> = lines
                .iter()
                .map(|(name, value)| format!("-H {}", output::quoted(&format!("{name}:{value}"))))
                .collect();
            format!("{}\n", arguments.join(" "))
        }
        HeaderFormat::Json => {
            let object: Map<String, Value> = lines
                .iter()
                .map(|(name, value)| ((*name).to_owned(), value.clone().into()))
                .collect();
            format!("{:#}\n", Value::Object(object))
        }
        HeaderFormat::Lines => lines
            .iter()
            .map(|(name, value)| format!("{name}: {value}\n"))
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_key_is_recognized_by_the_name_of_its_file() {
        let is_public = |path: &str| is_named_like_public_key(&SecretSource::File(path.into()));
        assert!(is_public("keys/producer-1.pub"));
        assert!(!is_public("keys.pub/producer-1.key"));
    }

    #[test]
    fn headers_are_one_word_each_for_a_shell() {
        let lines = [("A", "it's".to_owned()), ("B", "$(x) \"y\"".to_owned())];
        assert_eq!(
            render(&lines, HeaderFormat::Nats),
            "-H 'A:it'\\''s' -H 'B:$(x) \"y\"'\n"
        );
        assert_eq!(
            render(&lines, HeaderFormat::Lines),
            "A: it's\nB: $(x) \"y\"\n"
        );
        assert_eq!(
            render(&lines, HeaderFormat::Json),
            "{\n  \"A\": \"it's\",\n  \"B\": \"$(x) \\\"y\\\"\"\n}\n"
        );
    }
}
