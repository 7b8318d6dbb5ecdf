//! Writes the answers of `jetsink consumer`.

use std::process::ExitCode;

use serde_json::{Value, json};

use crate::base::text::counted;
use crate::cli::output::{self, Format};
use crate::nats::{
    Applied, ConsumerPlan, ConsumerSettings, Outcome, Verdict, in_words, named_fields,
};

/// Shows the plan or, once it is carried out, the result. JSON has both.
pub(super) fn print_plan(
    settings: &ConsumerSettings,
    plan: &ConsumerPlan,
    format: Format,
    outcome: Option<&Outcome>,
) -> ExitCode {
    match (format, outcome.map(|outcome| outcome.applied)) {
        (Format::Json, _) => output::json_to_stdout(&plan_value(settings, plan, outcome)),
        (Format::Text, None | Some(Applied::Nothing)) => {
            output::to_stdout(&plan_text(settings, plan))
        }
        (Format::Text, Some(applied)) => output::to_stdout(&format!(
            "the durable was {applied}, and is what the file says\n"
        )),
    }
}

fn plan_value(
    settings: &ConsumerSettings,
    plan: &ConsumerPlan,
    outcome: Option<&Outcome>,
) -> Value {
    let fields = plan.fields.iter().map(|field| {
        json!({ "field": field.field, "verdict": field.verdict.as_str(), "server": field.server, "file": field.file,
                "why": field.why })
    });
    // A creation is planned in the server's names. Programs find each field under its key in the file too.
    let named = if plan.creates() {
        named_fields(settings)
    } else {
        Vec::new()
    };
    let aliases = named
        .into_iter()
        .filter(|(key, _)| plan.fields.iter().all(|planned| planned.field != *key));
    let aliases = aliases.map(|(key, value)| {
        json!({ "field": key, "verdict": Verdict::Change.as_str(), "server": null, "file": value, "why": null })
    });
    let mut value = json!({
        "stream": settings.stream,
        "durable": settings.durable,
        "exists": !plan.creates(),
        "fields": fields.chain(aliases).collect::<Vec<_>>(),
        "changes": plan.changes().count(),
        "refusals": plan.refusals().count(),
    });
    if let (Some(outcome), Some(object)) = (outcome, value.as_object_mut()) {
        object.insert("applied".into(), json!(outcome.applied.as_str()));
        object.insert("passed_over".into(), json!(outcome.passed_over.is_some()));
    }
    value
}

fn plan_text(settings: &ConsumerSettings, plan: &ConsumerPlan) -> String {
    let (changes, refusals) = (plan.changes().count(), plan.refusals().count());
    let state = match (plan.creates(), refusals) {
        (true, 0) => " does not exist and would be created",
        (true, _) => " does not exist",
        (false, _) => "",
    };
    let mut text = format!(
        "durable {} of stream {}{state}\n",
        settings.durable, settings.stream
    );
    for field in &plan.fields {
        let word = if field.verdict.is_refusal() {
            "refused"
        } else if field.verdict == Verdict::Change && plan.creates() {
            "new"
        } else {
            field.verdict.as_str()
        };
        text.push_str(&format!(
            "  {word:<8} {}\n",
            output::on_one_line(&field.text())
        ));
    }
    text.push_str(&match (changes, refusals) {
        (0, 0) => "nothing to do\n".to_owned(),
        (changes, 0) => format!("{}\n", counted(changes, "change")),
        (changes, refusals) => {
            format!(
                "{}, {refusals} refused: nothing will be changed\n",
                counted(changes, "change")
            )
        }
    });
    text
}

/// Shows the answer of the server to `CONSUMER.INFO`.
pub(super) fn print_standing(
    settings: &ConsumerSettings,
    mut info: Value,
    format: Format,
) -> ExitCode {
    if format == Format::Json {
        if let Some(object) = info.as_object_mut() {
            object.insert("stream".into(), json!(settings.stream));
            object.insert("durable".into(), json!(settings.durable));
            // The server leaves the field out unless it is true.
            object.entry("paused").or_insert(Value::Bool(false));
        }
        return output::json_to_stdout(&info);
    }
    let get = |pointer| info.pointer(pointer).unwrap_or(&Value::Null);
    let created = get("/created").as_str().unwrap_or_default();
    let mut text = format!(
        "durable {} of stream {}, created {created}\n",
        settings.durable, settings.stream
    );
    for (key, value) in get("/config").as_object().into_iter().flatten() {
        text.push_str(&format!(
            "  {key}: {}\n",
            output::on_one_line(&in_words(key, value))
        ));
    }
    text.push_str(&format!(
        "delivered up to sequence {}, ack floor {}; {} pending, {} not settled, {} redelivered; {} pulls wait{}\n",
        get("/delivered/stream_seq"),
        get("/ack_floor/stream_seq"),
        get("/num_pending"),
        get("/num_ack_pending"),
        get("/num_redelivered"),
        get("/num_waiting"),
        if *get("/paused") == Value::Bool(true) { ", paused" } else { "" },
    ));
    output::to_stdout(&text)
}
