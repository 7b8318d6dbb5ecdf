//! The commands with `extends`, and with a folder of pipelines.

use std::fs;
use std::path::Path;

use jetsink_harness::{Jetsink, Rig, free_port};
use serde_json::{Value, json};
use tempfile::TempDir;

const COMMON: &str = "[nats]\nservers = ['nats://127.0.0.1:1']\n[delivery]\nbatch_size = 7\n";

/// Runs jetsink in a folder. Returns the exit code, standard output and standard error.
pub(crate) fn run_in(folder: &Path, arguments: &str) -> (Option<i32>, String, String) {
    let output = Jetsink::line(arguments).dir(folder).run_blocking();
    (output.code, output.text(), output.err)
}

fn with_files(files: &[(&str, &str)]) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    root
}

fn pipeline(durable: &str, rest: &str) -> String {
    format!(
        "extends = 'common.toml'\nconsumer = {{ stream = 'S', durable = '{durable}' }}\n{rest}\n"
    )
}

fn into_files(name: &str) -> String {
    pipeline(name, &format!("sink.file.directory = 'data/{name}'"))
}

#[test]
fn a_file_takes_whole_sections_from_the_files_that_it_extends() {
    let file = into_files("a") + "[delivery]\nlinger = '1s'\n";
    let common =
        "extends = '../base/nats.yaml'\n[logging]\nfilter = 'warn'\n[delivery]\nbatch_size = 7\n";
    let root = with_files(&[
        ("etc/a.toml", &file),
        ("etc/common.toml", common),
        (
            "base/nats.yaml",
            "nats:\n  name: shared\n  servers: nats://127.0.0.1:1\n",
        ),
    ]);
    let (code, out, err) = run_in(root.path(), "show-config -c etc/a.toml");
    assert_eq!(code, Some(0), "{err}");
    for line in [
        "name = \"shared\"  # etc/../base/nats.yaml:2",
        "filter = \"warn\"  # etc/common.toml:3",
        "linger = \"1s\"  # etc/a.toml:5",
        "batch_size = 1250  # default of the file sink",
    ] {
        assert!(out.lines().any(|shown| shown == line), "{line}\n{out}");
    }

    for (common, problem) in [
        (
            "[nats]\nnmae = 'x'",
            "etc/common.toml:2: nats.nmae: unknown key",
        ),
        ("[nats", "etc/common.toml:1: not valid TOML"),
        (
            "extends = 'a.toml'",
            "etc/common.toml:1: extends: etc/a.toml is in this chain",
        ),
        (
            "extends = 'gone.toml'",
            "extends: cannot read etc/gone.toml",
        ),
        ("extends = '/dev/zero'", "it is not a regular file"),
        (
            "extends = ['x', 'y']",
            "extends: takes the path of one file",
        ),
        ("[nats]\nextends = 'x'", "move it to the top of the file"),
    ] {
        fs::write(root.path().join("etc/common.toml"), common).unwrap();
        let (code, _, err) = run_in(root.path(), "check -c etc/a.toml");
        assert_eq!(code, Some(78), "{common}");
        assert!(err.contains(problem), "{common}\n{err}");
    }
}

#[test]
fn check_adds_up_the_memory_and_other_commands_ask_for_one_file() {
    let root = with_files(&[
        ("p/common.toml", COMMON),
        ("p/a.toml", &into_files("a")),
        (
            "p/b.toml",
            &into_files("b").replace("common.toml", "a.toml"),
        ),
        ("p/c.yaml", ""),
        ("empty/.hidden.toml", ""),
    ]);
    let (code, out, err) = run_in(root.path(), "check -c p");
    assert_eq!(code, Some(0), "{err}");
    assert!(
        out.contains("a: durable a of stream S, writing below data/a; up to 40 MiB of messages"),
        "{out}"
    );
    assert!(out.contains("c.yaml\" is not run"), "{out}");
    assert!(
        out.ends_with("valid: 2 pipelines, with up to 80 MiB of messages in memory\n"),
        "{out}"
    );

    for command in ["show-config", "consumer show"] {
        let (code, _, err) = run_in(root.path(), &format!("{command} -c p"));
        assert_eq!(code, Some(78), "{command}: {err}");
        assert!(
            err.ends_with("Name its file:\n  -c p/a.toml\n  -c p/b.toml\n"),
            "{err}"
        );
    }
    let (code, _, err) = run_in(root.path(), "run -c empty");
    assert_eq!(code, Some(78));
    assert!(err.contains("has no pipeline"), "{err}");

    fs::write(
        root.path().join("p/common.toml"),
        COMMON.to_owned() + "size = 1",
    )
    .unwrap();
    let (code, _, err) = run_in(root.path(), "run -c p");
    assert_eq!(code, Some(78));
    assert!(err.ends_with("no pipeline is valid: 1 problem\n"), "{err}");
}

