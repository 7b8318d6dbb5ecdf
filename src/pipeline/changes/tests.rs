use std::path::Path;

use jetsink_config::{Environment, parse};
use jetsink_diagnostics::FlagOrigin;
use jetsink_jetstream::api::{ConsumerInfo, RECORD_KEY, StreamInfo};

use super::destination::other_destination;
use super::*;

const HEAD: &str =
    "nats.servers = ['127.0.0.1:1']\nconsumer = { stream = 'S', durable = 'exec-00000000000a' }\n";
const COMMAND: &str = "sink = { type = 'exec', exec.command = ['cat'] }\n";
const KEY: &str = "recipients = [{ key_id = 'k', public_key_file = 'k.pub' }]";

pub(super) fn settings(text: &str) -> Settings {
    let sink = if text.contains("sink") { "" } else { COMMAND };
    let text = format!("{HEAD}{sink}{text}");
    let loaded = parse(&text, Path::new("a.toml"), &Environment::with([]));
    loaded.unwrap().settings
}

fn as_flags(mut settings: Settings, derives_durable: bool) -> Settings {
    settings.location.flags = Some(Box::new(FlagOrigin {
        derives_durable,
        relative_path: None,
        init: "INIT".into(),
        file: "a.toml".into(),
        instruction: "run".into(),
    }));
    settings
}

/// The record as a later process reads it.
fn stored(record: &str) -> PipelineRecord {
    let mut durable = ConsumerInfo::default();
    let metadata = &mut durable.config.metadata;
    metadata.insert(RECORD_KEY.into(), record.into());
    PipelineRecord::read(&durable).unwrap()
}

pub(super) fn record_of(settings: &Settings) -> PipelineRecord {
    stored(&PipelineRecord::of(settings).encode())
}

/// The harms on a stream with this subject.
fn harms_on(subject: &str, recorded: &PipelineRecord, present: &Settings) -> Vec<Harm> {
    let mut stream = StreamInfo::default();
    stream.config.subjects = vec![subject.into()];
    let reach = crate::reach(present, Some(&stream), None);
    losses::of_record(recorded, &PipelineRecord::of(present), present, &reach)
}

fn describe(harms: &[Harm]) -> String {
    let loss = |harm: &Harm| {
        let (_, loss) = harm.seen.split_once('(').unwrap();
        loss.trim_end_matches(')').to_owned()
    };
    Vec::from_iter(harms.iter().map(loss)).join("; ")
}

/// The losses in words, on a stream of `a.>`.
fn losses(earlier: &Settings, present: &Settings) -> String {
    describe(&harms_on("a.>", &record_of(earlier), present))
}

fn rules(list: &str) -> Settings {
    settings(&format!(
        "transform.hash_key_env = 'K'\ntransform.rules = [{list}]"
    ))
}

fn table(columns: &str) -> Settings {
    settings(&format!(
        "sink.type = 'sqlite'\nsink.sqlite = {{ path = '/a.db', table = 't', columns = {{ {columns} }} }}"
    ))
}

#[test]
fn a_value_is_lost_only_if_a_reachable_message_can_show_it() {
    let mask = "{ mask = ['payload.a'] }";
    let conditional = "{ when = 'payload.x', mask = ['payload.a'] }";
    let shortened = "{ set.a = 'payload.a.trim()' }";
    for (earlier, present, lost) in [
        (mask, mask, ""),
        ("", mask, ""),
        (mask, "", "payload.a on a.>"),
        (
            "{ mask = ['payload.a', 'payload.b'] }",
            mask,
            "payload.b on a.>",
        ),
        (mask, "{ hash = ['payload.a'] }", ""),
        (mask, "{ remove = ['payload..a'] }", ""),
        ("{ mask = ['payload..a'] }", mask, "payload..a on a.>"),
        (
            "{ mask = ['headers.Key'] }",
            "{ remove = ['headers.KEY'] }",
            "",
        ),
        (mask, "{ subject = 'a.>', mask = ['payload.a'] }", ""),
        (
            mask,
            "{ subject = 'a.eu', mask = ['payload.a'] }",
            "payload.a on a.>",
        ),
        (
            mask,
            &format!("{{ subject = 'a.eu', set.x = '1' }}, {mask}"),
            "payload.a on a.eu",
        ),
        (
            mask,
            &format!("{{ subject = 'b', set.x = '1' }}, {mask}"),
            "",
        ),
        (
            mask,
            &format!("{{ subject = 'a.eu', keep = 'false' }}, {mask}"),
            "",
        ),
        (
            mask,
            &format!("{{ when = 'payload.x', keep = 'false' }}, {mask}"),
            "",
        ),
        (mask, conditional, "payload.a on a.>"),
        (
            conditional,
            "{ when = 'payload.y', mask = ['payload.a', 'payload.b'] }",
            "",
        ),
        (conditional, "", "payload.a on a.>"),
        (mask, "{ only = ['payload.b'] }", ""),
        (
            mask,
            "{ only = ['payload.b'], set.a = 'payload.a' }",
            "payload.a on a.>",
        ),
        (
            "{ only = ['payload.b'] }",
            "{ only = ['payload.b', 'payload.c'] }",
            "",
        ),
        (
            "{ only = ['payload.b'] }",
            "",
            "the fields that only or payload leaves out on a.>",
        ),
        (
            "{ payload = 'payload.b' }",
            "",
            "the fields that only or payload leaves out on a.>",
        ),
        ("{ payload = 'payload.b' }", "{ only = ['payload.b'] }", ""),
        ("{ payload = '[json.decode(payload)]' }", "", ""),
        (mask, "{ set.'payload.a?' = '0' }", ""),
        (shortened, "", "the original payload.a on a.>"),
        (shortened, mask, ""),
        ("{ set.a = 'int(payload.a)' }", "", ""),
        ("{ set.a = 'payload.a * 100' }", "", ""),
        (
            "{ set.a = 'payload.a * 0' }",
            "",
            "the original payload.a on a.>",
        ),
        (
            "{ set.a = 'payload.a / 10 * 10' }",
            "",
            "the original payload.a on a.>",
        ),
        ("{ set.a = 'coalesce(double(payload.a), 0.0)' }", "", ""),
        (
            "{ set.a = 'payload.a.trim()', hash = ['payload.a'] }",
            shortened,
            "payload.a on a.>",
        ),
        ("{ set.b = 'payload.a', remove = ['payload.a'] }", "", ""),
    ] {
        let found = losses(&rules(earlier), &rules(present));
        let found = found.trim_start_matches("no longer hidden: ");
        assert_eq!(found, lost, "{earlier} -> {present}");
    }
}

