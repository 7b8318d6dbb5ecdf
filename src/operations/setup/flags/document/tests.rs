use std::path::Path;

use jetsink_base::value::{ColumnOptions, DataType};
use jetsink_config::draft::Unchecked;
use jetsink_message::proposal::column::ProposedColumn;

use super::*;

fn with_settings(settings: &[(&str, &str)]) -> Document {
    let flag = |(key, text): &(&str, &str)| Assignment::of_flag("--set", *key, text);
    Document::new(settings.iter().map(flag).collect())
}

#[test]
fn the_saved_text_has_the_values_that_are_checked() {
    let mut document = with_settings(&[
        ("nats.tls.first", "true"),
        (
            "transform.rules",
            r#"[{ set = { "payload.a" = "'x'\n" } }]"#,
        ),
    ]);
    document.section("").comment("The opening comment.");
    document.section("admin").comment("No setting.");
    document.sink_section("db").set("--to", "url_env", "URL");
    let typed = ColumnOptions::default().with_type(Some(DataType::Text));
    let columns = [
        ProposedColumn::new("a.b\u{202e}", "payload.a", typed),
        ProposedColumn::new("c_env", "payload.c", ColumnOptions::default()),
    ];
    document.set_columns("db", &columns);
    let document = document.with_overrides();
    let toml = document.toml();
    assert_eq!(toml.parse::<Table>().unwrap(), document.values(), "{toml}");
    assert!(toml.ends_with("c_env = \"payload.c\"\n"), "{toml}");
    assert_eq!(document.variables(), ["URL"]);
}

#[test]
fn a_replaced_source_of_a_secret_leaves_no_comment_and_no_variable() {
    for (key, text, variables) in [
        ("nats.password_file", "/run/password", &[][..]),
        ("nats.password_env", "OTHER_PASSWORD", &["OTHER_PASSWORD"]),
    ] {
        let mut document = with_settings(&[(key, text)]);
        let nats = document.section("nats");
        nats.set("--user", "password_env", "NATS_PASSWORD");
        let document = document.with_overrides();
        assert_eq!(document.variables(), variables);
        assert_eq!(document.toml().matches('#').count(), variables.len());
    }
}

#[test]
fn a_secret_goes_only_to_the_address_that_the_flags_have_named() {
    let [mut saved, mut inline] = [(); 2].map(|()| with_settings(&[]));
    let address = |url: &str| Value::from(vec![url]);
    saved
        .section("nats")
        .set("--server", "servers", address("a"));
    saved.section("nats").set("--server", "token_env", "TOKEN");
    inline
        .section("nats")
        .set("--server", "servers", address("secret@a"));
    for (server, expected, keeps_variable) in [("a", "secret@a", false), ("b", "b", true)] {
        let edited = format!("[nats]\ntoken_env='TOKEN'\nservers = ['{server}'] # mine");
        let mut file = Unchecked::parse(&edited, Path::new("edited.toml"));
        saved.repeat_changes(&inline, &mut file);
        assert!(file.has("nats.servers", &address(expected)), "{server}");
        assert_eq!(file.has("nats.token_env", &"TOKEN".into()), keeps_variable);
    }
}
