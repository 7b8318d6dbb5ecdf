//! Follows the subjects of the source to those of the copies: whether the target captures them, and
//! whether the durable would read them again.

use jetsink_base::subject::SubjectPattern;
use jetsink_diagnostics::{Code, Finding};
use jetsink_jetstream::api::StreamInfo;

/// The stream to which a sink publishes copies, and their subjects.
#[derive(Clone, Debug)]
pub struct CopyRoute {
    pub target: Box<StreamInfo>,
    /// A pattern for all subjects that the template can give.
    pub pattern: String,
    /// The text before `{subject}`, if the template has nothing else.
    pub subject_prefix: Option<String>,
    /// The servers of the target without credentials, if they are those of the source too.
    pub shared_servers: Option<String>,
}

impl CopyRoute {
    /// A warning if the target does not capture all copies. `filters` are those of the durable.
    pub fn uncaptured(&self, source: Option<&StreamInfo>, filters: &[String]) -> Option<Finding> {
        let target = &self.target.config;
        let lists = self.copies(source, filters);
        // Each copy matches both lists, so patterns that cover one list cover all copies.
        if lists.iter().any(|copies| covers(&target.subjects, copies)) {
            return None;
        }
        let [of_stream, of_filters] = lists;
        let copies = if filters.is_empty() {
            of_stream
        } else {
            of_filters
        };
        let copies: Vec<_> = copies.iter().map(SubjectPattern::as_str).collect();
        let seen = format!(
            "stream {} does not capture all subjects of {}",
            target.name,
            copies.join(", ")
        );
        let remedy = "if copies can get the missing subjects, add them to the stream; otherwise those messages become dead letters";
        Some(Finding::warning(Code::SinkStream, seen, remedy))
    }

    /// Describes the loop, if the durable can read the copies again.
    pub fn feedback(&self, source: Option<&StreamInfo>, filters: &[String]) -> Option<String> {
        let target = &self.target.config;
        let is_source = source.is_some_and(|source| {
            source.config.name == target.name && source.created == self.target.created
        });
        let servers = self.shared_servers.as_ref().filter(|_| is_source)?;
        let [_, copies] = self.copies(source, filters);
        let reads_copies = filters.is_empty()
            || parsed(filters).any(|filter| copies.iter().any(|copy| copy.overlaps(&filter)));
        // A subject transform can give a copy any subject.
        (reads_copies || !target.transforms().is_empty()).then(|| {
            format!(
                "the nats sink copies stream {} at {servers} into itself, and would copy the copies again",
                target.name
            )
        })
    }

    /// The subjects of the copies of the stream's subjects, and those of the copies of the filters.
    fn copies(&self, source: Option<&StreamInfo>, filters: &[String]) -> [Vec<SubjectPattern>; 2] {
        // Mirrors, sources and subject transforms bring other subjects than those of the stream.
        let own_subjects = source.map(|source| &source.config).filter(|config| {
            config.mirror.is_none() && config.sources.is_empty() && config.transforms().is_empty()
        });
        [
            self.copies_of(own_subjects.map_or(&[], |config| &config.subjects)),
            self.copies_of(filters),
        ]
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

    #[test]
    fn a_loop_needs_the_same_server_and_a_durable_that_reads_the_copies() {
        let mut stream = StreamInfo::default();
        stream.config.subjects = vec!["in.>".into(), "out.>".into()];
        for (prefix, filter, is_same_server, is_loop, is_captured) in [
            ("", None, true, true, true),
            ("", Some("in.a"), true, true, true),
            ("out.", None, true, true, true),
            ("out.", Some("in.>"), true, false, true),
            ("", None, false, false, true),
            ("other.", None, false, false, false),
        ] {
            let route = CopyRoute {
                target: Box::new(stream.clone()),
                pattern: format!("{prefix}>"),
                subject_prefix: Some(prefix.into()),
                shared_servers: is_same_server.then(|| "nats://a".into()),
            };
            let filters = Vec::from_iter(filter.map(str::to_owned));
            let found = (
                route.feedback(Some(&stream), &filters).is_some(),
                route.uncaptured(Some(&stream), &filters).is_none(),
            );
            assert_eq!(found, (is_loop, is_captured), "{prefix} {filter:?}");
        }
    }
}
