//! The plug-in that runs a command for each message.

use std::fs;

use super::{PYTHON, settings};
use crate::support::{Daemon, Jetsink, RigPlan};

const PLUGIN: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/deploy/plugins/each_message.py"
);
const SCRIPT: &str = r#"cd "${0%/*}"; echo "this is not a response"
    case $MESSAGE_SUBJECT in
        src.bad) exit 65 ;;
        src.flaky) if mkdir tried; then exit 1; fi ;;
    esac
    cat >>"$MESSAGE_SEQUENCE""#;

#[tokio::test]
async fn the_command_gets_each_payload_and_its_exit_code_decides() {
    for mode in ["bytes_envelope", "json_or_envelope"] {
        let rig = RigPlan::unlimited_deliveries().start().await;
        let payloads: [&[u8]; 4] = [
            br#"{"total": 0.10000000000000000001}"#,
            b"two\nlines\n",
            b"\xff\0",
            b"",
        ];
        for payload in payloads {
            rig.client.publish("src.$(false)", payload).await;
        }
        rig.client.publish("src.bad", "refused").await;
        rig.client.publish("src.flaky", "retried").await;
        let script = rig.folder().join("handle.sh");
        fs::write(&script, SCRIPT).unwrap();
        let command = [PYTHON.as_str(), PLUGIN, "sh", script.to_str().unwrap()];
        let mut settings = settings(&rig, command.map(str::to_owned).into());
        settings.set("sink.exec.payload_mode", mode);
        let daemon = Daemon::start(&settings, &[]);
        rig.drained().await;
        daemon.stop().await;

        let received = |sequence: u64| fs::read(rig.folder().join(sequence.to_string())).unwrap();
        assert_eq!([1, 2, 3, 4].map(received), payloads);
        assert_eq!(rig.dead_letters().await, [5]);
        assert_eq!(received(6), b"retried");
    }
}

#[tokio::test]
async fn a_missing_greeting_names_the_command_sink_and_a_missing_command_is_an_outage() {
    for (command, expected) in [
        (vec!["true"], "command:PROGRAM"),
        (vec!["--timeout=1s", "cat"], "command:PROGRAM"),
        (
            vec![PYTHON.as_str(), PLUGIN, "./absent"],
            "./absent was not found",
        ),
    ] {
        let ran = Jetsink::line("plugin test").args(command).run().await;
        assert_eq!(ran.code, Some(1));
        assert!(ran.combined().contains(expected), "{}", ran.combined());
    }
}