#[test]
fn check_refuses_files_that_cannot_run_together() {
    let stdout = "sink.type = 'stdout'";
    let mqtt = "sink = { type = 'mqtt', mqtt = { url = 'mqtt://127.0.0.1:1', client_id = 'one' } }";
    let logs = |name, format| into_files(name) + &format!("logging.format = '{format}'");
    let cycle = |name, other| format!("extends = '{other}.toml'\n# {name}");
    for (a, b, problem) in [
        (
            into_files("a"),
            pipeline("a", stdout),
            "p/b.toml:2: consumer.durable: the pipeline a uses the durable a of stream S too",
        ),
        (
            into_files("a"),
            pipeline("b", "sink.file.directory = './data/a/'"),
            "p/a.toml:3: sink.file.directory: the pipeline b uses the directory",
        ),
        (
            pipeline("a", stdout),
            pipeline("b", stdout),
            "uses standard output too",
        ),
        (
            pipeline("a", mqtt),
            pipeline("b", mqtt),
            "uses the MQTT client id",
        ),
        (
            logs("a", "text"),
            logs("b", "json"),
            "p/a.toml:4: logging: differs from p/b.toml:4",
        ),
        (
            cycle("a", "b"),
            cycle("b", "a"),
            "is in this chain of files already",
        ),
    ] {
        let root = with_files(&[
            ("p/common.toml", COMMON),
            ("p/a.toml", &a),
            ("p/b.toml", &b),
            ("p/c.toml", &logs("c", "json")),
            ("p/c copy.toml", &logs("c", "json")),
        ]);
        let (code, _, err) = run_in(root.path(), "check -c p");
        assert_eq!(code, Some(78), "{problem}");
        for text in [
            problem,
            "c: durable c of",
            "c copy.toml: cannot name a pipeline",
        ] {
            assert!(err.contains(text), "{text}\n{err}");
        }
    }
}

#[tokio::test]
async fn check_connect_reports_each_pipeline_and_new_durables_that_overlap_on_a_work_queue() {
    let rig = Rig::start().await;
    let queue = json!({ "name": "S", "subjects": ["s.>"], "retention": "workqueue" });
    rig.client.create_stream(&queue).await;
    let common = format!(
        "nats.servers = ['{}']\ndead_letter.subject = 'dlq.s'",
        rig.server.url()
    );
    let unreachable = format!("nats.servers = ['nats://127.0.0.1:{}']", free_port());
    let root = with_files(&[
        ("p/common.toml", &common),
        ("p/a.toml", &into_files("a")),
        ("p/b.toml", &into_files("b")),
        ("p/far.toml", &(into_files("far") + &unreachable)),
        ("p/wrong.toml", "no TOML"),
    ]);
    let (code, out, err) = run_in(root.path(), "check -c p --connect --format json");
    assert_eq!(code, Some(78), "{err}");
    let report: Value = serde_json::from_str(&out).unwrap();
    let first = |name: &str| &report["pipelines"][name]["findings"][0];
    for name in ["a", "b"] {
        assert_eq!(first(name)["code"], "work_queue_overlap", "{out}");
        let remedy = first(name)["remedy"].as_str().unwrap();
        assert!(remedy.contains("interest retention"), "{remedy}");
    }
    assert_eq!(first("wrong")["code"], "cannot_start");
    assert!(report["pipelines"]["far"]["error"].is_string(), "{out}");

    for name in ["b", "wrong"] {
        fs::remove_file(root.path().join(format!("p/{name}.toml"))).unwrap();
    }
    let (code, out, _) = run_in(root.path(), "check -c p --connect");
    assert_eq!(code, Some(69), "{out}");
    assert!(
        out.ends_with("; 1 pipeline could not be checked\n"),
        "{out}"
    );
}
