use std::path::Path;

use super::*;
use crate::config::{Environment, parse};
use crate::diagnostics::FlagOrigin;

const HEAD: &str =
    "nats.servers = ['127.0.0.1:1']\nconsumer = { stream = 'S', durable = 'exec-00000000000a' }\n";
const COMMAND: &str = "sink = { type = 'exec', exec.command = ['cat'] }\n";
const KEY: &str = "recipients = [{ key_id = 'k', public_key_file = 'k.pub' }]";

fn settings(text: &str) -> Settings {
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

fn durable_of(settings: &Settings) -> ConsumerInfo {
    let mut durable = ConsumerInfo::default();
    let record = PipelineRecord::of(settings).encode();
    durable.config.metadata.insert(RECORD_KEY.into(), record);
    durable
}

/// The losses in words, on a stream of `a.>`.
fn losses(earlier: &Settings, present: &Settings) -> String {
    let mut stream = StreamInfo::default();
    stream.config.subjects = vec!["a.>".into()];
    let change = PipelineChange::of(present, Some(&stream), &durable_of(earlier));
    change
        .map(|change| change.losses.to_string())
        .unwrap_or_default()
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
fn a_column_is_lost_if_it_is_dropped_or_gets_another_source() {
    let earlier = table("a = 'payload.a', b = 'payload.b + 1'");
    for (present, lost) in [
        (
            "b = 'payload.b+1', a = { from = 'payload.a', type = 'text' }, c = 'subject'",
            "",
        ),
        ("a = 'payload.a'", "columns no longer written: b"),
        (
            "a = 'payload.x', b = 'payload.b + 1'",
            "columns with another source: a",
        ),
    ] {
        assert_eq!(losses(&earlier, &table(present)), lost, "{present}");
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
    assert_eq!(losses(&wide(0..80, mask), &wide(0..81, mask)), "");
    assert!(losses(&wide(0..80, mask), &wide(1..80, mask)).starts_with("columns no longer"));
    assert!(losses(&wide(0..80, mask), &wide(0..80, "")).starts_with("no longer hidden"));
}

#[test]
fn another_destination_counts_only_under_a_derived_name_and_no_login_does() {
    let to = |sink: &str, url: &str| {
        let table = if sink == "postgres" {
            ", table = 't'"
        } else {
            ""
        };
        settings(&format!(
            "sink = {{ type = '{sink}', {sink} = {{ url = '{url}'{table} }} }}"
        ))
    };
    for (sink, earlier, present, is_lost) in [
        ("http", "https://a/in?code=DE", "https://a/in?code=FR", true),
        ("http", "https://a/orders", "https://a/billing", true),
        (
            "http",
            "https://a/in?x=1&y=2",
            "https://u:p@a:443/in?y=2&x=1",
            false,
        ),
        (
            "postgres",
            "postgres://db/shop",
            "postgres://db/other",
            true,
        ),
        (
            "postgres",
            "postgres://db/shop",
            "postgresql://u:p@db:5432/shop?sslmode=require",
            false,
        ),
    ] {
        let (mut earlier, mut present) = (to(sink, earlier), to(sink, present));
        assert_eq!(
            !losses(&earlier, &present).is_empty(),
            is_lost,
            "{present:?}"
        );
        assert_eq!(losses(&earlier, &as_flags(present.clone(), false)), "");
        earlier.consumer.durable = "named".into();
        present.consumer.durable = "named".into();
        assert_eq!(losses(&earlier, &present), "");
    }
}

#[test]
fn flags_erase_neither_protection_nor_the_columns_of_a_file() {
    let (masked, plain) = (rules("{ mask = ['payload.a'] }"), rules(""));
    let (wide, narrow) = (
        table("a = 'payload.a', b = 'payload.b'"),
        table("a = 'payload.a'"),
    );
    let flags = |settings: &Settings| as_flags(settings.clone(), true);
    let replacement = |earlier: &ConsumerInfo, present: &Settings| {
        let reach = crate::pipeline::reach(present, None, None);
        PipelineRecord::of(present).replacement_for(
            earlier,
            Authority::of(&present.location),
            &reach,
        )
    };
    let mut proposed = narrow.clone();
    proposed.location.is_fresh_proposal = true;
    for (number, (earlier, present, is_replaced)) in [
        (&masked, &plain, true),
        (&masked, &flags(&plain), false),
        (&flags(&masked), &flags(&plain), false),
        (&plain, &flags(&masked), true),
        (&wide, &narrow, true),
        (&wide, &flags(&narrow), false),
        (&wide, &proposed, false),
        (&flags(&wide), &flags(&narrow), true),
        // Flags that repeat a file do not turn its columns into their own.
        (&wide, &flags(&wide), false),
    ]
    .into_iter()
    .enumerate()
    {
        let replaced = replacement(&durable_of(earlier), present);
        assert_eq!(replaced.is_some(), is_replaced, "case {number}");
    }
}

#[test]
fn the_first_format_of_the_record_is_read() {
    let mut durable = ConsumerInfo::default();
    let record = r#"{"hidden":[{"subject":">","paths":["payload.a"]}],"encrypted":[{"subject":"a.>"}],
        "columns":{"a":"000000"},"late_messages":"sets_rows_back","destination":"x","flags":true,"later":1}"#;
    durable
        .config
        .metadata
        .insert(RECORD_KEY.into(), record.into());
    let change = PipelineChange::of(&table("a = 'payload.a'"), None, &durable).unwrap();
    assert_eq!(
        change.losses.to_string(),
        "no longer hidden: payload.a; no longer encrypted: a.>; columns with another source: a"
    );
}
