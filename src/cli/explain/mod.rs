//! `jetsink explain`: what a configuration would do with one message, check by check, and what its sink would get.
//! Nothing is connected to or written.

mod asked;
mod encryption;
mod input;
mod row;
mod transform;
mod verdict;

use clap::{ArgGroup, Args};
use jetsink_base::text::{counted, on_one_line};
use jetsink_config::{Effective, Loaded, Settings};
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_message::record::Record;
use jetsink_operations::finding::FindingReport;
use jetsink_sinks_contract::TableRows;
use jetsink_stages::explain::{Explanation, Origin, SignatureRuleFound, explain};
use serde::Serialize;
use serde_json::{Value, json};

pub(super) use self::verdict::Verdict;
use super::flags::OfflineFlags;
use super::message::{MessageArguments, WithoutPayload};
use super::output::{self, Format};
use super::{ConfigFile, Done, refuse_input};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("what").required(true).args(["subject", "message"]))]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    #[command(flatten)]
    message: MessageArguments,
    /// The output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    pipeline: OfflineFlags,
}

/// One field of the metadata.
#[derive(Serialize)]
struct Field {
    name: &'static str,
    value: Option<Value>,
    /// `header`, the rule's key in the configuration, `default`; `None` if the value is not set.
    from: Option<String>,
}

/// One check: the rules that apply, and what it says.
#[derive(Serialize)]
struct Check {
    /// What is asked, where no rule says it.
    asked: Option<String>,
    rules: Vec<Rule>,
    #[serde(flatten)]
    finding: FindingReport,
}

/// One rule that applies.
#[derive(Serialize)]
struct Rule {
    /// Its key in the configuration, with its index.
    rule: String,
    subject: String,
    asked: String,
    /// What this rule alone says; `None` for authenticity, where only one rule applies.
    #[serde(flatten)]
    finding: Option<FindingReport>,
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let Loaded {
        settings,
        effective,
    } = arguments.pipeline.load(&arguments.file)?;
    let message = arguments
        .message
        .read(WithoutPayload::Empty)
        .map_err(refuse_input)?;
    let source = SourceNames::shared(&settings.consumer.stream, &settings.consumer.durable);
    let envelope = message.envelope(source);
    let explanation = explain(&settings.gate, &envelope);
    let metadata = metadata(&envelope, &explanation);
    let checks = [
        ("authenticity", authenticity(&effective, &explanation)),
        ("size", {
            let asked = Some("the limits of size_policy".to_owned());
            Check {
                asked,
                rules: Vec::new(),
                finding: (&explanation.size).into(),
            }
        }),
        ("policy", policy(&settings, &effective, &explanation)),
    ];
    let mut checked = Record::new(Envelope {
        metadata: explanation.metadata.clone(),
        ..envelope.clone()
    });
    let transform = transform::apply(&settings.gate, &mut checked);
    let encryption = encryption::apply(&settings.gate, &mut checked);
    let verdict = Verdict::of(&settings, &envelope);
    Ok(match arguments.format {
        Format::Text => {
            let text = text(
                &envelope,
                &metadata,
                &checks,
                transform.as_ref(),
                encryption.as_ref(),
            );
            output::to_stdout(&format!("{text}\n{}", verdict.text()))
        }
        Format::Json => {
            let [(_, authenticity), (_, size), (_, policy)] = &checks;
            let TableRows { table, rows } = &verdict.table;
            let mqtt = envelope
                .mqtt()
                .map(|mqtt| json!({ "qos": mqtt.qos.number(), "topic": mqtt.topic() }));
            output::json_to_stdout(&json!({
                "message": {
                    "subject": envelope.subject,
                    "payload_bytes": envelope.payload.len(),
                    "header_lines": envelope.headers.len(),
                    "stored_at": envelope.stored_at.rfc3339(),
                    "mqtt": mqtt,
                },
                "metadata": metadata,
                "authenticity": authenticity,
                "size": size,
                "policy": policy,
                "transform": transform,
                "encryption": encryption,
                "verdict": verdict.finding,
                "then": verdict.then,
                "sink": input::json(&verdict.input),
                "table": table,
                "row": rows.first().map_or(&[][..], Vec::as_slice),
                "rows": rows,
            }))
        }
    })
}

