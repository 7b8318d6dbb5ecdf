//! Follows the subjects of the source to those of the copies: whether the target captures them, and
//! whether the durable would read them again.

use crate::base::subject::SubjectPattern;
use crate::diagnostics::{Code, Finding};
use crate::jetstream::api::StreamInfo;

/// The stream to which a sink publishes copies, and their subjects.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CopyRoute {
    pub(super) target: Box<StreamInfo>,
    /// A pattern for all subjects that the template can give.
    pub(super) pattern: String,
    /// The text before `{subject}`, if the template has nothing else.
    pub(super) subject_prefix: Option<String>,
    /// The servers of the target without credentials, if they are those of the source too.
    pub(super) shared_servers: Option<String>,
}

impl CopyRoute {
    /// `filters` are those of the durable. `can_end_loop`: the pipeline need not copy every message
    /// that its durable delivers, because it is a backfill or has `keep`.
    pub(crate) fn assess(
        &self,
        source: Option<&StreamInfo>,
        filters: &[String],
        can_end_loop: bool,
    ) -> Vec<Finding> {
        // Mirrors, sources and subject transforms bring other subjects than those of the stream.
        let own_subjects = source.map(|source| &source.config).filter(|config| {
            config.mirror.is_none() && config.sources.is_empty() && config.transforms().is_empty()
        });
        let of_stream = self.copies_of(own_subjects.map_or(&[], |config| &config.subjects));
        let of_filters = self.copies_of(filters);
        // Each copy matches both lists, so patterns that cover one list cover all copies.
        let cover_copies =
            |patterns: &[String]| covers(patterns, &of_stream) || covers(patterns, &of_filters);
        let copies = if filters.is_empty() {
            &of_stream
        } else {
            &of_filters
        };

        let target = &self.target.config;
        let name = &target.name;
        let mut findings = Vec::new();
        let is_captured = cover_copies(&target.subjects);
        if !is_captured {
            let copies: Vec<_> = copies.iter().map(SubjectPattern::as_str).collect();
            let seen = format!(
                "stream {name} does not capture all subjects of {}",
                copies.join(", ")
            );
            let remedy = "if copies can get the missing subjects, add them to the stream; otherwise those messages become dead letters";
            findings.push(Finding::warning(Code::SinkStream, seen, remedy));
        }

        let is_source = source.is_some_and(|source| {
            source.config.name == *name && source.created == self.target.created
        });
        let Some(servers) = self.shared_servers.as_ref().filter(|_| is_source) else {
            return findings;
        };
        let seen = format!("the nats sink copies stream {name} at {servers} into itself");
        let remedy = "name another server in sink.nats.servers, or exclude the subjects of the \
                      copies with consumer.filter_subjects; otherwise jetsink copies them again";
        let keeps_subjects = target.transforms().is_empty();
        let reads_all = filters.is_empty() || (keeps_subjects && cover_copies(filters));
        let reads_some =
            parsed(filters).any(|filter| copies.iter().any(|copy| copy.overlaps(&filter)));
        if is_captured && reads_all && !can_end_loop {
            findings.push(Finding::refusal(Code::SinkStream, seen, remedy));
        } else if reads_all || reads_some || !keeps_subjects {
            findings.push(Finding::warning(Code::SinkStream, seen, remedy));
        }
        findings
    }

    /// The subjects of the copies of these subjects. An empty list stands for all subjects.
    fn copies_of(&self, subjects: &[String]) -> Vec<SubjectPattern> {
        let copies = match &self.subject_prefix {
            Some(prefix) if !subjects.is_empty() => subjects
                .iter()
                .map(|subject| format!("{prefix}{subject}"))
                .collect(),
            Some(_) | None => vec![self.pattern.clone()],
        };
        parsed(&copies).collect()
    }
}

fn parsed(patterns: &[String]) -> impl Iterator<Item = SubjectPattern> {
    patterns
        .iter()
        .filter_map(|pattern| SubjectPattern::parse(pattern).ok())
}

fn covers(patterns: &[String], copies: &[SubjectPattern]) -> bool {
    copies
        .iter()
        .all(|copy| parsed(patterns).any(|pattern| pattern.covers(copy)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnostics::Level::{Refusal, Warning};

    #[test]
    fn only_a_certain_loop_is_refused() {
        let mut stream = StreamInfo::default();
        stream.config.subjects = vec!["in.>".into(), "out.>".into()];
        // The prefix, the filter, whether the server is the same, and whether the loop can end.
        for (prefix, filter, is_same_server, can_end, expected) in [
            ("", None, true, false, Some(Refusal)),
            ("", Some("in.a"), true, false, Some(Refusal)),
            ("out.", None, true, false, Some(Refusal)),
            ("", None, true, true, Some(Warning)),
            ("out.", Some("in.>"), true, false, None),
            ("", None, false, false, None),
            ("other.", None, false, false, Some(Warning)),
        ] {
            let route = CopyRoute {
                target: Box::new(stream.clone()),
                pattern: format!("{prefix}>"),
                subject_prefix: Some(prefix.into()),
                shared_servers: is_same_server.then(|| "nats://a".into()),
            };
            let filters = Vec::from_iter(filter.map(str::to_owned));
            let findings = route.assess(Some(&stream), &filters, can_end);
            assert_eq!(
                findings.iter().map(|finding| finding.level).max(),
                expected,
                "{prefix} {filter:?}"
            );
        }
    }
}
