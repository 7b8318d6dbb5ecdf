//! The mirrors of a key-value bucket that would keep keys which the bucket no longer has.

use jetsink_config::Settings;
use jetsink_message::envelope::bucket_of;
use jetsink_sinks_contract::deletes::BucketDeletes;

use super::acceptance::Scope;
use super::harm::{Harm, HarmKind};
use super::review::Review;

/// The harm, if the settings alone prove it.
pub(super) fn of_file(settings: &Settings) -> Option<Harm> {
    unknown_key(settings).filter(|_| !settings.sink_facts().deletes.may_only_append)
}

impl Review<'_> {
    /// The sink cannot find what a delete names.
    pub(super) async fn unapplied_deletes(&mut self) -> Option<Harm> {
        let harm = unknown_key(self.settings)?;
        self.is_mirror().await.then_some(harm)
    }

    /// Keys can expire without a marker.
    pub(super) async fn unmarked_expiry(&mut self) -> Option<Harm> {
        let config = &self.stream.as_ref()?.config;
        let bucket = bucket_of(&config.name)?;
        let expires = config.max_age > 0 || config.allow_msg_ttl;
        let takes_markers = self.settings.sink_facts().deletes.takes_markers;
        let harm = (takes_markers && expires && config.subject_delete_marker_ttl == 0).then(|| Harm {
            kind: HarmKind::ExpiryUnmarked,
            scope: Scope::Lasting,
            seen: format!(
                "keys of bucket {bucket} can expire, but the bucket stores no markers for them, so the sink would keep \
                 the last value of an expired key"
            ),
            remedy: format!(
                "set subject_delete_marker_ttl of stream {} (NATS 2.11)",
                config.name
            ),
        })?;
        self.is_mirror().await.then_some(harm)
    }

    /// For a sink with a key. If the destination must tell and is down, the review notes that outage.
    async fn is_mirror(&mut self) -> bool {
        if !self.settings.sink_facts().deletes.may_only_append {
            return true;
        }
        let state = self.destination().await;
        state.is_some_and(|state| !state.only_appends)
    }
}

