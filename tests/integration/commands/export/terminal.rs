//! What an export shows in a terminal.

use jetsink_harness::ServerKind;
use jetsink_harness::shell::Shell;

#[tokio::test]
async fn a_terminal_gets_escapes_and_a_pipe_gets_the_bytes() {
    let shell = Shell::new(ServerKind::New).await;
    shell
        .client
        .publish("orders.json", "{\"note\":\"\\u001b[2J\u{9b}\u{202e}é\"}")
        .await;
    shell
        .client
        .publish("orders.text", b"a\tb\x1b[2J\x9b".to_vec())
        .await;
    for (flags, shown, piped) in [
        (
            "--sequence 1",
            r"\u001b[2J\u009b\u202eé",
            "\u{9b}\u{202e}é".as_bytes(),
        ),
        (
            "--sequence 1 --column payload.note",
            r"\u{1b}[2J\u{9b}\u{202e}é",
            "\x1b[2J\u{9b}\u{202e}é".as_bytes(),
        ),
        (
            "--sequence 2 --format text",
            "a\tb\\u{1b}[2J\\x9b",
            b"a\tb\x1b[2J\x9b".as_slice(),
        ),
    ] {
        let line = format!("jetsink export --stream ORDERS {flags}");
        let terminal = shell.on_terminal(&line);
        terminal.shows("Exported 1 message").await;
        assert!(terminal.text().contains(shown), "{:?}", terminal.text());
        let out = shell.run(&line).await.assert_success().out;
        assert!(
            out.windows(piped.len()).any(|bytes| bytes == piped),
            "{out:?}"
        );
    }
}
