//! `jetsink top` on a terminal, and `jetsink status` beside it, for a folder of pipelines.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use jetsink_harness::{
    DEADLINE, Jetsink, Rig, Terminal, ensure, eventually, free_port, oversized, request, small,
};
use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::process::Child;
use tokio::time::timeout;

const LEAVE_FULL_SCREEN: &str = "\x1b[?1049l";
const SHOW_CURSOR: &str = "\x1b[?25h";

fn start_daemon(folder: &str) -> Child {
    let command = Jetsink::line("run").config(folder);
    command.stderr(Stdio::null()).spawn()
}

/// Writes the pipelines `archive` and `billing`. The second one rejects large messages.
fn write_pipelines(rig: &Rig, folder: &Path, port: u16) {
    fs::create_dir(folder).unwrap();
    for (name, mut settings) in [
        ("archive", rig.settings()),
        ("billing", rig.settings_for_small()),
    ] {
        let directory = rig.folder().join(name);
        settings
            .set("admin.listen", format!("127.0.0.1:{port}"))
            .set("consumer.durable", name)
            .set("consumer.mode", "create_if_missing")
            .set("sink.file.directory", directory.to_str().unwrap());
        fs::write(folder.join(format!("{name}.toml")), settings.text()).unwrap();
    }
}

/// The screen after this output. It knows how to move the cursor and how to clear.
fn screen(output: &str) -> String {
    let blank = vec![vec![' '; 200]; 50];
    let (mut cells, mut row, mut column) = (blank.clone(), 0, 0);
    for part in output.split("\x1b[") {
        let Some(end) = part.find(|sign: char| sign.is_ascii_alphabetic()) else {
            continue;
        };
        let (parameters, rest) = part.split_at(end);
        let (command, text) = rest.split_at(1);
        match (command, parameters.split_once(';')) {
            ("H", Some((to_row, to_column))) => {
                row = to_row.parse::<usize>().unwrap() - 1;
                column = to_column.parse::<usize>().unwrap() - 1;
            }
            ("J", _) => cells = blank.clone(),
            _ => {}
        }
        for sign in text.chars() {
            cells[row][column] = sign;
            column += 1;
        }
    }
    let lines = cells.iter().map(|line| line.iter().collect::<String>());
    lines
        .map(|line| line.trim_end().to_owned() + "\n")
        .collect()
}

async fn displays(terminal: &Terminal, texts: &[&str]) {
    eventually(&format!("the screen has {texts:?}"), async || {
        let screen = screen(&terminal.text());
        let has_all = texts.iter().all(|text| screen.contains(text));
        ensure(has_all, screen)
    })
    .await;
}

async fn ends_and_restores(mut terminal: Terminal) {
    assert_eq!(terminal.ends().await, Some(0));
    terminal.shows(LEAVE_FULL_SCREEN).await;
    assert!(terminal.is_cooked());
    let text = terminal.text();
    assert!(
        text.rfind(SHOW_CURSOR) > text.rfind("\x1b[?25l"),
        "{text:?}"
    );
}

#[tokio::test]
async fn top_and_status_show_each_pipeline_of_a_daemon_that_goes_and_returns() {
    let (rig, port) = (Rig::start().await, free_port());
    let folder = rig.folder().join("pipelines");
    write_pipelines(&rig, &folder, port);
    let folder = folder.to_str().unwrap();
    rig.client.publish_many("src.a", small(20)).await;
    rig.client.publish_many("src.a", oversized(3)).await;
    let mut daemon = start_daemon(folder);

    let mut top = Terminal::jetsink(&["top", "-c", folder]);
    let first = [
        "2 of 2 ready",
        "> archive",
        "  billing",
        "23 since the start",
    ];
    displays(&top, &first).await;
    top.presses("\x1b[B");
    let second = [
        "> billing",
        "3 payload_too_large",
        "3 in the dead-letter stream",
    ];
    displays(&top, &second).await;
    top.resize(140, 40);
    displays(&top, &["Stored, "]).await;

    let address = format!("localhost:{port}");
    let billing = format!("{folder}/billing.toml");
    for (arguments, expected) in [
        (&["status", "-c", folder] as &[&str], "\nbilling   ready"),
        (&["status", &address], "\narchive   ready"),
        (
            &["status", &address, "--pipeline", "archive"],
            "(durable archive)",
        ),
        (&["status", "-c", &billing], "(durable billing)"),
    ] {
        let output = Jetsink::new().args(arguments).run().await;
        let text = output.assert_success().text();
        assert!(text.contains(expected), "{arguments:?}: {text}");
    }
    let (_, overview) = request(port, "GET /", "", DEADLINE).await.unwrap();
    assert!(
        overview.contains("href=\"pipelines/billing\""),
        "{overview}"
    );
    let (_, page) = request(port, "GET /pipelines/billing", "", DEADLINE)
        .await
        .unwrap();
    assert!(page.contains("<h1>billing</h1>"), "{page}");

    let mut piped = Jetsink::line("top").arg(&address).spawn();
    let mut lines = BufReader::new(piped.stdout.take().unwrap()).lines();
    let line = timeout(DEADLINE, lines.next_line())
        .await
        .unwrap()
        .unwrap()
        .unwrap();
    assert!(line.starts_with("\x1b[H\x1b[2J"), "{line:?}");

    daemon.kill().await.unwrap();
    displays(&top, &["no response for", "Retrying every second"]).await;
    let _daemon = start_daemon(folder);
    displays(&top, &["2 of 2 ready", "> billing"]).await;
    top.presses("q");
    ends_and_restores(top).await;
}

#[tokio::test]
async fn top_quits_and_restores_the_terminal_while_the_daemon_hangs() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = silent.local_addr().unwrap().to_string();
    for keys in [Some("q"), Some("\x1b"), Some("\x03"), None] {
        let mut top = Terminal::jetsink(&["top", &address]);
        displays(&top, &["q quit"]).await;
        assert!(!top.is_cooked());
        match keys {
            Some(keys) => top.presses(keys),
            None => top.signal(Signal::TERM),
        }
        ends_and_restores(top).await;
    }
}