fn text(
    envelope: &Envelope,
    metadata: &[Field],
    checks: &[(&str, Check)],
    transform: Option<&transform::Block>,
    encryption: Option<&encryption::Block>,
) -> String {
    let mut text = format!(
        "message         {}, {} of payload, {}, stored at {}\n",
        on_one_line(&envelope.subject),
        counted(envelope.payload.len(), "byte"),
        counted(envelope.headers.len(), "header line"),
        envelope.stored_at.rfc3339()
    );
    if let Some(mqtt) = envelope.mqtt() {
        let topic = mqtt
            .topic()
            .map_or_else(|| "no topic".into(), |topic| on_one_line(&topic));
        text.push_str(&format!(
            "mqtt            {topic}, QoS {}\n",
            mqtt.qos.number()
        ));
    }
    text.push_str("\nmetadata\n");
    for Field { name, value, from } in metadata {
        let value = match value {
            None => "-".to_owned(),
            Some(Value::String(text)) => text.clone(),
            Some(other) => other.to_string(),
        };
        let from = from
            .as_ref()
            .map_or_else(String::new, |from| format!("  [{from}]"));
        text.push_str(&format!("  {name:<18}{}{from}\n", on_one_line(&value)));
    }
    for (name, check) in checks {
        text.push_str(&format!("\n{name:<16}{}\n", check.finding.on_one_line()));
        if let Some(asked) = &check.asked {
            text.push_str(&format!("  checks        {}\n", on_one_line(asked)));
        }
        for Rule {
            rule,
            subject,
            asked,
            finding,
        } in &check.rules
        {
            let (subject, asked) = (on_one_line(subject), on_one_line(asked));
            text.push_str(&format!(
                "  {rule} \"{subject}\"\n    checks      {asked}\n"
            ));
            if let Some(alone) = finding {
                text.push_str(&format!("    result      {}\n", alone.on_one_line()));
            }
        }
    }
    text.extend(transform.map(transform::Block::text));
    text.extend(encryption.map(encryption::Block::text));
    text
}

fn metadata(envelope: &Envelope, explanation: &Explanation) -> Vec<Field> {
    let (metadata, origins) = (&explanation.metadata, explanation.origins);
    let text = |text: &Option<String>| text.clone().map(Value::String);
    let document = |text: &Option<String>| {
        text.as_deref()
            .and_then(|text| serde_json::from_str(text).ok())
    };
    let labels = (!metadata.labels.is_empty()).then(|| metadata.labels.clone().into());
    let id = envelope.message_id();
    let id_from = id.map_or(Origin::Nowhere, |_| Origin::Header);
    let fields = [
        ("message_id", id.map(Into::into), id_from),
        ("priority", text(&metadata.priority), origins.priority),
        (
            "classification",
            text(&metadata.classification),
            origins.classification,
        ),
        ("labels", labels, origins.labels),
        (
            "mission_metadata",
            document(&metadata.mission_metadata),
            origins.mission_metadata,
        ),
        (
            "security_labels",
            document(&metadata.security_labels),
            origins.security_labels,
        ),
    ];
    let fields = fields.into_iter().map(|(name, value, from)| {
        let rules = if name == "security_labels" {
            name
        } else {
            "message_metadata"
        };
        let from = match from {
            Origin::Header => Some("header".to_owned()),
            Origin::Rule(index) => Some(format!("{rules}.rules[{index}]")),
            Origin::Default => Some("default".to_owned()),
            Origin::Nowhere => None,
        };
        Field { name, value, from }
    });
    fields.collect()
}

fn authenticity(effective: &Effective, explanation: &Explanation) -> Check {
    let found = explanation.signature_rule;
    let asked = match found {
        SignatureRuleFound::NotRequired => Some("nothing: message_authenticity is off".to_owned()),
        SignatureRuleFound::None { allowed } => Some(asked::unmatched(allowed)),
        SignatureRuleFound::Rule(_) => None,
    };
    let rules = match found {
        SignatureRuleFound::Rule(index) => {
            asked::rule(effective, "message_authenticity.rules", index, None)
        }
        SignatureRuleFound::NotRequired | SignatureRuleFound::None { .. } => None,
    };
    Check {
        asked,
        rules: rules.into_iter().collect(),
        finding: (&explanation.authenticity).into(),
    }
}

fn policy(settings: &Settings, effective: &Effective, explanation: &Explanation) -> Check {
    let rules: Vec<_> = explanation
        .policy_rules
        .iter()
        .filter_map(|(index, finding)| {
            asked::rule(
                effective,
                "pre_sink_policy.rules",
                *index,
                Some(finding.into()),
            )
        })
        .collect();
    let asked = asked::policy(&settings.gate.policy, rules.is_empty());
    Check {
        asked,
        rules,
        finding: (&explanation.policy).into(),
    }
}