fn unknown_key(settings: &Settings) -> Option<Harm> {
    let stream = &settings.consumer.stream;
    let bucket = bucket_of(stream)?;
    let BucketDeletes::Lost(setting) = settings.sink_facts().deletes.of_bucket else {
        return None;
    };
    if settings.gate.transform.gives_deletes_a_payload() {
        return None;
    }
    let key = format!("sink.{}.{setting}", settings.sink.name());
    Some(Harm {
        kind: HarmKind::DeletesLost,
        scope: Scope::Lasting,
        seen: format!(
            "a delete in bucket {bucket} has only its key, and with {key} that does not say what to delete, so the sink \
             would keep the values of deleted keys"
        ),
        remedy: format!(
            "name each value by kv_key, the bucket's key, and by nothing of the payload, the headers or the time: change \
             {key}, and if that renames stored values, empty the destination and load it again \
             (docs/reference/refusals.md#mirrors-of-a-key-value-bucket)"
        ),
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use jetsink_config::{self as config, Environment};

    use super::*;

    /// The setting that is refused.
    fn refused(stream: &str, sink: &str, lines: &str) -> Option<String> {
        let text = format!(
            "nats.servers = ['nats://127.0.0.1:1']\nconsumer = {{ stream = '{stream}', durable = 'd' }}
             sink.type = '{sink}'\n[sink.{sink}]\n{lines}"
        );
        let loaded = config::parse(&text, Path::new("t.toml"), &Environment::with([]));
        let harm = of_file(&loaded.unwrap().settings)?;
        let (_, key) = harm.seen.split_once(&format!("sink.{sink}.")).unwrap();
        key.split(' ').next().map(str::to_owned)
    }

    #[test]
    fn the_url_for_deletes_alone_must_follow_from_the_key() {
        for (path, expected) in [("{payload.id}", Some("delete_url")), ("{kv_key}", None)] {
            let lines =
                format!("url = 'http://127.0.0.1:1/{{payload.kind}}'\ndelete_url = '/{path}'");
            assert_eq!(refused("KV_a", "http", &lines).as_deref(), expected);
        }
    }

    #[test]
    fn only_a_mirror_whose_key_is_not_in_a_delete_is_refused() {
        let index = |lines| {
            (
                "elasticsearch",
                format!("url = 'http://127.0.0.1:1'\n{lines}"),
            )
        };
        let api = |path, lines| {
            (
                "http",
                format!("url = 'http://127.0.0.1:1/{path}'\n{lines}"),
            )
        };
        let broker = |lines| {
            (
                "mqtt",
                format!("url = 'mqtt://127.0.0.1:1'\nclient_id = 'a'\n{lines}"),
            )
        };
        let table = |lines| ("sqlite", format!("path = '/db'\ntable = 't'\n{lines}"));
        let copy = |lines: &str| ("nats", lines.to_owned());
        let rewrites = "method = 'PUT'\n[[transform.rules]]\n\
                        payload = 'payload == \"\" ? {\"id\": kv_key} : payload'";
        for ((sink, lines), expected) in [
            (index("index = 'a'\nid = 'payload.id'"), Some("id")),
            (
                index("index = 'a-{timestamp:%Y}'\nid = 'kv_key'"),
                Some("index"),
            ),
            (
                index("index = 'a'\nid = 'kv_key'\nrouting = 'payload.shop'"),
                Some("routing"),
            ),
            (index("index = 'a'\nid = 'kv_key'"), None),
            (index("index = 'a'\nid = 'stream_sequence'"), None),
            (index("index = 'a'"), None),
            (api("{payload.id}", "method = 'PUT'"), Some("url")),
            (
                api("{payload.id}", "delete_when = 'payload.gone'"),
                Some("url"),
            ),
            (api("{tokens[2]}", "method = 'PATCH'"), Some("url")),
            (
                api("{kv_key}", "method = 'PUT'\nbatch = 'lines'"),
                Some("batch"),
            ),
            (
                api(
                    "{kv_key}",
                    "method = 'PUT'\nbatch = 'lines'\ndelete_when = 'false'",
                ),
                None,
            ),
            (
                api("{payload.id}", "method = 'PUT'\ndelete_when = 'false'"),
                None,
            ),
            (api("{payload.id}", rewrites), None),
            (api("{payload.id}", ""), None),
            (api("{tokens[2]}", "method = 'PUT'"), None),
            (api("fixed", "method = 'PUT'"), None),
            (
                broker("retain = true\ntopic = '{headers[\"Room\"]}'"),
                Some("topic"),
            ),
            (
                broker("retain = true\ntopic = '{kv_key}'\ntopic_per_field = true"),
                Some("topic_per_field"),
            ),
            (broker("retain = true\ntopic = '{kv_key}'"), None),
            (broker("topic = '{payload.id}'"), None),
            (
                table("key = ['id']\ncolumns.id = 'payload.id'"),
                Some("key"),
            ),
            (table("key = ['id']\ncolumns.id = 'kv_key'"), None),
            (table("key = ['id']\ncolumns.id = 'stream_sequence'"), None),
            (table(""), None),
            (
                copy("stream = 'KV_b'\nsubject = '$KV.b.{payload.id}'"),
                Some("subject"),
            ),
            (copy("stream = 'KV_b'\nsubject = '$KV.b.{kv_key}'"), None),
            (copy("stream = 'LOG'\nsubject = 'log.{payload.id}'"), None),
        ] {
            assert_eq!(
                refused("KV_a", sink, &lines).as_deref(),
                expected,
                "{lines}"
            );
            assert_eq!(refused("ORDERS", sink, &lines), None, "{lines}");
        }
    }
}
