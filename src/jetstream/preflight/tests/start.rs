//! Findings that keep the daemon from running, or that would otherwise show only while it runs.

use super::*;

#[test]
fn advisories_that_nobody_can_read_are_said() {
    let of = |capturing: &[&str], durable: FetchResult<ConsumerInfo>, may_create: bool| {
        after(move |plan, _, _, facts| {
            plan.may_create = may_create;
            facts.advisory_streams =
                FetchResult::Found(capturing.iter().map(|name| (*name).to_owned()).collect());
            facts.advisory_durable = durable;
        })
    };
    let there = || FetchResult::Found(durable("jetsink-S-w"));
    says(
        &of(&["ADV"], FetchResult::Missing, false),
        Code::AdvisoriesUnread,
        Level::Warning,
        &["durable jetsink-S-w"],
    );
    says(
        &of(&["OTHER"], there(), true),
        Code::AdvisoriesUnread,
        Level::Warning,
        &["stream ADV", "does not capture"],
    );
    for fine in [
        of(&["ADV"], there(), false),
        of(&["ADV"], FetchResult::Missing, true),
    ] {
        assert!(
            fine.iter()
                .all(|finding| finding.code != Code::AdvisoriesUnread),
            "{fine:#?}"
        );
    }
}

/// On a stream that deletes settled messages, the server requires as many replicas of the durable as the stream has.
#[test]
fn replicas_of_a_durable_that_the_server_refuses() {
    let of = |retention: &str, replicas: usize| {
        let findings = after(|_, stream, _, facts| {
            (stream.config.retention, stream.config.num_replicas) = (retention.to_owned(), 3);
            facts.wanted = Some(ConsumerConfig {
                num_replicas: replicas,
                ..durable("w").config
            });
        });
        findings
            .iter()
            .any(|finding| finding.code == Code::DurableRefused)
    };
    assert!(of("limits", 5) && of("interest", 1) && of("workqueue", 1));
    assert!(!of("limits", 1) && !of("interest", 3) && !of("workqueue", 0));
}

#[test]
fn the_daemon_outlives_what_may_end_while_it_waits() {
    let ends = |facts: &Facts| inspect(&plan(), facts).iter().any(Finding::ends_the_daemon);
    let without = |why| Facts {
        without_jetstream: Some(why),
        ..facts()
    };
    assert!(ends(&without(NoJetStream::Off("off".into()))));
    assert!(!ends(&without(NoJetStream::Silent("silent".into()))));
    let denied = needed(&plan(), For::Daemon);
    let denied = denied.into_iter().map(|permission| Trial {
        permission,
        outcome: Outcome::Denied,
    });
    assert!(!ends(&Facts {
        trials: denied.collect(),
        ..facts()
    }));
    assert!(!ends(&facts()));
    assert!(ends(&Facts {
        stream: FetchResult::Missing,
        ..facts()
    }));
}
