//! Each input file, in each form in which people save it, gives the result of the clean file. And the ways to name a configuration.

use std::fs;

use jetsink_harness::{Daemon, Jetsink, Rig, ensure, eventually};
use rustix::process::Signal;
use tempfile::TempDir;

const TOML: &str = "[nats]\nservers = [\"127.0.0.1:1\"]\n[consumer]\nstream = \"Größe\"\ndurable = \"d\"\n[sink]\ntype = \"stdout\"\n\
                    [pre_sink_policy]\nenabled = true\nrules = [{ json_schema = \"schema.json\" }]\n";
const YAML: &str = "nats:\n  servers: 127.0.0.1:1\nconsumer:\n  stream: Größe\n  durable: d\nsink:\n  type: stdout\n";
const JSON: &str = "{\n\"nats\": {\"servers\": [\"127.0.0.1:1\"]},\n\"consumer\": {\"stream\": \"Größe\", \"durable\": \"d\"},\n\
                    \"sink\": {\"type\": \"stdout\"}\n}\n";
const SCHEMA: &str = "{\n\"required\": [\"größe\"]\n}\n";
const CASES: &str = "[[case]]\nname = \"größe\"\nsubject = \"a\"\nstored_at = 2026-01-01T00:00:00Z\npayload = '''\n{\"größe\":\n1}'''\n\
                     expect = \"pass\"\n";
const MESSAGE: &str = "{\n\"subject\": \"a\",\n\"payload\": \"{\\\"größe\\\": 1}\",\n\"stored_at\": \"2026-01-01T00:00:00Z\"\n}\n";

/// Each file with its text, and a command whose output depends on it.
const INPUTS: [(&str, &str, &str); 6] = [
    ("jetsink.toml", TOML, "jetsink show-config"),
    ("c.yaml", YAML, "jetsink show-config -c c.yaml"),
    ("c.json", JSON, "jetsink show-config -c c.json"),
    ("schema.json", SCHEMA, "jetsink test cases.toml"),
    ("cases.toml", CASES, "jetsink test cases.toml"),
    (
        "message.json",
        MESSAGE,
        "jetsink explain --message message.json",
    ),
];

fn folder() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    for (name, text, _) in INPUTS {
        fs::write(folder.path().join(name), text).unwrap();
    }
    folder
}

/// Runs a line of bash in the folder, which is also the home directory. Returns its exit code and its output.
fn shell(folder: &TempDir, line: &str) -> (i32, String) {
    let script = format!("jetsink() {{ command jetsink \"$@\" 2>&1; }}; {line}");
    let shell = Jetsink::shell(&script).dir(folder);
    let output = shell.env("HOME", folder.path()).run_blocking();
    (output.code.unwrap(), output.text())
}

