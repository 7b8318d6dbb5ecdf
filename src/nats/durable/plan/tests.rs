use std::collections::BTreeMap;
use std::time::Duration;

use jetsink_base::clock::Timestamp;
use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::settings::{BindMode, DeliverPolicy};

const NEW: &str = "2.15.1";
const OLD: &str = "2.9.10";

fn settings() -> ConsumerSettings {
    ConsumerSettings {
        stream: "S".into(),
        durable: "w".into(),
        mode: BindMode::Reconcile,
        apply: true,
        ..ConsumerSettings::default()
    }
}

fn usual() -> Value {
    json!({ "durable_name": "w", "name": "w", "ack_policy": "explicit", "deliver_policy": "all", "replay_policy": "instant",
            "ack_wait": 30_000_000_000_u64, "max_deliver": -1, "max_ack_pending": 1000, "max_waiting": 512,
            "num_replicas": 1 })
}

/// What CONSUMER.INFO would say of this configuration.
fn whole(config: &Value) -> WholeConsumer {
    let info = json!({ "name": "w", "created": "2026-01-01T00:00:00Z", "config": config, "delivered": {}, "ack_floor": {} });
    serde_json::from_value(info).unwrap()
}

fn changed(changes: &Value) -> WholeConsumer {
    let mut config = usual();
    config
        .as_object_mut()
        .unwrap()
        .extend(changes.as_object().unwrap().clone());
    whole(&config)
}

fn planned(settings: &ConsumerSettings, whole: &WholeConsumer) -> ConsumerPlan {
    plan_change(settings, whole, &StreamEffects::default(), NEW)
}

#[track_caller]
fn verdict(plan: &ConsumerPlan, field: &str) -> Verdict {
    let found = plan.fields.iter().find(|own| own.field == field);
    found
        .unwrap_or_else(|| panic!("no {field} in {plan:#?}"))
        .verdict
}

#[test]
fn fields_that_the_file_does_not_name_are_kept() {
    let whole = changed(&json!({
        "description": "ours", "sample_freq": "10%", "max_batch": 7, "a_field_of_2040": { "deep": [1, 2] },
        "filter_subject": "a.b", "metadata": { "_nats.ver": "2.15.1", "owner": "them" },
    }));
    let plan = planned(&settings(), &whole);
    assert!(plan.is_done(), "{plan:#?}");
    assert_eq!(plan.wanted, whole.config);
    for field in [
        "description",
        "sample_freq",
        "max_batch",
        "a_field_of_2040",
        "metadata.owner",
        "filter_subjects",
        "ack_wait",
    ] {
        assert_eq!(verdict(&plan, field), Verdict::Kept, "{field}");
    }
    assert!(
        plan.fields
            .iter()
            .all(|field| !field.field.contains("_nats")),
        "{plan:#?}"
    );
}

#[test]
fn a_difference_is_a_change_with_both_values() {
    let mut settings = settings();
    settings.ack_wait = Some(Duration::from_secs(45));
    settings.max_deliver = Some(9);
    settings.max_ack_pending = Some(1000);
    settings.replicas = Some(3);
    settings.metadata = BTreeMap::from([("team".into(), "billing".into())]);
    let plan = planned(
        &settings,
        &changed(&json!({ "metadata": { "team": "sales", "owner": "them" } })),
    );
    let texts: Vec<_> = plan.changes().map(FieldPlan::text).collect();
    assert_eq!(
        texts,
        [
            "ack_wait: 30s -> 45s",
            "max_deliver: -1 -> 9",
            "replicas: 1 -> 3",
            "metadata.team: \"sales\" -> \"billing\""
        ]
    );
    assert_eq!(verdict(&plan, "max_ack_pending"), Verdict::Same);
    assert_eq!(
        plan.wanted["metadata"],
        json!({ "team": "billing", "owner": "them" })
    );
    assert_eq!(plan.wanted["ack_wait"], 45_000_000_000_u64);
}

