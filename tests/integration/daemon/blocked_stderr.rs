//! The reader of standard error may block, such as a log driver or a stopped terminal. The daemon must continue.

use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::OpenOptionsExt as _;

use jetsink_harness::{Daemon, Rig, ensure, eventually, eventually_promptly, sequences, small};
use rustix::fs::{CWD, Mode, OFlags, mkfifoat};

#[tokio::test]
async fn a_reader_of_the_logs_that_stands_still_holds_nothing_up() {
    let rig = Rig::start().await;
    let directory = tempfile::tempdir().unwrap();
    let pipe = directory.path().join("logs");
    mkfifoat(CWD, &pipe, Mode::RUSR | Mode::WUSR).unwrap();
    let flags = i32::try_from(OFlags::NONBLOCK.bits()).unwrap();
    let mut reader = File::options()
        .read(true)
        .write(true)
        .custom_flags(flags)
        .open(&pipe)
        .unwrap();
    let launcher = ["sh", "-c", r#"exec "$@" 2>"$0""#, pipe.to_str().unwrap()].map(str::to_owned);
    let mut settings = rig.settings();
    settings.set("logging.filter", "trace");
    let mut daemon = Daemon::start_under(&launcher, &settings, &[]);
    daemon.ready().await;
    let mut expected = Vec::new();
    eventually_promptly("jetsink logs more than the pipe can hold", async || {
        expected.extend(rig.client.publish_many("src.a", small(200)).await);
        let left_out = daemon
            .metrics()
            .await?
            .sum("jetsink_log_lines_left_out_total", &[]);
        ensure(left_out > 100.0, format!("{left_out} lines left out"))
    })
    .await;
    rig.drained().await;
    daemon.ready().await;
    let (mut read, mut buffer) = (String::new(), [0; 4096]);
    eventually("the log says that lines are missing", async || {
        while let Ok(length) = reader.read(&mut buffer) {
            read.push_str(&String::from_utf8_lossy(&buffer[..length]));
        }
        ensure(
            read.contains("left out log lines"),
            format!("{} bytes", read.len()),
        )
    })
    .await;
    // Nobody reads the pipe any more. The daemon must stop all the same.
    daemon.stop().await;
    assert_eq!(sequences(&rig.sink()), expected);
}
