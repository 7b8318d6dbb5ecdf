//! Every setting in quotes, by variable and by `--set`.

use super::*;
use crate::keys::{self, Kind};
use crate::{Assignment, variable_of};

/// The settings whose quotes can be meant, by the end of their path: expressions, and values that
/// are passed on.
const CAN_BE_MEANT: [&str; 10] = [
    ".columns.x",
    ".delete_when",
    ".rows",
    "elasticsearch.id",
    "elasticsearch.routing",
    "http.body",
    ".headers.x",
    "exec.environment.x",
    "oauth2.parameters.x",
    "kafka.properties.x",
];

fn by_variable_and_flag(path: &str, text: &str) -> [Result<Loaded, ConfigError>; 2] {
    let variable = Environment::with([(&*variable_of(path), text)]);
    let mut flag = Environment::default();
    flag.flags.push(Assignment::of_flag("--set", path, text));
    [variable, flag].map(|environment| crate::parse(MINIMAL, "c.toml".as_ref(), &environment))
}

fn is_refused(path: &str, text: &str, cause: &str) -> [bool; 2] {
    by_variable_and_flag(path, text).map(|result| {
        problems_if_any(result)
            .iter()
            .filter(|problem| problem.what.contains(cause))
            // The name of an environment entry keeps the variable's upper case.
            .any(|problem| {
                problem
                    .key
                    .as_ref()
                    .is_some_and(|key| key.eq_ignore_ascii_case(path))
            })
    })
}

#[test]
fn quotes_never_pass_in_silence_unless_they_can_be_meant() {
    let mut paths = Vec::new();
    for (path, key) in keys::leaves(keys::table()) {
        paths.extend(matches!(key.kind, Kind::Map(_)).then(|| format!("{path}.x")));
        paths.push(path);
    }
    assert!(paths.len() > 100);
    paths.retain(|path| {
        let can_be_meant = CAN_BE_MEANT.iter().any(|end| path.ends_with(end));
        if can_be_meant {
            return is_refused(path, "\"1\"", "in quotes") != [false; 2];
        }
        let mut accepted = by_variable_and_flag(path, "\"1\"").into_iter().flatten();
        accepted.any(|loaded| !loaded.settings.warnings.concat().contains("in quotes"))
    });
    assert_eq!(paths, [""; 0]);
}

#[test]
fn names_paths_and_arguments_keep_their_quotes_and_compared_values_are_refused() {
    for (path, text, refused) in [
        ("nats.name", "\"orders archive\"", false),
        ("consumer.durable", "'w'", false),
        ("sink.file.directory", "\"out\"", false),
        ("sink.exec.command", "sh,-c,\"$PLUGIN\"", false),
        ("consumer.filter_subjects", "\"orders.new\"", true),
        ("security_labels.header", "\"Labels\"", true),
        (
            "message_metadata.default_classification",
            "\"secret\"",
            true,
        ),
        ("transform.where", "'payload.total > 100'", true),
        (
            "transform.where",
            "'Id' in headers && subject == 'a'",
            false,
        ),
        ("delivery.linger", "\"1s\"", true),
    ] {
        assert_eq!(is_refused(path, text, "in quotes"), [refused; 2], "{path}");
    }
    for loaded in by_variable_and_flag("consumer.durable", "'w'") {
        assert_eq!(loaded.unwrap().settings.consumer.durable, "'w'");
    }
}

#[test]
fn a_list_is_refused_in_braces_and_with_quoted_members() {
    let path = "dead_letter.redact_headers";
    for (text, cause) in [
        ("{A,B}", "in braces"),
        ("A, 'B'", "in quotes"),
        ("“A”", "in quotes"),
    ] {
        assert_eq!(is_refused(path, text, cause), [true; 2], "{text}");
    }
    assert_eq!(is_refused(path, r#"["A", "B", "C"]"#, ""), [false; 2]);
}

#[test]
fn a_field_in_quotes_is_refused() {
    for (body, refused) in [("\"payload.doc\"", true), ("r\"payload.doc\"", false)] {
        assert_eq!(
            is_refused("sink.http.body", body, "in quotes"),
            [refused; 2]
        );
    }
}

#[test]
fn an_expression_in_quotes_gets_a_warning_unless_it_is_plain_text() {
    for (body, warns) in [
        ("\"subject\"", true),
        ("'payload.a + 1'", true),
        ("\"ping\"", false),
    ] {
        let loaded = with(&[
            ("sink.type", "http"),
            ("sink.http.url", "http://localhost/"),
            ("sink.http.body", body),
        ]);
        let warnings = loaded.unwrap().settings.warnings.join("\n");
        assert_eq!(
            warnings.contains("sink.http.body is in quotes"),
            warns,
            "{body}"
        );
    }
}