#[test]
fn change_that_loses_the_position_is_refused() {
    let start = |policy| ConsumerSettings {
        deliver_policy: Some(policy),
        ..settings()
    };
    let at_sequence = |sequence| ConsumerSettings {
        start_sequence: Some(sequence),
        ..start(DeliverPolicy::StartSequence)
    };
    let start_time = Timestamp::from_rfc3339("2026-05-01T00:00:00Z");
    let at_time = ConsumerSettings {
        start_time,
        ..start(DeliverPolicy::StartTime)
    };
    let others = [
        DeliverPolicy::New,
        DeliverPolicy::Last,
        DeliverPolicy::LastPerSubject,
    ]
    .map(start);
    for settings in others.into_iter().chain([at_sequence(7), at_time.clone()]) {
        let plan = planned(&settings, &whole(&usual()));
        assert_eq!(
            verdict(&plan, "deliver_policy"),
            Verdict::LosesPosition,
            "{settings:?}"
        );
    }
    let same = changed(
        &json!({ "deliver_policy": "by_start_time", "opt_start_time": "2026-05-01T02:00:00+02:00" }),
    );
    assert!(
        planned(&at_time, &same).is_done(),
        "one moment in two spellings"
    );
    let same = changed(&json!({ "deliver_policy": "by_start_sequence", "opt_start_seq": 7 }));
    assert!(planned(&at_sequence(7), &same).is_done());
    let other = planned(&at_sequence(8), &same);
    assert_eq!(verdict(&other, "deliver_policy"), Verdict::LosesPosition);
    let memory = ConsumerSettings {
        storage: Some(ConsumerStorage::Memory),
        ..settings()
    };
    assert_eq!(
        verdict(&planned(&memory, &whole(&usual())), "storage"),
        Verdict::LosesPosition
    );
    assert!(planned(&memory, &changed(&json!({ "mem_storage": true }))).is_done());
}

#[test]
fn change_of_an_immutable_field_is_refused() {
    let waiting = ConsumerSettings {
        max_waiting: Some(64),
        ..settings()
    };
    assert_eq!(
        verdict(&planned(&waiting, &whole(&usual())), "max_waiting"),
        Verdict::CannotChange
    );
    let file = ConsumerSettings {
        storage: Some(ConsumerStorage::File),
        ..settings()
    };
    assert_eq!(
        verdict(
            &planned(&file, &changed(&json!({ "mem_storage": true }))),
            "storage"
        ),
        Verdict::CannotChange
    );
    assert!(planned(&file, &whole(&usual())).is_done());
}

#[test]
fn unusable_durable_is_refused() {
    for (change, field) in [
        (json!({ "ack_policy": "none" }), "ack_policy"),
        (json!({ "deliver_subject": "x" }), "deliver_subject"),
        (json!({ "headers_only": true }), "headers_only"),
    ] {
        let plan = planned(&settings(), &changed(&change));
        assert_eq!(verdict(&plan, field), Verdict::CannotChange);
        assert_eq!(
            plan.fields.iter().filter(|own| own.field == field).count(),
            1,
            "said once"
        );
    }
}

#[test]
fn a_limit_is_lowered_only_when_nothing_is_in_flight() {
    let lower = ConsumerSettings {
        max_deliver: Some(5),
        ..settings()
    };
    let mut durable = whole(&usual());
    assert_eq!(
        verdict(&planned(&lower, &durable), "max_deliver"),
        Verdict::Change
    );
    durable.facts.num_ack_pending = 1;
    assert_eq!(
        verdict(&planned(&lower, &durable), "max_deliver"),
        Verdict::LosesPosition
    );
    durable.facts.config.max_deliver = 3;
    assert_eq!(
        verdict(&planned(&lower, &durable), "max_deliver"),
        Verdict::Change,
        "a higher one harms nobody"
    );
}

#[test]
fn an_ack_wait_that_an_unnamed_backoff_overrides_is_refused() {
    let waits = ConsumerSettings {
        ack_wait: Some(Duration::from_secs(9)),
        ..settings()
    };
    let with_backoff =
        changed(&json!({ "backoff": [5_000_000_000_u64], "ack_wait": 5_000_000_000_u64 }));
    assert_eq!(
        verdict(&planned(&waits, &with_backoff), "ack_wait"),
        Verdict::DropsUnnamed
    );
}

