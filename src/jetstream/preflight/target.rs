//! Whether a stream will store a message, as far as its configuration shows.

use jetsink_base::subject::SubjectPattern;

use super::facts::FetchResult;
use crate::api::{ConsumerInfo, StreamInfo, SubjectTransform, limit};

/// Why the stream would refuse a message with this subject and size (with headers); `None` if nothing is known against it.
#[must_use]
pub fn refuses(
    stream: &StreamInfo,
    consumers: &FetchResult<Vec<ConsumerInfo>>,
    subject: &str,
    bytes: usize,
) -> Option<String> {
    let name = &stream.config.name;
    if stream.config.sealed {
        return Some(format!("stream {name} is sealed: it accepts no message"));
    }
    let most = limit(stream.config.max_msg_size);
    if let Some(most) = most.filter(|most| usize::try_from(*most).is_ok_and(|most| bytes > most)) {
        return Some(format!(
            "stream {name} accepts no message above {most} bytes (max_msg_size), and this one has {bytes}"
        ));
    }
    forgets(stream, consumers, subject)
}

/// Why the stream would confirm a message with this subject and not store it; `None` if it stores it.
#[must_use]
pub fn forgets(
    stream: &StreamInfo,
    consumers: &FetchResult<Vec<ConsumerInfo>>,
    subject: &str,
) -> Option<String> {
    let name = &stream.config.name;
    if stream.config.retention != "interest" {
        return None;
    }
    if stream.state.consumer_count == 0 {
        return Some(format!(
            "stream {name} has interest retention and no consumer: it confirms messages and stores none"
        ));
    }
    let Some(consumers) = consumers.found() else {
        return Some(format!(
            "stream {name} has interest retention, and its consumers cannot be listed (CONSUMER.LIST.{name} of the JetStream \
             API): it may confirm messages and store none"
        ));
    };
    // Filters apply to the subject after the transform.
    let is_rewritten = stream.config.subject_transform.is_some();
    let wants = |consumer: &ConsumerInfo| {
        let filters = consumer.config.filters();
        let mut patterns = filters
            .iter()
            .filter_map(|filter| SubjectPattern::parse(filter).ok());
        filters.is_empty() || (!is_rewritten && patterns.any(|pattern| pattern.matches(subject)))
    };
    let transform = stream.config.own_transform();
    let partitions = transform.filter(|transform| transform.only_adds_partition());
    let partitions = partitions.and_then(SubjectTransform::partitions);
    let has_consumer = |partition| {
        let stored = format!("{partition}.{subject}");
        consumers.iter().any(|one| one.config.delivers(&stored))
    };
    if consumers.iter().any(wants) || partitions.is_some_and(|count| (0..count).all(has_consumer)) {
        return None;
    }
    let why = if is_rewritten {
        "it rewrites subjects, and each of its consumers has a filter: it may confirm messages and store none"
    } else {
        "none of its consumers has a filter for this subject: it confirms messages and stores none"
    };
    Some(format!("stream {name} has interest retention, and {why}"))
}
