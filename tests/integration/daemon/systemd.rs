//! What jetsink tells systemd. The test listens on a socket in place of systemd.

use std::os::unix::net::UnixDatagram;

use jetsink_harness::{Daemon, Rig, ensure, eventually, eventually_promptly};
use rustix::process::Signal;

/// The datagrams that have arrived.
pub(super) fn take(socket: &UnixDatagram, told: &mut Vec<String>) {
    let mut buffer = [0; 1024];
    while let Ok(length) = socket.recv(&mut buffer) {
        told.push(String::from_utf8_lossy(&buffer[..length]).into_owned());
    }
}

#[tokio::test]
async fn systemd_learns_that_it_is_ready_alive_and_how_long_a_stop_may_take() {
    let rig = Rig::start().await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_nonblocking(true).unwrap();
    let environment = [
        ("NOTIFY_SOCKET", path.to_str().unwrap()),
        ("WATCHDOG_USEC", "600000"),
    ];
    let mut daemon = Daemon::start(&rig.settings(), &environment);
    let mut told = Vec::new();
    eventually_promptly(
        "systemd gets READY=1, and WATCHDOG=1 again and again",
        async || {
            take(&socket, &mut told);
            let alive = told
                .iter()
                .filter(|text| text.contains("WATCHDOG=1"))
                .count();
            let ready = told.iter().any(|text| text.contains("READY=1"));
            ensure(ready && alive > 10, format!("{told:?}"))
        },
    )
    .await;
    told.clear();
    daemon.signal(Signal::TERM);
    eventually(
        "jetsink tells systemd how long the stop may take",
        async || {
            take(&socket, &mut told);
            let stopping = told
                .iter()
                .find(|text| text.contains("STOPPING=1"))
                .ok_or("no STOPPING=1")?;
            ensure(stopping.contains("EXTEND_TIMEOUT_USEC="), stopping.clone())
        },
    )
    .await;
    // From here on the socket is not read. It fills up, and jetsink must continue all the same.
    assert_eq!(daemon.exit_code().await, Some(0));
}

#[tokio::test]
async fn systemd_shows_why_a_start_waits_until_the_pipeline_is_ready() {
    let rig = Rig::start().await;
    let mut owner = rig.daemon();
    owner.ready().await;
    let path = rig.folder().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_nonblocking(true).unwrap();
    let environment = [
        ("NOTIFY_SOCKET", path.to_str().unwrap()),
        ("WATCHDOG_USEC", "600000"),
    ];
    let _waiting = Daemon::start(&rig.settings(), &environment);
    let mut told = Vec::new();
    let mut is_told = async |beginning: &str| {
        eventually_promptly(beginning, async || {
            take(&socket, &mut told);
            let has_arrived = told.iter().any(|text| text.starts_with(beginning));
            ensure(has_arrived, format!("{told:?}"))
        })
        .await;
    };
    is_told("STATUS=sink_locked: ").await;
    is_told("WATCHDOG=1").await;
    owner.stop().await;
    is_told("READY=1").await;
    is_told("STATUS=\n").await;
}

#[test]
fn the_unit_of_a_folder_has_the_limits_and_the_sandbox_of_the_template() {
    let settings = |unit: &'static str| -> Vec<_> {
        let differs = ["#", "Description=", "ExecStart="];
        let lines = unit.lines();
        lines
            .filter(|line| !differs.iter().any(|start| line.starts_with(start)))
            .collect()
    };
    assert_eq!(
        settings(include_str!("../../../deploy/systemd/jetsink.service")),
        settings(include_str!("../../../deploy/systemd/jetsink@.service"))
    );
}