#[test]
fn an_exemption_or_a_narrower_rule_loses_encryption() {
    let encrypt = |list: &str| {
        settings(&format!(
            "encryption.rules = [{}]",
            list.replace("KEY", KEY)
        ))
    };
    for (present, lost) in [
        ("{ subject = 'a.>', KEY }", ""),
        ("{ subject = 'b', enabled = false }, { KEY }", ""),
        (
            "{ subject = 'a.*.x', enabled = false }, { KEY }",
            "no longer encrypted: a.*.x",
        ),
        ("", "no longer encrypted: a.>"),
    ] {
        assert_eq!(
            losses(&encrypt("{ KEY }"), &encrypt(present)),
            lost,
            "{present}"
        );
    }
}

#[test]
fn only_flags_and_proposals_lose_the_columns_of_a_file() {
    let earlier = table("a = 'payload.a', b = 'payload.b + 1'");
    for (present, lost) in [
        (
            "b = 'payload.b+1', a = { from = 'payload.a', type = 'text' }, c = 'subject'",
            "",
        ),
        ("a = 'payload.a'", "b"),
        ("a = 'payload.x', b = 'payload.b + 1'", "a"),
    ] {
        let file = table(present);
        let flags = as_flags(file.clone(), true);
        let mut proposal = file.clone();
        proposal.location.is_fresh_proposal = true;
        for provisional in [&flags, &proposal] {
            let found = losses(&earlier, provisional);
            assert_eq!(found.rsplit(": ").next(), Some(lost), "{present}");
        }
        assert_eq!(losses(&earlier, &file), "", "{present}");
        assert_eq!(losses(&as_flags(earlier.clone(), true), &flags), "");
    }
}

#[test]
fn a_long_record_has_digests_and_still_finds_each_loss() {
    let wide = |numbers: std::ops::Range<u32>, mask: &str| {
        let column = |number| format!("a_rather_long_name_{number} = 'payload.f{number}'");
        let mut settings = table(&Vec::from_iter(numbers.map(column)).join(", "));
        settings.gate = rules(mask).gate;
        settings
    };
    let mask = "{ mask = ['payload.email'] }";
    let record = PipelineRecord::of(&wide(0..80, mask)).encode();
    assert!(
        record.len() < 2048 && !record.contains("long_name"),
        "{record}"
    );
    assert_eq!(
        losses(&wide(0..80, mask), &as_flags(wide(0..81, mask), true)),
        ""
    );
    assert!(
        losses(&wide(0..80, mask), &as_flags(wide(1..80, mask), true))
            .starts_with("columns no longer")
    );
    assert!(losses(&wide(0..80, mask), &wide(0..80, "")).starts_with("no longer hidden"));
}

/// Where a pipeline's URL and its durable's name come from.
#[derive(Clone, Copy, Debug)]
enum SetUp {
    UrlInFile,
    UrlInSecret,
    CopiedFileWithSecret,
    DerivedFromFlags,
    NamedInFlags,
}