#[test]
fn filters_change_unless_the_stream_forbids_it_and_their_order_is_nothing() {
    let several = ConsumerSettings {
        filter_subjects: vec!["c".into(), "a.b".into()],
        ..settings()
    };
    let durable = changed(&json!({ "filter_subject": "a.b" }));
    let plan = planned(&several, &durable);
    assert_eq!(verdict(&plan, "filter_subjects"), Verdict::Change);
    assert_eq!(plan.wanted["filter_subjects"], json!(["c", "a.b"]));
    assert!(!plan.wanted.contains_key("filter_subject"));
    let filter_refusal = Some((Verdict::LosesPosition, "message 3".into()));
    let plan = plan_change(
        &several,
        &durable,
        &StreamEffects {
            filter_refusal,
            ..StreamEffects::default()
        },
        NEW,
    );
    assert_eq!(verdict(&plan, "filter_subjects"), Verdict::LosesPosition);
    assert!(
        planned(
            &several,
            &changed(&json!({ "filter_subjects": ["a.b", "c"] }))
        )
        .is_done()
    );
}

#[test]
fn an_inactive_threshold_is_taken_away() {
    let plan = planned(
        &settings(),
        &changed(&json!({ "inactive_threshold": 300_000_000_000_u64 })),
    );
    assert_eq!(verdict(&plan, "inactive_threshold"), Verdict::Change);
    assert_eq!(plan.wanted["inactive_threshold"], 0);
    assert!(planned(&settings(), &changed(&json!({ "inactive_threshold": 0 }))).is_done());
}

#[test]
fn an_old_server_is_not_asked_for_other_replicas() {
    let three = ConsumerSettings {
        replicas: Some(3),
        ..settings()
    };
    let at = |replicas: u64, version| {
        let durable = changed(&json!({ "num_replicas": replicas }));
        plan_change(&three, &durable, &StreamEffects::default(), version)
    };
    assert_eq!(verdict(&at(1, OLD), "replicas"), Verdict::LosesPosition);
    assert_eq!(verdict(&at(1, NEW), "replicas"), Verdict::Change);
    assert_eq!(at(1, NEW).wanted["num_replicas"], 3);
    let inherited = at(0, OLD);
    assert!(
        inherited.is_done() && inherited.wanted["num_replicas"] == 0,
        "{inherited:#?}"
    );
}

#[test]
fn an_old_server_keeps_no_metadata() {
    let named = ConsumerSettings {
        metadata: BTreeMap::from([("a".into(), "b".into())]),
        ..settings()
    };
    let plan = plan_change(&named, &whole(&usual()), &StreamEffects::default(), OLD);
    assert_eq!(verdict(&plan, "metadata.a"), Verdict::CannotChange);
}

#[test]
fn created_durable_needs_no_further_change() {
    let mut settings = settings();
    settings.filter_subjects = vec!["a".into(), "b".into()];
    settings.deliver_policy = Some(DeliverPolicy::StartSequence);
    settings.start_sequence = Some(4);
    settings.storage = Some(ConsumerStorage::Memory);
    settings.max_waiting = Some(64);
    settings.metadata = BTreeMap::from([("team".into(), "billing".into())]);
    let creation = plan_creation(&settings, 2667);
    assert!(creation.creates() && !creation.is_done());
    assert_eq!(creation.wanted["max_ack_pending"], 2667);
    assert_eq!(creation.wanted["max_deliver"], -1);
    assert!(!creation.wanted.contains_key("inactive_threshold"));
    let mut created = usual();
    created
        .as_object_mut()
        .unwrap()
        .extend(creation.wanted.clone());
    assert!(planned(&settings, &whole(&created)).is_done());
}

/// How the server changes the configuration that an update sends: the first step of a back-off list
/// becomes the ack wait.
fn accepted(mut config: Map<String, Value>) -> Value {
    if let Some(first) = config
        .get("backoff")
        .and_then(|steps| steps.get(0))
        .cloned()
    {
        config.insert("ack_wait".into(), first);
    }
    Value::Object(config)
}

fn any_settings() -> impl Strategy<Value = ConsumerSettings> {
    let seconds = || (1u64..90).prop_map(Duration::from_secs);
    let filters = prop::sample::subsequence(
        vec!["a".to_owned(), "b.>".to_owned(), "c.*".to_owned()],
        0..=3,
    );
    let waits = prop_oneof![
        Just((None, Vec::new())),
        seconds().prop_map(|wait| (Some(wait), Vec::new())),
        prop::collection::vec(seconds(), 1..4).prop_map(|steps| (None, steps)),
    ];
    let limits = (
        prop::option::of(prop_oneof![Just(-1i64), 5i64..20]),
        prop::option::of(prop_oneof![Just(-1i64), 1i64..5000]),
        prop::option::of(1usize..6),
    );
    let metadata = prop::collection::btree_map("[a-d]", "[a-z]{0,3}", 0..3);
    (filters, waits, limits, metadata).prop_map(|(filters, waits, limits, metadata)| {
        ConsumerSettings {
            filter_subjects: filters,
            ack_wait: waits.0,
            backoff: waits.1,
            max_deliver: limits.0,
            max_ack_pending: limits.1,
            replicas: limits.2,
            metadata,
            ..settings()
        }
    })
}

