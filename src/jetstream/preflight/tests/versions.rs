//! Servers whose retention has mistakes.

use super::*;

#[test]
fn servers_with_mistakes() {
    let findings = after(|_, stream, durable, facts| {
        facts.server.version = "2.12.4".into();
        (stream.config.retention, stream.config.num_replicas) = ("workqueue".into(), 3);
        stream.config.sources = vec![StreamSource::default()];
        durable.config.max_deliver = 20;
    });
    let count = findings
        .iter()
        .filter(|finding| finding.code == Code::ServerRetentionBug)
        .count();
    assert_eq!(count, 3, "{findings:#?}");
    let findings = after(|_, _, durable, facts| {
        facts.server.version = "2.9.10".into();
        durable.config.max_deliver = 20;
    });
    assert!(
        findings
            .iter()
            .all(|finding| finding.code != Code::ServerRetentionBug),
        "limits streams are not concerned"
    );
}

/// docs/internals/architecture.md#versions-that-lose-or-keep-messages-wrongly: the last version with each mistake, the first without, and
/// a stream that is exposed to it.
#[test]
fn each_mistake_is_named_for_its_shape_and_versions() {
    type Change = fn(&mut StreamInfo, &mut ConsumerInfo);
    let exhausting: Change = |_, durable| durable.config.max_deliver = 20;
    let replicated: Change = |stream, durable| {
        (stream.config.num_replicas, durable.config.max_deliver) = (3, 20);
    };
    let sourcing: Change = |stream, _| stream.config.sources = vec![StreamSource::default()];
    let mirroring: Change = |stream, _| stream.config.mirror = Some(StreamSource::default());
    let cases = [
        (
            "#6575",
            "interest",
            exhausting,
            &["2.9.10", "2.10.25"][..],
            &["2.10.26", "2.11.0"][..],
        ),
        (
            "#7845",
            "workqueue",
            replicated,
            &["2.11.15", "2.12.4"],
            &["2.12.5", "2.14.0"],
        ),
        (
            "#8102",
            "workqueue",
            exhausting,
            &["2.12.8", "2.14.0"],
            &["2.12.9", "2.14.1"],
        ),
        (
            "#8102",
            "interest",
            exhausting,
            &["2.12.8", "2.14.0"],
            &["2.12.9", "2.14.1"],
        ),
        (
            "#7613",
            "workqueue",
            sourcing,
            &["2.9.10", "2.12.9"],
            &["2.14.0", "2.15.1"],
        ),
        ("#7613", "interest", mirroring, &["2.12.9"], &["2.14.0"]),
    ];
    for (mistake, retention, change, with, without) in cases {
        let is_named = |version: &str, retention: &str, change: Change| {
            let findings = after(|_, stream, durable, facts| {
                facts.server.version = version.to_owned();
                stream
                    .config
                    .metadata
                    .insert("_nats.ver".into(), version.to_owned());
                stream.config.retention = retention.to_owned();
                change(stream, durable);
            });
            findings
                .iter()
                .any(|one| one.code == Code::ServerRetentionBug && one.seen.contains(mistake))
        };
        for version in with {
            assert!(
                is_named(version, retention, change),
                "{mistake} {retention} {version}"
            );
            assert!(
                !is_named(version, "limits", change),
                "{mistake} of a limits stream {version}"
            );
        }
        for version in without {
            assert!(
                !is_named(version, retention, change),
                "{mistake} {retention} {version}"
            );
        }
    }
    let alone = after(|_, stream, durable, facts| {
        facts.server.version = "2.12.4".into();
        (stream.config.retention, durable.config.max_deliver) = ("workqueue".into(), 20);
    });
    assert!(
        alone.iter().all(|finding| !finding.seen.contains("#7845")),
        "one replica: {alone:#?}"
    );
}

/// While a cluster is upgraded, the version of the stream's leader counts, not that of the connected server.
#[test]
fn the_version_of_the_streams_leader_counts() {
    let of = |connected: &str, leader: Option<&str>| {
        after(|_, stream, durable, facts| {
            facts.server.version = connected.to_owned();
            (stream.config.retention, durable.config.max_deliver) = ("interest".into(), 20);
            let told = leader.map(|version| ("_nats.ver".to_owned(), version.to_owned()));
            stream.config.metadata.extend(told);
        })
    };
    says(
        &of("2.15.1", Some("2.14.0")),
        Code::ServerRetentionBug,
        Level::Warning,
        &["2.14.0 leads", "#8102"],
    );
    let silent = of("2.15.1", None);
    says(
        &silent,
        Code::ServerRetentionBug,
        Level::Warning,
        &["a nats-server below 2.11", "#8102"],
    );
    assert!(
        silent.iter().all(|finding| !finding.seen.contains("#6575")),
        "2.10.26 has mended that"
    );
    let count = |findings: Vec<Finding>| {
        findings
            .iter()
            .filter(|finding| finding.code == Code::ServerRetentionBug)
            .count()
    };
    assert_eq!(count(of("2.9.10", Some("2.15.1"))), 0);
    assert_eq!(count(of("2.9.10", None)), 2);
}
