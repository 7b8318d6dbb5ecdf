//! Which redriven copies a durable skips, because it gets their originals too
//! (docs/reference/redrives.md#later-readers). In doubt, it stores the copy.

use jetsink_jetstream::api::{ConsumerInfo, nanoseconds};
use jetsink_message::envelope::{Body, ContentDigest, Envelope, Headers, Identity, Origin};

use super::bind::BoundConsumer;
use crate::streams::stored::{StreamMessage, StreamReader};

/// The original that the durable of this stream gets in place of this copy, provided that the two are equal.
pub fn original_for(
    (stream, durable): (&str, &ConsumerInfo),
    copy: Identity,
    headers: &Headers,
) -> Option<Identity> {
    let origin = Origin::of_redriven(headers, stream)?;
    let config = &durable.config;
    let has_begun_earlier = match (config.deliver_policy.as_str(), &config.opt_start_time) {
        ("all", _) => true,
        ("by_start_sequence", _) => {
            (config.opt_start_seq).is_some_and(|first| first <= origin.sequence)
        }
        ("by_start_time", Some(time)) => nanoseconds(time) <= origin.stored_at.0,
        _ => false,
    };
    // An older durable may have rejected the original, and then the copy is its second try.
    let is_younger = nanoseconds(&durable.created) > copy.stored_at.0;
    // A load skips the original instead.
    let skips = is_younger && has_begun_earlier && durable.load_end().is_none();
    (skips && origin.sequence < copy.sequence).then(|| origin.identity())
}

impl BoundConsumer {
    /// The identities of those `messages` that the durable skips.
    pub(super) async fn find_repeats(&self, messages: Vec<Envelope>) -> Vec<Identity> {
        let copies = Vec::from_iter(messages.iter().filter_map(|copy| {
            let original = original_for(
                (&self.names.stream, &self.info),
                copy.identity(),
                &copy.headers,
            )?;
            (copy.body == Body::Present).then_some((copy, original))
        }));
        let reader = StreamReader::new(&self.connection, &self.names.stream);
        let digest_of = |mut original: StreamMessage| {
            let is_delivered = self.info.config.delivers(&original.subject);
            original.subject = self.as_published(original.subject);
            is_delivered.then(|| original.digest())
        };
        let originals = copies.iter().map(|(_, original)| *original).collect();
        let digests = reader.examine_each(originals, digest_of).await;
        let repeats = copies.iter().zip(digests).filter(|((copy, _), digest)| {
            *digest
                == Some(ContentDigest::of(
                    &copy.subject,
                    &copy.headers,
                    &copy.payload,
                ))
        });
        repeats.map(|((copy, _), _)| copy.identity()).collect()
    }
}

#[cfg(test)]
mod tests {
    use jetsink_base::clock::Timestamp;
    use jetsink_jetstream::api::LOAD_END_KEY;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_younger_durable_whose_fixed_start_includes_the_original_can_skip_the_copy() {
        let at = |second: u8| format!("1970-01-01T00:00:0{second}Z");
        let from = |first| json!({ "deliver_policy": "by_start_sequence", "opt_start_seq": first });
        let since =
            |second| json!({ "deliver_policy": "by_start_time", "opt_start_time": at(second) });
        let all = json!({ "deliver_policy": "all" });
        let load = json!({ "deliver_policy": "all", "metadata": { LOAD_END_KEY: "9" } });
        let mut headers = Headers::new();
        headers.append("Nats-Msg-Id", "jetsink.redrive.S.7.2000000000.1.0");
        let copy = Identity {
            sequence: 9,
            stored_at: Timestamp(5_000_000_000),
        };
        for (config, created, expected) in [
            (all.clone(), 6, true),
            (all, 4, false),
            (from(7), 6, true),
            (from(8), 6, false),
            (since(2), 6, true),
            (since(3), 6, false),
            (json!({ "deliver_policy": "last_per_subject" }), 6, false),
            (load, 6, false),
        ] {
            let position = json!({ "consumer_seq": 0, "stream_seq": 0 });
            let durable = serde_json::from_value(json!({
                "name": "d", "stream_name": "S", "created": at(created),
                "config": config, "delivered": position, "ack_floor": position,
            }));
            let original = original_for(("S", &durable.unwrap()), copy, &headers);
            let sequence = original.map(|original| original.sequence);
            assert_eq!(sequence, expected.then_some(7), "{config} {created}");
        }
    }
}
