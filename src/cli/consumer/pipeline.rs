//! What `jetsink consumer show` says beyond the server's response: the record of the pipeline, and
//! the commands that remove the pipeline from the server.

use jetsink_base::text::{counted, on_one_line, shell_word};
use jetsink_config::Settings;
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo};
use jetsink_nats::{FactsReader, advisory_subjects};
use jetsink_pipeline::changes::{PipelineRecord, describe_hidden, describe_subjects};

/// How to remove the server's objects of one pipeline. jetsink runs none of these commands.
#[derive(Debug, Default)]
pub(super) struct Removal {
    pub(super) commands: Vec<String>,
    /// What the stream does without the durable, if it deletes settled messages.
    pub(super) consequence: Option<String>,
}

pub(super) fn describe_record(durable: &ConsumerInfo) -> String {
    let Some(record) = PipelineRecord::read(durable) else {
        return "no record of a pipeline in this durable\n".to_owned();
    };
    let origin = match (&record.file, record.flags) {
        (Some(file), _) => file.as_str(),
        (None, true) => "flags",
        (None, false) => "a configuration without a file",
    };
    let protected = record.protection.values();
    let risk = (record.late_messages.is_some() || record.last_write_wins)
        .then(|| "can replace newer values".to_owned());
    let lists = [
        ("writes", Vec::from_iter(record.target.destination.clone())),
        ("hides", describe_hidden(&protected)),
        ("encrypts", describe_subjects(&protected.encrypted)),
        ("requires signatures", describe_subjects(&protected.signed)),
        (
            "enforces a policy",
            describe_subjects(&protected.under_policy),
        ),
        ("sets", record.sink_settings.iter().cloned().collect()),
        ("columns", record.columns.keys().cloned().collect()),
        ("a redrive", Vec::from_iter(risk)),
    ];
    let mut text = format!("pipeline, as recorded from {}\n", on_one_line(origin));
    for (label, list) in lists.iter().filter(|(_, list)| !list.is_empty()) {
        text.push_str(&format!("  {label}: {}\n", on_one_line(&list.join(", "))));
    }
    text
}

impl Removal {
    /// `durables` are those of all partitions that are shown.
    pub(super) async fn find(
        reader: &FactsReader,
        settings: &Settings,
        durables: &[ConsumerInfo],
    ) -> Self {
        let source = settings.consumer.stream.as_str();
        let remove = |stream: &str, name: &str| {
            format!(
                "nats consumer rm {} {}",
                shell_word(stream),
                shell_word(name)
            )
        };
        let mut removal = Self::default();
        // A watched durable is the application's.
        if !settings.consumer.watches() {
            let names = durables.iter().map(|durable| remove(source, &durable.name));
            removal.commands.extend(names);
            let stream = reader.stream(source).await;
            removal.consequence = stream
                .found()
                .and_then(|stream| consequence(stream, durables));
        }
        let letters = settings.dead_letter.as_ref();
        let configured = letters.and_then(|letters| letters.advisories.stream.as_deref());
        let mut advisory_streams = Vec::new();
        for durable in durables {
            let names = (source, durable.name.as_str());
            if let Some((stream, consumer)) = reader.advisory_reader(configured, names).await {
                removal.commands.push(remove(&stream, &consumer.name));
                advisory_streams.push(stream);
            }
        }
        for readers in advisory_streams.chunk_by(PartialEq::eq) {
            if let Some(name) = readers.first()
                && let Some(stream) = reader.stream(name).await.found()
                && stream.state.consumer_count == readers.len()
                && captures_only(stream, source, durables)
            {
                removal
                    .commands
                    .push(format!("nats stream rm {}", shell_word(name)));
            }
        }
        removal
    }

    pub(super) fn text(&self) -> String {
        if self.commands.is_empty() {
            return String::new();
        }
        let mut text =
            "to remove the pipeline, stop its daemons, and run the following; its dead letters stay\n"
                .to_owned();
        text.extend(self.commands.iter().map(|command| format!("  {command}\n")));
        text.extend(
            self.consequence
                .iter()
                .map(|warning| format!("{warning}\n")),
        );
        text
    }
}

/// Whether the stream has the advisories of no other durable.
fn captures_only(stream: &StreamInfo, source: &str, durables: &[ConsumerInfo]) -> bool {
    let own = durables.iter();
    let own: Vec<_> = own
        .flat_map(|durable| advisory_subjects(source, &durable.name))
        .collect();
    let subjects = &stream.config.subjects;
    !subjects.is_empty() && subjects.iter().all(|subject| own.contains(subject))
}

fn consequence(stream: &StreamInfo, durables: &[ConsumerInfo]) -> Option<String> {
    let name = &stream.config.name;
    let open: u64 = durables.iter().map(ConsumerInfo::open).sum();
    let open = counted(open, "unstored message");
    if stream.config.is_work_queue() {
        return Some(format!(
            "stream {name} is a work queue: the pipeline's {open} and all later ones would wait for another \
             consumer, until a limit of the stream removes them"
        ));
    }
    (!stream.config.keeps_what_is_settled()).then(|| {
        format!(
            "stream {name} has interest retention: the pipeline's {open} and all later ones would be lost, \
             unless another consumer wants them"
        )
    })
}
