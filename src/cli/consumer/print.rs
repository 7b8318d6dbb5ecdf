//! Writes the responses of `jetsink consumer`.

use std::process::ExitCode;

use jetsink_base::text::counted;
use jetsink_jetstream::api::{ConsumerInfo, RECORD_KEY};
use jetsink_nats::{
    Applied, ConsumerPlan, ConsumerSettings, Outcome, Verdict, in_words, named_fields,
};
use serde_json::{Map, Value, json};

use super::pipeline::{Removal, describe_record};
use crate::output::{self, Format};

/// Prints the results for one durable, or for those of all partitions.
pub(super) struct Printer {
    format: Format,
    has_partitions: bool,
    /// The JSON document, which is written at the end.
    document: Map<String, Value>,
    /// The first failure to write.
    written: ExitCode,
}

impl Printer {
    pub(super) fn new(format: Format, has_partitions: bool) -> Self {
        Self {
            format,
            has_partitions,
            document: Map::new(),
            written: ExitCode::SUCCESS,
        }
    }

    /// Shows a plan before the operator is asked. JSON has it in the result.
    pub(super) fn preview(&mut self, settings: &ConsumerSettings, plan: &ConsumerPlan) {
        if self.format == Format::Text {
            self.text(&plan_text(settings, plan));
        }
    }

    /// Shows the plan or, once it is carried out, the result. JSON has both.
    pub(super) fn plan(
        &mut self,
        settings: &ConsumerSettings,
        plan: &ConsumerPlan,
        outcome: Option<&Outcome>,
    ) {
        match (self.format, outcome.map(|outcome| outcome.applied)) {
            (Format::Json, _) => self.json(settings, plan_value(settings, plan, outcome)),
            (Format::Text, None | Some(Applied::Nothing)) => self.text(&plan_text(settings, plan)),
            (Format::Text, Some(applied)) => {
                let durable = match settings.partition {
                    Some(_) => format!("durable {}", settings.durable),
                    None => "the durable".to_owned(),
                };
                self.text(&format!(
                    "{durable} was {applied}, and now matches the configuration\n"
                ));
            }
        }
    }

    /// Shows the response of the server to `CONSUMER.INFO`.
    pub(super) fn consumer_info(
        &mut self,
        settings: &ConsumerSettings,
        mut info: Value,
        durable: &ConsumerInfo,
    ) {
        if self.format == Format::Text {
            if let Some(Value::Object(metadata)) = info.pointer_mut("/config/metadata") {
                metadata.remove(RECORD_KEY);
            }
            self.text(&consumer_info_text(settings, &info));
            if !settings.watches() {
                self.text(&describe_record(durable));
            }
            return;
        }
        if let Some(object) = info.as_object_mut() {
            object.insert("stream".into(), json!(settings.stream));
            object.insert("durable".into(), json!(settings.durable));
            // As stored, so that the fields of other releases show too.
            let stored = durable.config.metadata.get(RECORD_KEY);
            let record = stored.and_then(|text| serde_json::from_str(text).ok());
            object.insert("record".into(), record.unwrap_or_default());
            // The server leaves the field out unless it is true.
            object.entry("paused").or_insert(Value::Bool(false));
        }
        self.json(settings, info);
    }

    pub(super) fn removal(&mut self, removal: &Removal) {
        if self.format == Format::Text {
            return self.text(&removal.text());
        }
        let value = json!({ "commands": removal.commands, "consequence": removal.consequence });
        self.document.insert("removal".into(), value);
    }

    /// Returns whether everything could be written.
    pub(super) fn finish(self) -> ExitCode {
        match self.format {
            Format::Json => output::json_to_stdout(&self.document),
            Format::Text => self.written,
        }
    }

    fn text(&mut self, text: &str) {
        if self.written == ExitCode::SUCCESS {
            self.written = output::to_stdout(text);
        }
    }

    fn json(&mut self, settings: &ConsumerSettings, value: Value) {
        match (settings.partition.filter(|_| self.has_partitions), value) {
            (Some(partition), value) => {
                let all = self
                    .document
                    .entry("partitions")
                    .or_insert_with(|| json!({}));
                if let Value::Object(all) = all {
                    all.insert(partition.to_string(), value);
                }
            }
            (None, Value::Object(fields)) => self.document = fields,
            (None, _) => {}
        }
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

fn consumer_info_text(settings: &ConsumerSettings, info: &Value) -> String {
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
        "delivered up to sequence {}, ack floor {}; {} pending, {} not settled, {} redelivered; {} pulls waiting{}\n",
        get("/delivered/stream_seq"),
        get("/ack_floor/stream_seq"),
        get("/num_pending"),
        get("/num_ack_pending"),
        get("/num_redelivered"),
        get("/num_waiting"),
        if *get("/paused") == Value::Bool(true) { ", paused" } else { "" },
    ));
    text
}
