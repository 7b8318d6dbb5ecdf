//! The block `transform` of `explain`: the rule, each step with its result, and what the sink gets.

use std::collections::BTreeMap;

use jetsink_base::secret::{REDACTED, names_credential, without_credentials};
use jetsink_base::text::on_one_line;
use jetsink_delivery::{Effect, Verdict};
use jetsink_message::record::Record;
use jetsink_operations::finding::FindingReport;
use jetsink_stages::GateSettings;
use jetsink_stages::explain::explain_transform;
use jetsink_stages::transform::StepReport;
use serde::Serialize;

/// What the transform alone does with the message.
#[derive(Serialize)]
pub(super) struct Block {
    /// The key of the rule in the configuration; `None` if no rule matches.
    rule: Option<String>,
    subject: Option<String>,
    steps: Vec<StepReport>,
    #[serde(flatten)]
    finding: FindingReport,
    /// `None` if the transform changes nothing.
    record: Option<Changed>,
}

/// The message as the sink gets it.
#[derive(Serialize)]
struct Changed {
    headers: BTreeMap<String, Vec<String>>,
    payload: String,
}

/// Applies the transform to `record`. `None` if the configuration has no transform.
pub(super) fn apply(settings: &GateSettings, record: &mut Record) -> Option<Block> {
    if settings.transform.is_off() {
        return None;
    }
    let mut block = Block {
        rule: None,
        subject: None,
        steps: Vec::new(),
        finding: (&Verdict::Permitted).into(),
        record: None,
    };
    match explain_transform(settings, record) {
        Ok(report) => {
            block.rule = report.rule;
            block.subject = report.subject;
            block.steps = report.steps;
            match report.outcome {
                Ok(Effect::Unchanged) => {}
                Ok(Effect::Changed(mut content)) => {
                    record.transform(&mut content);
                    block.record = Some(Changed::of(record));
                }
                Ok(Effect::Skipped) => block.finding = FindingReport::skipped(),
                Err(rejection) => block.finding = (&Verdict::Rejected(*rejection)).into(),
            }
        }
        Err(error) => block.finding = FindingReport::cannot_judge(&error),
    }
    block.hide(&settings.transform.written_credentials());
    Some(block)
}

impl Changed {
    fn of(record: &Record) -> Self {
        let mut headers = BTreeMap::<_, Vec<_>>::new();
        for (name, value) in record.headers.iter() {
            let values = headers.entry(name.to_owned()).or_default();
            values.push(if names_credential(name) {
                REDACTED.to_owned()
            } else {
                String::from_utf8_lossy(value).into_owned()
            });
        }
        Self {
            headers,
            payload: String::from_utf8_lossy(&record.payload).into_owned(),
        }
    }
}

impl Block {
    fn hide(&mut self, credentials: &[String]) {
        let steps = self.steps.iter_mut();
        let of_steps = steps.flat_map(|step| [&mut step.asked, &mut step.result]);
        let payload = self.record.iter_mut().map(|changed| &mut changed.payload);
        for text in of_steps.chain(payload) {
            *text = without_credentials(text, credentials);
        }
    }

    pub(super) fn text(&self) -> String {
        let mut lines = vec![format!("transform       {}", self.finding.on_one_line())];
        if let (Some(rule), Some(subject)) = (&self.rule, &self.subject) {
            lines.push(format!("  {rule} \"{subject}\""));
        } else if self.finding.detail.is_none() && self.steps.is_empty() {
            lines.push("  no rule matches, so the message stays unchanged".to_owned());
        }
        for StepReport {
            step,
            asked,
            result,
        } in &self.steps
        {
            lines.push(format!("    {step:<12}{asked}  →  {result}"));
        }
        if let Some(Changed { headers, payload }) = &self.record {
            for (name, values) in headers {
                let line = |value| format!("  new header    {name}: {value}");
                lines.extend(values.iter().map(line));
            }
            lines.push(format!("  new payload   {payload}"));
        }
        let lines: Vec<_> = lines.iter().map(|line| on_one_line(line)).collect();
        format!("\n{}\n", lines.join("\n"))
    }
}
