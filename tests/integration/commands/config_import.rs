//! The command `config import`: the files that it reads, and its exit codes.

use jetsink_harness::Jetsink;
use serde_json::{Value, json};

fn theirs(sink: &Value) -> Value {
    json!({ "nats": { "stream": "S", "consumer": "c", "subject": "a.>" }, "sink": sink })
}

fn files() -> Value {
    theirs(&json!({ "type": "file", "directory": "/data/größe" }))
}

/// Exit code, standard output and standard error.
pub(crate) fn import(
    content: impl AsRef<[u8]>,
    variables: &[(&str, &str)],
) -> (Option<i32>, String, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    let command = Jetsink::line("config import").arg(file.path());
    let output = command.envs(variables).run_blocking();
    (output.code, output.text(), output.err)
}

#[test]
fn a_file_from_windows_gives_the_same_configuration() {
    let clean = import(files().to_string(), &[]);
    assert_eq!(clean.0, Some(0), "{clean:?}");
    let text = format!("\u{feff}{:#}\n\n", files()).replace('\n', "\r\n");
    assert_eq!(import(&text, &[]), clean);
    assert_eq!(
        import(
            text.encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect::<Vec<_>>(),
            &[]
        ),
        clean
    );
}

#[test]
fn a_file_that_cannot_be_used_is_refused_with_cause_and_position() {
    for (content, words) in [
        (
            "{\n\"nats\": {},\n}".to_owned(),
            ["trailing comma", "line 3"],
        ),
        (
            "{\"encryption\": {\"enabled\": true},\n\"encryption\": {}}".to_owned(),
            ["a key twice", "line 2"],
        ),
        (" ".repeat(2 << 20), ["larger than the limit", "1 MiB"]),
    ] {
        let (code, out, err) = import(content, &[]);
        assert_eq!((code, &*out), (Some(65), ""), "{err}");
        assert!(words.iter().all(|word| err.contains(word)), "{err}");
    }
}

#[test]
fn encryption_without_a_key_or_by_a_variable_ends_with_1() {
    let mut with_rule = files();
    with_rule["encryption"] = json!({ "enabled": false, "rules": [{ "subject": "a.b" }] });
    let (code, _, err) = import(with_rule.to_string(), &[]);
    assert!(
        code == Some(1) && err.starts_with("encryption.rules[0].key_b64: "),
        "{code:?} {err}"
    );
    let (code, _, err) = import(
        files().to_string(),
        &[("NATS_SINKS_ENCRYPTION_ENABLED", "true")],
    );
    assert!(
        code == Some(1) && err.starts_with("NATS_SINKS_ENCRYPTION_ENABLED: "),
        "{code:?} {err}"
    );
}

#[test]
fn a_sink_that_jetsink_lacks_is_not_blamed_on_another() {
    for sink in ["oracle", "a_plug_in"] {
        let (code, out, err) = import(
            theirs(&json!({ "type": sink, "password": "CANARY" })).to_string(),
            &[],
        );
        assert_eq!(code, Some(78));
        assert!(
            out.contains("[consumer]") && !out.contains("CANARY"),
            "{out}"
        );
        assert!(
            err.starts_with("sink: ") && err.contains("has no [sink]"),
            "{err}"
        );
        assert!(!err.contains("sink.file"), "{err}");
    }
}
