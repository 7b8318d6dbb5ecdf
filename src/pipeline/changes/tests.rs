use std::path::Path;

use jetsink_config::{Environment, parse};
use jetsink_diagnostics::FlagOrigin;
use jetsink_jetstream::api::{ConsumerInfo, RECORD_KEY, StreamInfo};

use super::moved::describe_move;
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

fn has_moved(is_written: bool, sink: &str, destinations: [&str; 2]) -> bool {
    let [earlier, present] = destinations.map(|destination| {
        let keys = match destination.split_once(' ') {
            Some((url, table)) => format!("url = '{url}', table = '{table}'"),
            None => format!("url = '{destination}'"),
        };
        let mut settings = settings(&format!(
            "sink = {{ type = '{sink}', {sink} = {{ {keys} }} }}"
        ));
        settings.has_written_url = is_written;
        settings
    });
    describe_move(
        &record_of(&earlier),
        &PipelineRecord::of(&present),
        &present,
    )
    .is_some()
}

#[test]
fn a_written_url_counts_whole_and_one_from_a_secret_by_its_host_name() {
    let (always, never, if_written) = ([true; 2], [false; 2], [true, false]);
    #[rustfmt::skip]
    let cases = [
        ("http", ["https://a/in?code=DE", "https://a/in?code=FR"], if_written),
        ("http", ["https://a/orders", "https://a/billing"], if_written),
        ("http", ["https://a/in", "https://b/in"], always),
        ("http", ["http://10.0.0.1/in", "http://10.0.0.2:81/in"], if_written),
        ("http", ["http://localhost:1/in", "http://127.0.0.1:1/in"], never),
        ("http", ["https://a/in?x=1&y=2", "https://u:p@a:443/in?y=2&x=1"], never),
        ("postgres", ["postgres://db/shop t", "postgres://db/other t"], if_written),
        ("postgres", ["postgres://db/shop t", "postgres://db/shop u"], always),
        ("postgres", ["postgres://db/shop t", "postgres://db/shop public.t"], never),
        ("postgres", ["postgres://10.0.0.1/shop t", "postgres://10.0.0.2/shop t"], if_written),
        ("postgres", ["postgres://db/shop t", "postgresql://u:p@db:5432/shop?sslmode=require t"], never),
    ];
    for (sink, destinations, expected) in cases {
        let found = [true, false].map(|is_written| has_moved(is_written, sink, destinations));
        assert_eq!(found, expected, "{destinations:?}");
    }
}

#[test]
fn only_the_loss_of_the_whole_filter_of_a_reachable_subject_counts() {
    let (by_where, by_keep) = (
        "transform.where = 'payload.a'",
        "transform.rules = [{ keep = 'payload.b' }]",
    );
    let elsewhere = "transform.rules = [{ subject = 'b.>', keep = 'payload.b' }]";
    for (earlier, present, is_lost) in [
        (by_where, "", true),
        (by_keep, "", true),
        (by_keep, elsewhere, true),
        (by_where, "transform.where = 'payload.c'", false),
        (by_where, by_keep, false),
        ("", by_where, false),
        (elsewhere, "", false),
    ] {
        let harms = harms_on("a.>", &record_of(&settings(earlier)), &settings(present));
        let kinds = Vec::from_iter(harms.iter().map(|harm| harm.kind));
        let expected = Vec::from_iter(is_lost.then_some(HarmKind::FilterLost));
        assert_eq!(kinds, expected, "{earlier} -> {present}");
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
fn an_entry_accepts_only_its_own_path() {
    let recorded = record_of(&rules("{ mask = ['payload.a', 'payload.b'] }"));
    let refusal = |list| {
        let mut settings = rules(list);
        settings.consumer.accept = vec!["mask_lost:b09491".into(), "mask_lost:payload.b".into()];
        Refusal::unless_accepted(harms_on("a.>", &recorded, &settings), &settings).err()
    };
    assert_eq!(refusal("{ mask = ['payload.a'] }"), None);
    let text = refusal("").unwrap().to_string();
    let advice = r#"accept = ["mask_lost:b09491", "mask_lost:payload.b", "mask_lost:payload.a"]"#;
    assert!(text.contains(advice), "{text}");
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
