//! Faults of server versions that lose or keep messages wrongly, where the stream is exposed to them
//! (docs/internals/architecture.md#versions-that-lose-or-keep-messages-wrongly).
//!
//! The version of the stream's leader counts. With a domain, or while a cluster is upgraded, this can be another server than the
//! connected one. Servers since 2.11 write their version into the response. The versions of the followers are not known.

use jetsink_diagnostics::{Code, Finding};

use super::facts::Facts;
use crate::api::{StreamInfo, Version, version};

/// A fault of some server versions.
struct ServerBug {
    what: &'static str,
    fixed: &'static str,
    affects: fn(Version) -> bool,
    applies_to: fn(&StreamSetup) -> bool,
}

/// The properties of stream and durable on which the faults depend.
struct StreamSetup {
    is_interest: bool,
    is_work_queue: bool,
    is_replicated: bool,
    has_max_deliver: bool,
    has_sources: bool,
}

const SERVER_BUGS: &[ServerBug] = &[
    ServerBug {
        what: "inspecting an interest stream deletes messages that exceeded max_deliver (nats-server #6575)",
        fixed: "2.10.26 and 2.11.0",
        affects: |version| version < (2, 10, 26),
        applies_to: |setup| setup.is_interest && setup.has_max_deliver,
    },
    ServerBug {
        what: "a replicated work queue loses messages that exceeded max_deliver (nats-server #7845)",
        fixed: "2.12.5 and 2.14.0",
        affects: |version| version < (2, 12, 5) || (version.0, version.1) == (2, 13),
        applies_to: |setup| setup.is_work_queue && setup.is_replicated && setup.has_max_deliver,
    },
    ServerBug {
        what: "restarts lose messages of work-queue and interest streams that exceeded max_deliver (nats-server #8102)",
        fixed: "2.12.9 and 2.14.1",
        affects: |version| version < (2, 12, 9) || ((2, 13, 0)..(2, 14, 1)).contains(&version),
        applies_to: |setup| (setup.is_work_queue || setup.is_interest) && setup.has_max_deliver,
    },
    ServerBug {
        what: "a lost link can lose messages on their way from or into a work-queue or interest stream (nats-server #7613)",
        fixed: "2.14.0",
        affects: |version| version < (2, 14, 0),
        applies_to: |setup| (setup.is_work_queue || setup.is_interest) && setup.has_sources,
    },
];

/// The key of the server's version in the metadata of a stream.
const VERSION_METADATA_KEY: &str = "_nats.ver";
/// The first server version that writes this metadata.
const FIRST_VERSION_WITH_METADATA: Version = (2, 11, 0);
/// The first server version that keeps a redelivery in its queue if a pull is too small for it.
const FIRST_VERSION_KEEPING_REDELIVERIES: Version = (2, 10, 16);

/// Whether the stream's leader may put off a redelivery that exceeds a pull for another ack wait.
/// Pulling such a message alone then comes too late, so it would never arrive.
pub fn may_drop_large_redeliveries(server_version: &str, stream: Option<&StreamInfo>) -> bool {
    let has_metadata =
        stream.map(|stream| stream.config.metadata.contains_key(VERSION_METADATA_KEY));
    version(server_version).is_some_and(|connected| match has_metadata {
        Some(true) => false,
        // The leader is an older server, of which nothing more is known.
        Some(false) if connected >= FIRST_VERSION_WITH_METADATA => true,
        Some(false) | None => connected < FIRST_VERSION_KEEPING_REDELIVERIES,
    })
}

/// The version of the stream's leader, and how a finding names that server.
fn leader(facts: &Facts, stream: &StreamInfo) -> Option<(Version, String)> {
    let from_metadata = stream.config.metadata.get(VERSION_METADATA_KEY);
    let text = from_metadata.unwrap_or(&facts.server.version);
    let known = version(text)?;
    if from_metadata.is_none() && known >= FIRST_VERSION_WITH_METADATA {
        // The highest version that does not write this metadata. Faults that 2.10 has fixed are not reported.
        return Some(((2, 10, u32::MAX), "a nats-server below 2.11".to_owned()));
    }
    Some((known, format!("nats-server {text}")))
}

pub(super) fn assess(facts: &Facts, findings: &mut Vec<Finding>) {
    let Some(stream) = facts.stream.found() else {
        return;
    };
    let Some((version, server)) = leader(facts, stream) else {
        return;
    };
    let config = facts.configuration();
    let setup = StreamSetup {
        is_interest: stream.config.retention == "interest",
        is_work_queue: stream.config.retention == "workqueue",
        is_replicated: stream.config.num_replicas > 1,
        has_max_deliver: config.is_some_and(|config| config.max_deliver > 0),
        has_sources: stream.config.mirror.is_some() || !stream.config.sources.is_empty(),
    };
    for bug in SERVER_BUGS
        .iter()
        .filter(|bug| (bug.affects)(version) && (bug.applies_to)(&setup))
    {
        findings.push(Finding::warning(
            Code::ServerRetentionBug,
            format!(
                "{server} leads stream {} ({} retention): {}",
                stream.config.name, stream.config.retention, bug.what
            ),
            format!("upgrade the servers: fixed in {}", bug.fixed),
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_redeliveries_are_safe_only_if_the_leader_is_known_to_keep_them() {
        let plain = StreamInfo::default();
        let mut of_new_leader = StreamInfo::default();
        let metadata = &mut of_new_leader.config.metadata;
        metadata.insert(VERSION_METADATA_KEY.to_owned(), "2.11.0".to_owned());
        for (connected, stream, expected) in [
            ("2.9.10", None, true),
            ("2.10.15", Some(&plain), true),
            ("2.10.16", Some(&plain), false),
            ("2.15.1", None, false),
            ("2.15.1", Some(&plain), true),
            ("2.9.10", Some(&of_new_leader), false),
        ] {
            let may_drop = may_drop_large_redeliveries(connected, stream);
            assert_eq!(may_drop, expected, "{connected}");
        }
    }

    #[test]
    fn each_fix_ends_its_mistake_in_both_lines() {
        let has = |fixed: &str, version| {
            SERVER_BUGS
                .iter()
                .find(|bug| bug.fixed == fixed)
                .is_some_and(|bug| (bug.affects)(version))
        };
        let both = "2.12.9 and 2.14.1";
        for (version, expected) in [
            ((2, 9, 10), true),
            ((2, 12, 8), true),
            ((2, 12, 9), false),
            ((2, 14, 0), true),
            ((2, 14, 1), false),
            ((2, 15, 1), false),
        ] {
            assert_eq!(has(both, version), expected, "{version:?}");
        }
        assert!(has("2.10.26 and 2.11.0", (2, 10, 25)) && !has("2.10.26 and 2.11.0", (2, 11, 0)));
        assert!(has("2.12.5 and 2.14.0", (2, 12, 4)) && !has("2.12.5 and 2.14.0", (2, 12, 8)));
    }
}
