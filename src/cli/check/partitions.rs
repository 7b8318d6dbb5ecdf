//! `jetsink check` for a configuration with partitions: checks each, and says what they share once.

use futures_util::{StreamExt as _, stream};
use jetsink_base::text::counted;
use jetsink_config::Settings;
use jetsink_diagnostics::{Code, Finding};
use jetsink_pipeline::memory::{in_mebibytes, of_messages};

use super::directory::CONCURRENCY;
use super::{AtServer, at_server};

/// Each of these says something else for each partition.
const NEVER_MERGED: [Code; 2] = [Code::DurableState, Code::PermissionMissing];
/// A merged finding names at most this many further partitions.
const MAX_NAMED: usize = 12;

/// The lines about the partitions for an offline check; empty without partitions.
pub(super) fn describe(settings: &Settings) -> String {
    let (Some(partitioned), Some(count)) =
        (&settings.partitioned, settings.consumer.partitions.count)
    else {
        return String::new();
    };
    let of_partitions = |count: u32| {
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        in_mebibytes(of_messages(settings).saturating_mul(count))
    };
    let mut text = format!(
        "{} on {}: a daemon has up to {} of messages in memory, and {} if it runs all partitions\n",
        counted(count, "partition"),
        counted(partitioned.daemons, "daemon"),
        of_partitions(count.div_ceil(partitioned.daemons.max(1))),
        of_partitions(count),
    );
    if partitioned.daemon.is_none() {
        text.push_str(
            "warning: the daemon would not start here: its name does not end with its number; set JETSINK_INSTANCE to a name such as jetsink-0\n",
        );
    }
    text
}

/// Checks the pipeline, or those of all partitions, at the server. `keys` says what is wrong with the keys.
pub(super) async fn at_server_for_all(settings: &Settings, keys: Vec<String>) -> AtServer {
    let mut pipelines = settings.pipelines().into_iter();
    let Some(first) = pipelines.next() else {
        return AtServer::default();
    };
    let mut whole = Box::pin(at_server(first, keys)).await;
    // After an error the others would fail in the same way.
    if whole.error.is_some() || settings.partitioned.is_none() {
        return whole;
    }
    let checks = pipelines.map(|settings| Box::pin(at_server(settings, Vec::new())));
    let others: Vec<_> = stream::iter(checks).buffered(CONCURRENCY).collect().await;
    let mut merged = Merged::default();
    merged.add(0, whole.findings);
    for (partition, result) in (1..).zip(others) {
        merged.add(partition, result.findings);
        whole.error = whole.error.or(result.error);
    }
    whole.findings = merged.into_findings();
    whole
}

/// The findings of all partitions. One that several have stands once.
#[derive(Default)]
struct Merged(Vec<Group>);

struct Group {
    finding: Finding,
    /// The partitions that have it, in their order.
    partitions: Vec<u32>,
    /// Whether their texts differ, as they do if they name the durable.
    texts_differ: bool,
}

impl Merged {
    fn add(&mut self, partition: u32, findings: Vec<Finding>) {
        for finding in findings {
            let is_similar = |group: &Group| {
                (group.finding.code, group.finding.level) == (finding.code, finding.level)
                    && !NEVER_MERGED.contains(&finding.code)
                    && !group.partitions.contains(&partition)
            };
            let same = self.0.iter().position(|group| group.finding == finding);
            let position = same.or_else(|| self.0.iter().position(is_similar));
            match position.and_then(|position| self.0.get_mut(position)) {
                Some(group) => {
                    group.texts_differ |= group.finding != finding;
                    group.partitions.push(partition);
                }
                None => self.0.push(Group {
                    finding,
                    partitions: vec![partition],
                    texts_differ: false,
                }),
            }
        }
    }

    /// The worst first.
    fn into_findings(self) -> Vec<Finding> {
        let mut findings: Vec<_> = self.0.into_iter().map(Group::into_finding).collect();
        findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
        findings
    }
}

impl Group {
    fn into_finding(mut self) -> Finding {
        if self.texts_differ {
            let others = self.partitions.iter().skip(1);
            let others: Vec<_> = others.map(u32::to_string).collect();
            self.finding.seen += &match others.as_slice() {
                [one] => format!(" (likewise partition {one})"),
                few if few.len() <= MAX_NAMED => {
                    format!(" (likewise partitions {})", few.join(", "))
                }
                many => format!(" (likewise {} other partitions)", many.len()),
            };
        }
        self.finding
    }
}
