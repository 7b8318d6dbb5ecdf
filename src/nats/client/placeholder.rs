//! Recognises the placeholder that a cluster can send in response to `CONSUMER.INFO`.
//!
//! A server that is assigned a replica of a consumer, but has not started it yet, responds beside
//! the leader: with position 0, nothing pending, and no `cluster`. An unused consumer of an empty
//! stream looks the same on a single server, so only a cluster's response counts as a placeholder.

use std::sync::atomic::{AtomicBool, Ordering};

use async_nats::ServerInfo;
use jetsink_jetstream::api::{ConsumerInfo, SequenceInfo};

/// Remembers whether one JetStream API belongs to a cluster.
#[derive(Debug, Default)]
pub(super) struct PlaceholderDetector {
    has_seen_cluster: AtomicBool,
}

impl PlaceholderDetector {
    /// Whether this response is a placeholder. `local_server` gives the connected server if that
    /// server provides the API, which decides for the first response of a connection.
    pub(super) fn is_placeholder(
        &self,
        response: &[u8],
        local_server: impl FnOnce() -> Option<ServerInfo>,
    ) -> bool {
        let Ok(info) = serde_json::from_slice::<ConsumerInfo>(response) else {
            return false;
        };
        if info.cluster.is_some() {
            self.has_seen_cluster.store(true, Ordering::Relaxed);
            return false;
        }
        is_blank(&info)
            && (self.has_seen_cluster.load(Ordering::Relaxed)
                || local_server().is_some_and(|server| is_in_cluster(&server)))
    }
}

fn is_blank(info: &ConsumerInfo) -> bool {
    info.delivered == SequenceInfo::default() && info.open() == 0 && info.num_waiting == 0
}

/// A single leaf node gives its own name as the name of its cluster.
fn is_in_cluster(server: &ServerInfo) -> bool {
    let cluster = server.cluster.as_ref();
    cluster.is_some_and(|name| *name != server.server_name)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn response(fields: &Value) -> Vec<u8> {
        let mut response = json!({ "created": "", "config": {}, "delivered": {}, "ack_floor": {} });
        let fields = fields.as_object().unwrap().clone();
        response.as_object_mut().unwrap().extend(fields);
        response.to_string().into_bytes()
    }

    fn server(cluster: Option<&str>) -> ServerInfo {
        ServerInfo {
            server_name: "node".into(),
            cluster: cluster.map(str::to_owned),
            ..ServerInfo::default()
        }
    }

    #[test]
    fn a_blank_response_is_a_placeholder_only_in_a_cluster() {
        let detector = PlaceholderDetector::default();
        let blank = response(&json!({}));
        assert!(detector.is_placeholder(&blank, || Some(server(Some("east")))));
        assert!(!detector.is_placeholder(&blank, || Some(server(None))));
        assert!(!detector.is_placeholder(&blank, || Some(server(Some("node")))));
        assert!(!detector.is_placeholder(&blank, || None));
    }

    #[test]
    fn a_remote_cluster_is_known_by_its_earlier_response() {
        let detector = PlaceholderDetector::default();
        let unused = response(&json!({ "cluster": { "leader": "node" } }));
        assert!(!detector.is_placeholder(&unused, || None));
        assert!(detector.is_placeholder(&response(&json!({})), || None));
    }

    #[test]
    fn a_response_with_any_state_or_an_error_is_no_placeholder() {
        let detector = PlaceholderDetector::default();
        let responses = [
            response(&json!({ "delivered": { "stream_seq": 7 } })),
            response(&json!({ "num_pending": 1 })),
            response(&json!({ "num_waiting": 1 })),
            br#"{"error":{"code":404,"err_code":10014}}"#.to_vec(),
        ];
        for response in responses {
            assert!(!detector.is_placeholder(&response, || Some(server(Some("east")))));
        }
    }
}
