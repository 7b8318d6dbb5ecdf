//! Which subjects an export selects.

use jetsink_base::subject::{SubjectPattern, partition_of, without_partition};
use jetsink_config::Settings;

/// The filters of the pipeline and of the request. A subject must pass both lists, and an empty
/// list passes every subject.
#[derive(Clone, Debug)]
pub(super) struct ExportSubjects {
    of_pipeline: Vec<SubjectPattern>,
    requested: Vec<SubjectPattern>,
    /// Stored subjects begin with the token of a partition, which the filters do not have.
    is_partitioned: bool,
}

impl ExportSubjects {
    pub(super) fn new(pipeline: Option<&Settings>, requested: &[SubjectPattern]) -> Self {
        let filters = pipeline
            .into_iter()
            .flat_map(|settings| &settings.consumer.filter_subjects);
        Self {
            // Loading the configuration has checked them.
            of_pipeline: filters
                .filter_map(|filter| SubjectPattern::parse(filter).ok())
                .collect(),
            requested: requested.to_vec(),
            is_partitioned: pipeline.is_some_and(|settings| settings.partitioned.is_some()),
        }
    }

    /// Returns one filter that covers all selected subjects, or `None` if that would be `>`. The
    /// server takes only one filter in a request for a stored message, and in a consumer of version
    /// 2.9. [`select`](Self::select) then drops the surplus.
    pub(super) fn server_filter(&self) -> Option<String> {
        let patterns = if self.requested.is_empty() {
            &self.of_pipeline
        } else {
            &self.requested
        };
        let filter = patterns
            .iter()
            .map(|pattern| pattern.as_str().to_owned())
            .reduce(|one, other| covering(&one, &other))
            .filter(|filter| filter != ">")?;
        let partition = if self.is_partitioned { "*." } else { "" };
        Some(format!("{partition}{filter}"))
    }

    /// Returns the subject without its partition token, or `None` if the filters exclude it.
    pub(super) fn select(&self, stored: String) -> Option<String> {
        let partition = self.is_partitioned.then(|| partition_of(&stored));
        let subject = without_partition(stored, partition.flatten());
        let passes = |patterns: &[SubjectPattern]| {
            patterns.is_empty() || patterns.iter().any(|pattern| pattern.matches(&subject))
        };
        let is_selected = passes(&self.of_pipeline) && passes(&self.requested);
        is_selected.then_some(subject)
    }
}

/// The narrowest pattern that matches every subject of both patterns.
fn covering(one: &str, other: &str) -> String {
    let mut one = one.split('.');
    let mut other = other.split('.');
    let mut tokens = Vec::new();
    loop {
        match (one.next(), other.next()) {
            (None, None) => return tokens.join("."),
            (Some(">"), Some(_)) | (Some(_), Some(">")) => break,
            (Some(left), Some(right)) => tokens.push(if left == right { left } else { "*" }),
            // `>` needs a token, so it must stand for the last token of the shorter pattern.
            (Some(_), None) | (None, Some(_)) => {
                tokens.pop();
                break;
            }
        }
    }
    tokens.push(">");
    tokens.join(".")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, proptest};

    use super::*;

    fn patterns(texts: &[&str]) -> Vec<SubjectPattern> {
        let parse = |text: &&str| SubjectPattern::parse(text).unwrap();
        texts.iter().map(parse).collect()
    }

    #[test]
    fn several_filters_become_the_narrowest_one() {
        assert_eq!(covering("a.b.c", "a.x.c"), "a.*.c");
        assert_eq!(covering("a.b.>", "a.b.c.d"), "a.b.>");
        assert_eq!(covering("a.b", "a.b.c"), "a.>");
        assert_eq!(covering("a", "a.>"), ">");
    }

    #[test]
    fn a_subject_must_pass_both_lists_without_its_partition() {
        let subjects = ExportSubjects {
            of_pipeline: patterns(&["orders.*.new"]),
            requested: patterns(&["orders.eu.*", "orders.us.*"]),
            is_partitioned: true,
        };
        assert_eq!(subjects.server_filter().unwrap(), "*.orders.*.*");
        let select = |subject: &str| subjects.select(subject.to_owned());
        assert_eq!(select("3.orders.eu.new").unwrap(), "orders.eu.new");
        assert_eq!(select("3.orders.eu.paid"), None);
        assert_eq!(select("3.orders.asia.new"), None);
    }

    proptest! {
        #[test]
        fn the_filter_for_the_server_leaves_nothing_out(
            one in r"([ab*]\.){0,3}[ab*>]",
            other in r"([ab*]\.){0,3}[ab*>]",
        ) {
            let filter = SubjectPattern::parse(&covering(&one, &other)).unwrap();
            for pattern in patterns(&[&one, &other]) {
                prop_assert!(filter.covers(&pattern));
            }
        }
    }
}
