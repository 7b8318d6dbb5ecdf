use std::path::Path;

use jetsink_config::{self as config, Environment};

use super::*;

const BY_EMAIL: &str = "http = { url = 'http://127.0.0.1:1/{payload.email}' }";

fn settings(sink: &str, rest: &str) -> Settings {
    let (name, _) = sink.split_once(' ').unwrap();
    let text = format!(
        "nats.servers = ['nats://127.0.0.1:1']\nconsumer.stream = 'S'\nconsumer.durable = 'd'
         sink.type = '{name}'\nsink.{sink}\n{rest}"
    );
    let loaded = config::parse(&text, Path::new("t.toml"), &Environment::with([]));
    loaded.unwrap().settings
}

fn is_refused(sink: &str, rest: &str) -> bool {
    !harms(&settings(sink, rest), None).is_empty()
}

fn sqlite(keys: &str) -> String {
    format!("sqlite = {{ path = '/db', {keys} }}")
}

fn brokers(template: &str) -> [String; 3] {
    [
        format!("nats = {{ stream = 'COPY', subject = 'a.{template}' }}"),
        format!("mqtt = {{ url = 'mqtt://127.0.0.1:1', client_id = 'c', topic = '{template}' }}"),
        format!("kafka = {{ brokers = '127.0.0.1:1', topic = 't', key = '{template}' }}"),
    ]
}

#[test]
fn only_braces_around_a_field_that_stay_literal_are_refused() {
    for (template, expected) in [
        ("{{payload.id}}", true),
        ("{payload.id}", false),
        ("{{{payload.id}}}", false),
        ("{{tag}}", false),
    ] {
        for sink in brokers(template) {
            assert_eq!(is_refused(&sink, ""), expected, "{sink}");
        }
    }
    for (keys, expected) in [
        ("table = '{tokens[1]}'", true),
        ("table = 'log_{timestamp:%Y}'", true),
        ("table = '{tokens[1]}', tables = ['a']", false),
        ("table = '{odd}'", false),
    ] {
        assert_eq!(is_refused(&sqlite(keys), ""), expected, "{keys}");
    }
    for (each_message, expected) in [(true, true), (false, false)] {
        let sink =
            format!("exec = {{ command = ['a', '{{subject}}'], each_message = {each_message} }}");
        assert_eq!(is_refused(&sink, ""), expected, "{sink}");
    }
}

#[test]
fn no_sink_makes_its_key_of_a_masked_value() {
    let mut sinks = brokers("{payload.email}").to_vec();
    sinks.extend([
        BY_EMAIL.to_owned(),
        "http = { url = 'http://127.0.0.1:1', delete_when = 'true', delete_url = '/{payload.email}' }".into(),
        "elasticsearch = { url = 'http://127.0.0.1:1', index = 'i', id = 'payload.email' }".into(),
        sqlite("table = 't', key = ['e'], columns.e = 'payload.email'"),
        sqlite(
            "ledger = 'l', merge_key = ['e'], columns = { e = 'payload.email', n = 'payload.n' }, \
             sql = ['UPDATE t SET n = :n WHERE e = :e']",
        ),
    ]);
    for (rule, expected) in [
        ("mask = ['payload.email']", true),
        ("mask = ['payload..email']", true),
        (r#"set."payload.email?" = '"[removed]"'"#, true),
        ("mask = ['payload.name']", false),
        ("hash = ['payload.email']", false),
    ] {
        let rest = format!("transform = {{ hash_key_env = 'KEY', rules = [{{ {rule} }}] }}");
        for sink in &sinks {
            assert_eq!(is_refused(sink, &rest), expected, "{sink} {rule}");
        }
    }
}

#[test]
fn a_masked_column_is_refused_only_in_the_key() {
    let mask = "transform.rules = [{ mask = ['payload.items[*].sku'] }]";
    for (key, expected) in [("sku", true), ("id", false)] {
        let sink = sqlite(&format!(
            "table = 't', rows = 'payload.items', key = ['{key}'], columns = {{ sku = 'item.sku', id = 'item.id' }}"
        ));
        assert_eq!(is_refused(&sink, mask), expected, "{key}");
    }
}

#[test]
fn a_mask_that_the_messages_never_reach_is_harmless() {
    let mask = "{ subject = 'users.>', mask = ['payload.email'] }";
    let in_front = format!("{{ subject = 'users.eu' }}, {mask}");
    for (rules, filter, expected) in [
        (mask, "users.eu", true),
        (mask, "orders.>", false),
        (&in_front, "users.eu", false),
        (&in_front, "users.*", true),
    ] {
        let rest = format!("consumer.filter_subjects = ['{filter}']\ntransform.rules = [{rules}]");
        assert_eq!(is_refused(BY_EMAIL, &rest), expected, "{rest}");
    }

    // Without a filter, only the stream tells.
    let settings = settings(BY_EMAIL, &format!("transform.rules = [{mask}]"));
    assert_eq!(harms(&settings, None), []);
    let reach = ReachableSubjects::new(None, &["*.eu".to_owned()], false);
    assert_eq!(harms(&settings, Some(&reach)).len(), 1);
}

#[test]
fn placeholders_of_a_transform_are_refused_where_their_values_could_become_syntax() {
    let text = "payload = '\"to=ops&text={payload.text}\"'";
    let html = format!("{text}, set_headers.Content-Type = '\"text/html\"'");
    let raw = |media_type: &str| format!("record = 'raw', headers.Content-Type = '{media_type}'");
    for (keys, steps, expected) in [
        (raw("application/x-www-form-urlencoded"), text, true),
        (raw("text/xml"), text, true),
        (raw("application/json"), text, true),
        ("record = 'raw'".to_owned(), &html, true),
        ("record = 'raw', batch = 'ndjson'".to_owned(), text, true),
        ("record = 'raw'".to_owned(), text, false),
        (raw("text/plain"), text, false),
        (
            "record = 'payload', batch = 'ndjson'".to_owned(),
            text,
            false,
        ),
        (raw("text/xml"), "payload = 'payload.xml'", false),
        (
            raw("text/xml"),
            "payload = '\"<a>{stream_sequence + 1}</a>\"'",
            false,
        ),
        (
            raw("application/json"),
            "payload = '{\"a\": \"{payload.text}\"}'",
            false,
        ),
    ] {
        let sink = format!("http = {{ url = 'http://127.0.0.1:1', {keys} }}");
        let rule = format!("transform.rules = [{{ {steps} }}]");
        assert_eq!(is_refused(&sink, &rule), expected, "{keys} {steps}");
    }
}