fn any_config() -> impl Strategy<Value = Map<String, Value>> {
    let known = (
        prop::option::of(1u64..90),
        prop::option::of(prop_oneof![Just(-1i64), 5i64..20]),
        prop::option::of(prop::collection::vec(1u64..90, 1..4)),
        prop_oneof![
            Just(json!({})),
            Just(json!({ "filter_subject": "a" })),
            Just(json!({ "filter_subjects": ["a", "x.>"] }))
        ],
        prop::collection::btree_map("(_nats\\.)?[a-f]", "[a-z]{0,3}", 0..4),
        prop::option::of(0u64..600),
    );
    let unknown = prop::collection::btree_map(
        "[u-z]{2,6}_of_later",
        any::<i64>().prop_map(|value| json!({ "v": [value] })),
        0..4,
    );
    (known, unknown).prop_map(
        |((ack_wait, max_deliver, backoff, filters, metadata, threshold), unknown)| {
            let mut config = usual().as_object().unwrap().clone();
            let nanoseconds = |seconds: u64| seconds * 1_000_000_000;
            config.extend(ack_wait.map(|wait| ("ack_wait".into(), json!(nanoseconds(wait)))));
            config.extend(max_deliver.map(|most| ("max_deliver".into(), json!(most))));
            let steps =
                |steps: Vec<u64>| json!(steps.into_iter().map(nanoseconds).collect::<Vec<_>>());
            config.extend(backoff.map(|list| ("backoff".into(), steps(list))));
            config.extend(
                threshold.map(|own| ("inactive_threshold".into(), json!(nanoseconds(own)))),
            );
            config.extend(filters.as_object().unwrap().clone());
            config.insert("metadata".into(), json!(metadata));
            config.extend(unknown);
            accepted(config).as_object().unwrap().clone()
        },
    )
}

proptest! {
    // The plan refuses most random pairs. The default limit of 1024 rejects would sometimes end the
    // test.
    #![proptest_config(proptest::prelude::ProptestConfig { max_global_rejects: 100_000, ..Default::default() })]

    #[test]
    fn a_plan_that_is_carried_out_leaves_nothing_to_do(settings in any_settings(), config in any_config()) {
        let before = whole(&Value::Object(config));
        let plan = planned(&settings, &before);
        prop_assume!(plan.refusals().next().is_none());
        let after = planned(&settings, &whole(&accepted(plan.wanted.clone())));
        prop_assert!(after.is_done(), "{after:#?}");
    }

    #[test]
    fn nothing_that_the_server_holds_is_lost(settings in any_settings(), config in any_config()) {
        let before = whole(&Value::Object(config.clone()));
        let plan = planned(&settings, &before);
        let changed: Vec<_> = plan.changes().map(|change| change.field.as_str()).collect();
        for (key, value) in &config {
            let now = plan.wanted.get(key);
            let is_filter = key.starts_with("filter_subject");
            prop_assert!(now.is_some() || (is_filter && !settings.filter_subjects.is_empty()), "{key} is lost");
            let field = match key.as_str() {
                "num_replicas" => "replicas",
                _ if is_filter => "filter_subjects",
                key => key,
            };
            let may_differ = changed.contains(&field) || plan.refusals().any(|refused| refused.field == field);
            prop_assert!(key == "metadata" || may_differ || now == Some(value), "{key} was {value} and is {now:?}");
        }
        let held = config.get("metadata").and_then(Value::as_object).unwrap();
        for (key, value) in held {
            let now = plan.wanted.get("metadata").and_then(|all| all.get(key)).and_then(Value::as_str);
            let expected = settings.metadata.get(key).map(String::as_str).or(value.as_str());
            prop_assert_eq!(now, expected);
        }
    }
}