fn forms(clean: &str) -> Vec<Vec<u8>> {
    let windows = format!("{clean}\n\n").replace('\n', "\r\n");
    let marked = format!("\u{feff}{windows}");
    vec![
        clean.trim_end().into(),
        format!("\u{feff}{clean}").into(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        windows.into(),
    ]
}

#[test]
fn each_form_of_each_input_gives_the_result_of_the_clean_file() {
    for (name, text, command) in INPUTS {
        let folder = folder();
        let clean = shell(&folder, command);
        assert_eq!(clean.0, 0, "{command}: {}", clean.1);
        for (index, form) in forms(text).into_iter().enumerate() {
            fs::write(folder.path().join(name), form).unwrap();
            assert_eq!(shell(&folder, command), clean, "form {index} of {name}");
        }
    }
}

#[test]
fn an_input_that_cannot_be_read_is_refused_with_the_cause() {
    for (name, text, command) in INPUTS {
        let folder = folder();
        let path = folder.path().join(name);
        let unmarked: Vec<_> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let causes: [(&[u8], _); 3] = [
            (b"\n# gr\xf6\xdfe\n", "line 2 is not UTF-8 or UTF-16"),
            (b"\xff\xfe#\0\x3d\xd8\n\0", "line 1 is not UTF-8 or UTF-16"),
            (&unmarked, "line 1 has a NUL"),
        ];
        for (bytes, cause) in causes {
            fs::write(&path, bytes).unwrap();
            let (code, said) = shell(&folder, command);
            assert!(
                code > 2 && said.contains(name) && said.contains(cause),
                "{name}: {said}"
            );
        }
        fs::File::create(&path).unwrap().set_len(1 << 30).unwrap();
        let (code, said) = shell(&folder, command);
        assert!(
            code > 2 && said.contains(name) && said.contains("is larger than"),
            "{name}: {said}"
        );
    }
    for command in ["jetsink check -c /dev/zero", "yes | jetsink check -c -"] {
        let (code, said) = shell(&folder(), command);
        assert!(
            code == 78 && said.contains("larger than 1048576 bytes"),
            "{command}: {said}"
        );
    }
}

#[test]
fn a_payload_is_not_decoded_and_the_error_says_why_it_is_not_json() {
    let folder = folder();
    fs::write(folder.path().join("body"), "\u{feff}{}\r\n").unwrap();
    let (_, said) = shell(
        &folder,
        "jetsink explain --subject a --payload body --format json",
    );
    let said: serde_json::Value = serde_json::from_str(&said).unwrap();
    assert_eq!(said["message"]["payload_bytes"], 7);
    assert_eq!(said["verdict"]["reason"], "payload_not_json");
    assert!(
        said["verdict"]["detail"]
            .as_str()
            .unwrap()
            .ends_with("it begins with a byte order mark"),
        "{said}"
    );
}

#[test]
fn a_configuration_has_any_name_or_comes_from_a_pipe() {
    let folder = folder();
    for name in ["jetsink.toml", "c.yaml", "c.json"] {
        let clean = shell(&folder, &format!("jetsink check -c {name}"));
        assert_eq!(clean.0, 0, "{}", clean.1);
        for command in [
            "cp FILE config; jetsink check -c config",
            "cat FILE | jetsink check -c -",
            "jetsink check -c <(cat FILE)",
            "jetsink check -c '~/FILE'",
        ] {
            assert_eq!(
                shell(&folder, &command.replace("FILE", name)),
                clean,
                "{command} with {name}"
            );
        }
    }
    let (code, said) = shell(&folder, "echo 'nats: 1' | jetsink check -c -");
    assert!(
        code == 78 && said.contains("standard input:1: nats: takes a table"),
        "{said}"
    );
    let (code, said) = shell(&folder, "rm jetsink.toml; jetsink check");
    assert!(
        code == 78 && said.contains("jetsink.toml") && said.contains("-c FILE"),
        "{said}"
    );
}

#[test]
fn standard_input_is_not_read_twice() {
    let folder = folder();
    for command in [
        "sign --key-id k --key-env K --subject a",
        "explain --subject a --payload -",
        "test -",
    ] {
        let (code, said) = shell(&folder, &format!("jetsink {command} -c - < jetsink.toml"));
        assert!(
            code == 2 && said.contains("name a file for one of them"),
            "{command}: {said}"
        );
    }
}

#[tokio::test]
async fn with_a_piped_configuration_a_reload_reads_the_schema_again() {
    let rig = Rig::start().await;
    let schema = rig.folder().join("schema.json");
    fs::write(&schema, "false").unwrap();
    let mut settings = rig.settings();
    let rule =
        toml::Table::from_iter([("json_schema".to_owned(), schema.to_str().unwrap().into())]);
    settings
        .set("pre_sink_policy.enabled", true)
        .set("pre_sink_policy.rules", vec![rule]);
    // The launcher gets `jetsink run -c FILE` as its arguments.
    let launcher = ["bash", "-c", "exec \"$0\" run -c - < <(cat \"$3\")"].map(str::to_owned);
    let mut daemon = Daemon::start_under(&launcher, &settings, &[]);
    daemon.ready().await;
    let refused = [
        rig.client.publish("src.a", "{}").await,
        rig.client.publish("src.a", "[1,]").await,
    ];
    rig.drained().await;
    assert_eq!(rig.dead_letters().await, refused);
    let errors: String = rig
        .client
        .messages("DLQ")
        .await
        .iter()
        .map(|letter| letter.json()["error"].to_string())
        .collect();
    assert!(
        errors.contains("trailing comma at line 1 column 4"),
        "{errors}"
    );

    fs::write(&schema, "true").unwrap();
    daemon.signal(Signal::HUP);
    eventually("the reload succeeds", async || {
        let (_, status) = daemon.status(&[]).await;
        ensure(
            status.contains("SIGHUP: the configuration was reloaded"),
            status,
        )
    })
    .await;
    let accepted = rig.client.publish("src.a", "{}").await;
    rig.sink_holds(&[accepted]).await;
    daemon.stop().await;
}
