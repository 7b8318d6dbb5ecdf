//! A configuration with `consumer.partitions` stands for one pipeline for each partition.

use jetsink_base::value::{Checks, PipelineValues};
use jetsink_sinks::SinkTable;

use super::settings::Settings;

/// What the partitions need beside `[consumer]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Partitioned {
    /// `consumer.partitions.daemons`.
    pub daemons: u32,
    /// The number of this daemon, if its name has one.
    pub daemon: Option<u32>,
    /// The sink of each partition, with `{partition}` replaced.
    sinks: Vec<SinkTable>,
}

impl Partitioned {
    pub(super) fn new(daemons: u32, instance: Option<&str>, sinks: Vec<SinkTable>) -> Self {
        Self {
            daemons,
            daemon: instance
                .and_then(trailing_number)
                .or_else(|| (daemons == 1).then_some(0)),
            sinks,
        }
    }

    /// Whether the sinks of all partitions have the same settings.
    pub fn has_one_sink(&self) -> bool {
        self.sinks
            .iter()
            .all(|sink| Some(sink) == self.sinks.first())
            && self.sinks.len() > 1
    }

    /// Refuses a sink that cannot be open for several partitions at once.
    pub(super) fn check_sinks(&self, pipeline: &PipelineValues, checks: &mut Checks<'_>) {
        let [first, second, ..] = self.sinks.as_slice() else {
            return;
        };
        let (stream, durable) = (&pipeline.stream, &pipeline.durable);
        let ours = first.facts(stream, &format!("{durable}-0"));
        let theirs = second.facts(stream, &format!("{durable}-1"));
        checks.require(
            !ours.writes_to_stdout(),
            &["sink.type", "consumer.partitions.count"],
            "partitions cannot share standard output",
            "choose another sink, or remove consumer.partitions",
        );
        if let Some((ours, theirs)) = ours
            .sharing
            .exclusive_use()
            .zip(theirs.sharing.exclusive_use())
            && ours.resource == theirs.resource
        {
            checks.refuse_together(
                &[&format!("sink.{}.{}", first.name(), ours.key)],
                format!("all partitions would share {}", ours.resource),
                "put {partition} into it, which stands for the number of the partition",
            );
        }
    }
}

impl Settings {
    /// The pipeline of one partition. `None`: there is no such partition.
    pub fn of_partition(&self, partition: u32) -> Option<Self> {
        let sinks = &self.partitioned.as_ref()?.sinks;
        let sink = sinks.get(usize::try_from(partition).ok()?)?;
        let mut connection = self.connection.clone();
        connection.name = format!("{} partition {partition}", connection.name);
        Some(Self {
            location: self.location.clone(),
            connection,
            context: self.context.clone(),
            consumer: self.consumer.of_partition(partition),
            delivery: self.delivery.clone(),
            dead_letter: self.dead_letter.clone(),
            awaited_dead_letter: self.awaited_dead_letter.clone(),
            gate: self.gate.clone(),
            sink: Box::new(sink.clone()),
            sink_sharing: self.sink_sharing.clone(),
            rule_context: self.rule_context.clone(),
            has_sink_per_instance: self.has_sink_per_instance,
            has_written_url: self.has_written_url,
            has_payload_choice: self.has_payload_choice,
            dropped_rules: self.dropped_rules.clone(),
            admin: self.admin.clone(),
            logging: self.logging.clone(),
            defaulted: self.defaulted,
            // They concern the whole configuration.
            warnings: Vec::new(),
            environment_warnings: Vec::new(),
            partitioned: None,
        })
    }

    /// The pipelines of all partitions, in their order; without partitions, this one.
    pub fn pipelines(&self) -> Vec<Self> {
        if self.partitioned.is_none() {
            return vec![self.clone()];
        }
        let numbers = 0..u32::MAX;
        numbers
            .map_while(|partition| self.of_partition(partition))
            .collect()
    }
}

/// The number at the end of a name. Of a fully qualified host name the first label counts.
fn trailing_number(name: &str) -> Option<u32> {
    let number_of = |name: &str| {
        let stem = name.trim_end_matches(|last: char| last.is_ascii_digit());
        name.get(stem.len()..)?.parse().ok()
    };
    number_of(name).or_else(|| number_of(name.split('.').next()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_daemon_has_the_number_at_the_end_of_its_name() {
        for (name, number) in [
            ("jetsink-0", Some(0)),
            ("eu1-worker012", Some(12)),
            ("7", Some(7)),
            ("jetsink-2.jetsink.default.svc", Some(2)),
            ("jetsink", None),
            ("jetsink-99999999999", None),
        ] {
            assert_eq!(trailing_number(name), number, "{name}");
        }
    }
}
