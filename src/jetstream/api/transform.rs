//! A subject transform of a stream, and what its `partition()` does.

use serde_json::Value;

use super::stream::StreamConfig;

/// One mapping of subjects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubjectTransform<'a> {
    pub source: &'a str,
    pub destination: &'a str,
}

impl<'a> SubjectTransform<'a> {
    fn of(value: &'a Value) -> Self {
        let text = |name| {
            let text = value.get(name).and_then(Value::as_str);
            text.filter(|text| !text.is_empty())
        };
        let source = text("src").unwrap_or(">");
        Self {
            source,
            destination: text("dest").unwrap_or(source),
        }
    }

    /// The number of partitions, if the first token of the new subject is a partition.
    pub(crate) fn partitions(self) -> Option<u32> {
        let (first, _) = self.destination.split_once('.')?;
        let arguments = arguments_of("partition", first)?;
        arguments.split(',').next()?.parse().ok()
    }

    /// The start of a subject, with its dot, if the transform does nothing but remove it.
    pub fn removed_prefix(self) -> Option<&'a str> {
        self.source
            .strip_suffix('>')
            .filter(|_| self.destination == ">")
    }

    /// Whether it only puts a partition before the subject.
    pub fn only_adds_partition(self) -> bool {
        let mut new_tokens = self.destination.split('.').skip(1);
        let mut wildcards = 0;
        let is_kept = |old: &str| {
            let Some(new) = new_tokens.next() else {
                return false;
            };
            if old != "*" {
                return new == old;
            }
            wildcards += 1;
            let position = wildcards.to_string();
            new.strip_prefix('$') == Some(position.as_str())
                || arguments_of("wildcard", new) == Some(position)
        };
        self.partitions().is_some()
            && self.source.split('.').all(is_kept)
            && new_tokens.next().is_none()
    }
}

/// The arguments in a token such as `{{ Partition(12, 1) }}`, without white space.
fn arguments_of(function: &str, token: &str) -> Option<String> {
    let token = token.replace(char::is_whitespace, "").to_ascii_lowercase();
    let call = token.strip_prefix("{{")?.strip_suffix(")}}")?;
    Some(call.strip_prefix(function)?.strip_prefix('(')?.to_owned())
}

impl StreamConfig {
    /// The transform that every message passes.
    pub fn own_transform(&self) -> Option<SubjectTransform<'_>> {
        self.subject_transform.as_ref().map(SubjectTransform::of)
    }

    /// Its transforms, with those for the streams that feed it.
    pub fn transforms(&self) -> Vec<SubjectTransform<'_>> {
        let feeds = self.mirror.iter().chain(&self.sources);
        let of_feeds = feeds.flat_map(|feed| &feed.subject_transforms);
        let all = self.subject_transform.iter().chain(of_feeds);
        all.map(SubjectTransform::of).collect()
    }

    /// The number of partitions, if a transform makes any.
    pub fn partitions(&self) -> Option<u32> {
        let transforms = self.transforms().into_iter();
        transforms.filter_map(SubjectTransform::partitions).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_recognized_in_every_spelling() {
        for (source, destination, partitions, only_adds) in [
            (
                "o.*.>",
                "{{partition(12,1)}}.o.{{wildcard(1)}}.>",
                Some(12),
                true,
            ),
            ("o.*.*", "{{ Partition(4, 1, 2) }}.o.$1.$2", Some(4), true),
            (">", "{{partition(3)}}.>", Some(3), true),
            ("o.*.*", "{{partition(4,1)}}.o.$2.$1", Some(4), false),
            ("o.*", "{{partition(4,1)}}.o.$1.x", Some(4), false),
            ("o.*", "o.{{partition(4,1)}}.$1", None, false),
        ] {
            let transform = SubjectTransform {
                source,
                destination,
            };
            assert_eq!(transform.partitions(), partitions, "{destination}");
            assert_eq!(transform.only_adds_partition(), only_adds, "{destination}");
        }
    }
}
