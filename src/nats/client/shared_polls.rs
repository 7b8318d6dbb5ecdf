//! Lets the pipelines of a daemon share the responses to their routine polls.
//!
//! A pipeline uses another pipeline's recent response, or else asks on its own connection. It never
//! waits for another pipeline, and it sees only what its own credentials could read.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jetsink_jetstream::connection::ConnectionSettings;
use parking_lot::Mutex;
use tokio::time::Instant;

/// A shared response delays an alarm by at most this time.
const MAX_AGE: Duration = Duration::from_secs(1);

/// The recent responses that one user has received from one JetStream API, by operation.
#[derive(Clone, Debug, Default)]
pub struct SharedPolls(Arc<Mutex<HashMap<String, (Instant, Bytes)>>>);

impl SharedPolls {
    pub(super) fn recent(&self, operation: &str) -> Option<Bytes> {
        let responses = self.0.lock();
        let (requested_at, response) = responses.get(operation)?;
        (requested_at.elapsed() < MAX_AGE).then(|| response.clone())
    }

    pub(super) fn share(&self, operation: &str, requested_at: Instant, response: &[u8]) {
        // A clone of the client's bytes would keep its whole read buffer alive.
        let response = Bytes::copy_from_slice(response);
        let mut responses = self.0.lock();
        responses.retain(|_, (requested_at, _)| requested_at.elapsed() < MAX_AGE);
        responses.insert(operation.to_owned(), (requested_at, response));
    }
}

/// The shared polls of a daemon, for each combination of servers and credentials.
#[derive(Clone, Debug, Default)]
pub struct PollGroups(Arc<Mutex<Vec<(ConnectionSettings, SharedPolls)>>>);

impl PollGroups {
    pub fn join(&self, ours: &ConnectionSettings) -> SharedPolls {
        let mut groups = self.0.lock();
        groups.retain(|(_, polls)| Arc::strong_count(&polls.0) > 1);
        let same = groups
            .iter()
            .find(|(theirs, _)| ours.servers == theirs.servers && ours.has_user_and_api_of(theirs));
        if let Some((_, polls)) = same {
            return polls.clone();
        }
        let polls = SharedPolls::default();
        groups.push((ours.clone(), polls.clone()));
        polls
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_response_is_shared_briefly_and_only_with_the_same_server_and_user() {
        let groups = PollGroups::default();
        let ours = ConnectionSettings::default();
        let polls = groups.join(&ours);
        polls.share("INFO", Instant::now(), b"{}");
        let sees = |change: fn(&mut ConnectionSettings)| {
            let mut theirs = ours.clone();
            change(&mut theirs);
            groups.join(&theirs).recent("INFO").is_some()
        };
        assert!(sees(|theirs| theirs.name = "other".into()));
        assert!(!sees(|theirs| theirs.servers = vec!["nats://other".into()]));
        assert!(!sees(
            |theirs| theirs.tls.client_certificate = Some(("a".into(), "b".into()))
        ));
        tokio::time::advance(MAX_AGE).await;
        assert!(!sees(|_| {}));
    }
}
