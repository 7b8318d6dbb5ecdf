//! Watches whether the durable works: JetStream responds, the durable has a leader, and the leader
//! has a quorum.
//!
//! Pulls do not show this. Without a leader nothing responds to them. A leader that has lost its
//! followers still sends heartbeats, and does not notice the loss for ten seconds or more, so an
//! idle daemon would call itself ready. So the leader is asked when it has last seen its followers.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::activity::QuietSleep;
use jetsink_diagnostics::NotReady;
use jetsink_jetstream::api::ClusterInfo;

use crate::client::alarm::Alarm;
use crate::durable::bind::BoundConsumer;
use crate::error::ApiError;

/// The watch asks only if nobody else has got a response for this time. An idle runner asks every
/// five seconds. With the timeout, readiness is still correct within ten seconds.
const POLL_INTERVAL: Duration = Duration::from_millis(5500);
/// The same while the durable does not work, so that its recovery shows soon.
const OUTAGE_POLL_INTERVAL: Duration = Duration::from_millis(2500);
const QUIET_MARGIN: Duration = Duration::from_millis(500);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// A follower that the leader has not seen for this long counts as lost. Each follower reports
/// every second.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(4);

impl BoundConsumer {
    /// Follows the responses about the durable, and reports problems. Runs until it is dropped.
    pub async fn watch_quorum(self) {
        let (_, is_clustered) = self.connection.server();
        let reason = if is_clustered {
            NotReady::NoQuorum
        } else {
            NotReady::ConsumerUnbound
        };
        // While the alarm is raised, the pipeline is not ready.
        let mut alarm = Alarm::new(&self.connection, reason);
        let mut responses = self.guard.responses();
        responses.mark_changed();
        loop {
            let interval = if alarm.is_raised {
                OUTAGE_POLL_INTERVAL
            } else {
                POLL_INTERVAL
            };
            let activity = &self.connection.activity;
            // The runner's own poll comes first in a quiet pipeline too.
            let if_quiet = QuietSleep::PollIntervalPlus(QUIET_MARGIN);
            let has_response = tokio::select! {
                biased;
                _ = responses.changed() => true,
                () = activity.sleep(interval, if_quiet) => false,
            };
            if has_response {
                let info = Arc::clone(&responses.borrow_and_update().info);
                match info.cluster.as_ref().and_then(without_quorum) {
                    Some(detail) => alarm.raise(&detail),
                    None => alarm.clear(),
                }
                continue;
            }
            // Without a connection the daemon is not ready for another reason.
            if !self.connection.is_connected() {
                continue;
            }
            let connects = self.connection.connects();
            // `link` extends the timeout while deliveries can be queued ahead of the response.
            let cause = match self
                .connection
                .link
                .timeout(RESPONSE_TIMEOUT, self.guard.fetch_info())
                .await
            {
                Some(Ok(_)) => continue,
                // Other parts of jetsink report these errors.
                Some(Err(
                    ApiError::ConsumerNotFound
                    | ApiError::StreamNotFound
                    | ApiError::Denied(_)
                    | ApiError::Dead
                    | ApiError::Malformed { .. },
                )) => continue,
                // The request was lost with the connection.
                _ if connects != self.connection.connects() || !self.connection.is_connected() => {
                    continue;
                }
                None => format!("no response for {} s", RESPONSE_TIMEOUT.as_secs()),
                Some(Err(error)) => error.to_string(),
            };
            alarm.raise(&if is_clustered {
                format!(
                    "no leader of the durable responds ({cause}); check that a majority of the servers with its replicas is \
                     running"
                )
            } else {
                format!(
                    "the JetStream API does not respond about the durable: {cause}; check that the server is healthy and has \
                     JetStream enabled"
                )
            });
        }
    }
}

/// The problem to report where the leader sees too few replicas to store or settle anything.
fn without_quorum(cluster: &ClusterInfo) -> Option<String> {
    let size = cluster.replicas.len() + 1;
    let is_recent = |active: u64| Duration::from_nanos(active) <= FOLLOWER_TIMEOUT;
    let unreachable = cluster
        .replicas
        .iter()
        .filter(|replica| replica.offline || !is_recent(replica.active));
    let unreachable = unreachable
        .map(|replica| replica.name.as_str())
        .collect::<Vec<_>>();
    let reachable = size - unreachable.len();
    (reachable <= size / 2).then(|| {
        format!(
            "only {reachable} of the {size} servers that hold the durable are reachable, so there is no quorum: its leader {} does \
             not see {}; start them",
            cluster.leader,
            unreachable.join(", ")
        )
    })
}

#[cfg(test)]
mod tests {
    use jetsink_jetstream::api::PeerInfo;

    use super::*;

    fn cluster(active: &[(u64, bool)]) -> ClusterInfo {
        let replicas = active
            .iter()
            .enumerate()
            .map(|(number, (seconds, offline))| PeerInfo {
                name: format!("n{number}"),
                active: seconds * 1_000_000_000,
                offline: *offline,
            });
        ClusterInfo {
            leader: "n9".into(),
            replicas: replicas.collect(),
        }
    }

    #[test]
    fn a_majority_is_more_than_half_with_the_leader() {
        let (here, silent, gone) = ((0, false), (9, false), (0, true));
        for active in [
            &[][..],
            &[here, here],
            &[here, silent],
            &[gone, here],
            &[here, gone, silent, here],
        ] {
            assert_eq!(without_quorum(&cluster(active)), None, "{active:?}");
        }
        for active in [
            &[silent][..],
            &[silent, gone],
            &[here, gone, silent, gone],
            &[here, silent, gone],
        ] {
            assert!(without_quorum(&cluster(active)).is_some(), "{active:?}");
        }
        let said = without_quorum(&cluster(&[silent, gone])).unwrap();
        assert!(
            said.contains("1 of the 3 servers") && said.contains("n9 does not see n0, n1"),
            "{said}"
        );
    }
}