fn has_moved(set_up: SetUp, sink: &str, urls: [&str; 2]) -> bool {
    let [earlier, present] = urls.map(|url| {
        let table = if sink == "http" { "" } else { ", table = 't'" };
        let mut settings = settings(&format!(
            "sink = {{ type = '{sink}', {sink} = {{ url = '{url}'{table} }} }}"
        ));
        settings.consumer.durable = "named".into();
        settings.has_written_url = matches!(set_up, SetUp::UrlInFile);
        match set_up {
            SetUp::DerivedFromFlags => as_flags(settings, true),
            SetUp::NamedInFlags => as_flags(settings, false),
            SetUp::UrlInFile | SetUp::UrlInSecret | SetUp::CopiedFileWithSecret => settings,
        }
    });
    let (mut recorded, mut current) = (record_of(&earlier), PipelineRecord::of(&present));
    if matches!(set_up, SetUp::CopiedFileWithSecret) {
        recorded.file = Some("a.toml".into());
        current.file = Some("b.toml".into());
    }
    other_destination(&recorded, &current, &present).is_some()
}

#[test]
fn a_url_counts_whole_in_a_file_and_by_its_host_name_elsewhere() {
    let set_ups = [
        SetUp::UrlInFile,
        SetUp::UrlInSecret,
        SetUp::CopiedFileWithSecret,
        SetUp::DerivedFromFlags,
        SetUp::NamedInFlags,
    ];
    let (always, never) = ([true; 5], [false; 5]);
    let unless_named = [true, false, true, true, false];
    let only_in_file = [true, false, false, false, false];
    #[rustfmt::skip]
    let cases = [
        ("http", ["https://a/in?code=DE", "https://a/in?code=FR"], unless_named),
        ("http", ["https://a/orders", "https://a/billing"], unless_named),
        ("http", ["https://a/in", "https://b/in"], always),
        ("http", ["http://10.0.0.1/in", "http://10.0.0.2:81/in"], only_in_file),
        ("http", ["http://localhost:1/in", "http://[::1]:2/in"], only_in_file),
        ("http", ["https://a/in?x=1&y=2", "https://u:p@a:443/in?y=2&x=1"], never),
        ("postgres", ["postgres://db/shop", "postgres://db/other"], unless_named),
        ("postgres", ["postgres://10.0.0.1/shop", "postgres://10.0.0.2/shop"], only_in_file),
        ("postgres", ["postgres://db/shop", "postgresql://u:p@db:5432/shop?sslmode=require"], never),
    ];
    for (sink, urls, expected) in cases {
        let found = set_ups.map(|set_up| has_moved(set_up, sink, urls));
        assert_eq!(found, expected, "{urls:?}");
    }
}

#[test]
fn flags_that_repeat_a_file_do_not_turn_its_columns_into_their_own() {
    let (wide, narrow) = (
        table("a = 'payload.a', b = 'payload.b'"),
        table("a = 'payload.a'"),
    );
    let successor = |settings: &Settings| {
        PipelineRecord::of(&as_flags(settings.clone(), true)).succeeding(&record_of(&wide))
    };
    assert!(!successor(&wide).flags);
    assert!(successor(&narrow).flags);
}

#[test]
fn a_token_accepts_only_its_loss_on_its_durable_whatever_the_subjects_of_the_stream() {
    let recorded = record_of(&rules("{ mask = ['payload.a', 'payload.b'] }"));
    let (mut partly, mut wholly) = (rules("{ mask = ['payload.a'] }"), rules(""));
    let token = harms_on("a.>", &recorded, &partly)[0].token(&partly.consumer);
    // Users keep tokens in their files.
    assert_eq!(token, "mask_lost:b09491");
    partly.consumer.accept = vec!["unused".into(), token];
    wholly.consumer.accept.clone_from(&partly.consumer.accept);
    let passes = |subject, settings: &Settings| {
        Refusal::unless_accepted(harms_on(subject, &recorded, settings), settings).is_ok()
    };
    assert!(passes("a.>", &partly) && passes("b.*", &partly));
    assert!(!passes("a.>", &wholly));

    partly.consumer.durable.push_str("-1");
    assert!(!passes("a.>", &partly));
    partly.consumer.partition = Some(1);
    assert!(passes("a.>", &partly));
}

#[test]
fn a_setting_of_the_sink_is_not_lost_if_the_transform_has_its_effect() {
    let http = |more: &str| {
        settings(&format!(
            "sink = {{ type = 'http', http.url = 'https://a/in' }}\n{more}"
        ))
    };
    let recorded = stored(r#"{"sink_settings":["body"]}"#);
    let lost = |more| describe(&harms_on("a.>", &recorded, &http(more)));
    assert_eq!(lost(""), "no longer set: body");
    assert_eq!(lost("transform.rules = [{ only = ['payload.id'] }]"), "");
}

#[test]
fn the_first_format_of_the_record_is_read() {
    let recorded = stored(
        r#"{"hidden":[{"subject":">","paths":["payload.a"],"replaced":["payload.n"]}],"encrypted":[{"subject":"a.>"}],
        "columns":{"a":"000000"},"late_messages":"sets_rows_back","destination":"x","flags":true,"later":1}"#,
    );
    assert_eq!(recorded.target.destination.as_deref(), Some("x"));
    // That format lists a cast as a replaced field.
    let present = rules("{ set.n = 'int(payload.n)' }");
    assert_eq!(
        describe(&harms_on(">", &recorded, &present)),
        "no longer hidden: payload.a; no longer encrypted: a.>"
    );
}
