//! The set-up of the soak, and its faults.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_harness::{
    Daemon, Proxy, RawClient, Rig, RigPlan, Settings, Tmpfs, ensure, eventually, stays,
};
use rustix::process::Signal;
use serde_json::Value;
use tokio::time::Instant;

use crate::outcome;
use crate::traffic::Traffic;

/// A header block that async-nats cannot read.
const UNREADABLE: &[u8] = b"NATS/1.0\r\nX-Broken: \xff\xfe\r\n\r\n";

/// The faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// SIGKILL and a new start of the server.
    ServerKilled,
    /// A restart in good order.
    ServerRestarted,
    /// The server is paused (SIGSTOP).
    ServerPaused,
    /// SIGKILL of the second daemon, and a new start.
    DaemonKilled,
    /// The second daemon is paused, often for longer than an ack wait.
    DaemonPaused,
    /// The first daemon's connection stays open but carries no bytes.
    NetworkSilent,
    /// The connections of the first daemon are refused.
    NetworkRefused,
    /// The second daemon's disk is full.
    DiskFull,
    /// The second daemon is stopped with SIGTERM and started again. No other fault happens meanwhile, since the stop must
    /// succeed.
    DaemonRestarted,
    /// The dead-letter stream is full. No other fault happens meanwhile, since the test needs the server to change the stream.
    DeadLettersFull,
    /// A message arrives that async-nats cannot read. No other fault happens meanwhile, since the test needs the server to
    /// publish it.
    Unreadable,
}

const FAULTS: [Fault; 11] = [
    Fault::ServerKilled,
    Fault::ServerRestarted,
    Fault::ServerPaused,
    Fault::DaemonKilled,
    Fault::DaemonPaused,
    Fault::NetworkSilent,
    Fault::NetworkRefused,
    Fault::DiskFull,
    Fault::DaemonRestarted,
    Fault::DeadLettersFull,
    Fault::Unreadable,
];

/// The part that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    Server,
    SecondDaemon,
    Network,
    Disk,
    /// No other fault may happen meanwhile.
    Everything,
}

impl Fault {
    fn draw(rng: &mut Rng) -> Self {
        FAULTS[usize::try_from(rng.below(FAULTS.len() as u64)).unwrap()]
    }

    const fn victim(self) -> Victim {
        match self {
            Self::ServerKilled | Self::ServerRestarted | Self::ServerPaused => Victim::Server,
            Self::DaemonKilled | Self::DaemonPaused => Victim::SecondDaemon,
            Self::NetworkSilent | Self::NetworkRefused => Victim::Network,
            Self::DiskFull => Victim::Disk,
            Self::DaemonRestarted | Self::DeadLettersFull | Self::Unreadable => Victim::Everything,
        }
    }

    /// Whether both faults may happen at the same time.
    fn goes_with(self, other: Self) -> bool {
        let (own, others) = (self.victim(), other.victim());
        own != others && own != Victim::Everything && others != Victim::Everything
    }
}

/// A server, traffic, and two daemons: the first, behind a proxy, is never restarted; the second writes to a small disk.
pub(crate) struct Scene {
    rig: Rig,
    plan: RigPlan,
    traffic: Traffic,
    proxy: Proxy,
    disk: Tmpfs,
    first: Daemon,
    second: Option<Daemon>,
    second_settings: Settings,
    faults: usize,
    began: Instant,
}

impl Scene {
    pub(crate) async fn start() -> Self {
        let two_hours = 7_200_000_000_000_u64;
        let plan = RigPlan::redelivering().dead_letters("duplicate_window", two_hours);
        let rig = plan.clone().start().await;
        let (proxy, disk) = (Proxy::start(rig.server.port()).await, Tmpfs::mount("1g"));
        let mut settings = rig.settings_with_usual_limits();
        settings
            .set("size_policy.max_payload_bytes", "1 KiB")
            .set("nats.ping_interval", "1s")
            .set("delivery.batch_size", 50)
            .set("sink.file.rotate_bytes", "8 MiB");
        let mut second_settings = settings.clone();
        second_settings.set("sink.file.directory", directory_of(&disk).to_str().unwrap());
        settings.set("nats.servers", vec![proxy.url()]);
        let mut first = Daemon::start(&settings, &[]);
        let mut second = Daemon::start(&second_settings, &[]);
        first.ready().await;
        second.ready().await;
        let traffic = Traffic::start(vec![rig.server.url()], Duration::from_millis(4)).await;
        let second = Some(second);
        Self {
            rig,
            plan,
            traffic,
            proxy,
            disk,
            first,
            second,
            second_settings,
            faults: 0,
            began: Instant::now(),
        }
    }

    /// Memory of the daemon that is never restarted.
    pub(crate) fn resident_bytes(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.first.id())).unwrap();
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix("VmRSS:"))
            .unwrap();
        line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() * 1024
    }

    /// Makes one fault, or two that overlap, and repairs them after a while. Then new messages must be written.
    pub(crate) async fn fault(&mut self, rng: &mut Rng) {
        let (first, second) = (Fault::draw(rng), Fault::draw(rng));
        let lasts = Duration::from_millis(500 + rng.below(3500));
        let what = if first.goes_with(second) {
            self.begin(first).await;
            self.lasts(lasts / 2).await;
            self.begin(second).await;
            self.lasts(lasts / 2).await;
            self.mend(first).await;
            self.lasts(lasts / 2).await;
            self.mend(second).await;
            self.faults += 2;
            format!("{first:?} and {second:?}")
        } else {
            self.begin(first).await;
            self.lasts(lasts).await;
            self.mend(first).await;
            self.faults += 1;
            format!("{first:?}")
        };
        self.recovers(&what).await;
    }

    async fn recovers(&mut self, what: &str) {
        let (mended, before) = (Instant::now(), self.traffic.ledger.last());
        let directories = self.directories();
        eventually(
            &format!("new messages are written after {what}"),
            async || {
                let written = directories
                    .iter()
                    .map(|own| outcome::newest(own))
                    .max()
                    .unwrap_or_default();
                ensure(
                    written > before,
                    format!("{written} written, {before} confirmed"),
                )
            },
        )
        .await;
        assert_eq!(self.first.ended(), None, "the first daemon still runs");
        println!(
            "{:6.1} s  {what}; new messages written {:.1} s later; {before} confirmed",
            self.began.elapsed().as_secs_f64(),
            mended.elapsed().as_secs_f64()
        );
    }

    async fn begin(&mut self, fault: Fault) {
        match fault {
            Fault::ServerKilled => self.rig.server.kill(),
            Fault::ServerRestarted => self.rig.server.stop().await,
            Fault::ServerPaused => self.rig.server.pause(),
            Fault::DaemonKilled => self.second.take().unwrap().kill(),
            Fault::DaemonPaused => self.second.as_ref().unwrap().signal(Signal::STOP),
            Fault::NetworkSilent => self.proxy.silence(),
            Fault::NetworkRefused => self.proxy.refuse(),
            Fault::DiskFull => drop::<PathBuf>(self.disk.fill()),
            Fault::DaemonRestarted => {
                let second = self.second.take().unwrap();
                // The fault before may have started this daemon a moment ago. It handles signals only when `/livez` answers.
                eventually("the second daemon lives", async || {
                    second
                        .alive()
                        .await
                        .and_then(|lives| if lives { Ok(()) } else { Err("no".into()) })
                })
                .await;
                second.stop().await;
            }
            Fault::DeadLettersFull => {
                let letters = self.rig.client.stream_info("DLQ").await["state"]["messages"].clone();
                let mut full = self.plan.dead_letters.clone();
                full["max_msgs"] = Value::from(letters.as_i64().unwrap().max(1));
                self.rig.client.update_stream(&full).await;
            }
            Fault::Unreadable => {
                let mut publisher = RawClient::connect(&self.rig.server).await;
                publisher
                    .publish_with_block("src.unreadable", UNREADABLE, b"unreadable")
                    .await;
            }
        }
    }

    async fn mend(&mut self, fault: Fault) {
        match fault {
            Fault::ServerKilled | Fault::ServerRestarted => self.rig.server.restart().await,
            Fault::ServerPaused => self.rig.server.resume(),
            Fault::DaemonKilled | Fault::DaemonRestarted => {
                self.second = Some(Daemon::start(&self.second_settings, &[]));
            }
            Fault::DaemonPaused => self.second.as_ref().unwrap().signal(Signal::CONT),
            Fault::NetworkSilent | Fault::NetworkRefused => self.proxy.open(),
            Fault::DiskFull => fs::remove_file(self.disk.path().join(".ballast")).unwrap(),
            Fault::DeadLettersFull => self.rig.client.update_stream(&self.plan.dead_letters).await,
            Fault::Unreadable => {}
        }
    }

    /// Waits, and checks that the first daemon runs.
    async fn lasts(&self, duration: Duration) {
        stays(
            duration,
            "the process of the first daemon runs",
            async || {
                ensure(
                    Path::new(&format!("/proc/{}", self.first.id())).exists(),
                    "it is gone",
                )
            },
        )
        .await;
    }

    fn directories(&self) -> [PathBuf; 2] {
        [self.rig.sink(), directory_of(&self.disk)]
    }

    /// Waits until everything is settled, and checks the result.
    pub(crate) async fn ends_well(mut self) {
        let directories = self.directories();
        let ledger = self.traffic.stop().await;
        let client = &self.rig.client;
        client.drained("SRC", "w").await;
        let mut second = self.second.take().unwrap();
        self.first.ready().await;
        second.ready().await;
        self.first.stop().await;
        second.stop().await;
        for message in unreadable(&self.rig).await {
            ledger.note(message, true);
        }
        let [one, two] = &directories;
        let twice = outcome::check(client, &[one, two], &ledger).await;
        println!(
            "{} faults, {} messages, {twice} of them in both directories",
            self.faults,
            ledger.last()
        );
    }
}

fn directory_of(disk: &Tmpfs) -> PathBuf {
    disk.path().join("sink")
}

/// The sequences of the messages that async-nats cannot read.
async fn unreadable(rig: &Rig) -> Vec<u64> {
    let mut found = Vec::new();
    let mut from = 1;
    loop {
        let body = serde_json::json!({ "seq": from, "next_by_subj": "src.unreadable" });
        let Ok(answer) = rig.client.try_api("STREAM.MSG.GET.SRC", &body).await else {
            return found;
        };
        let sequence = answer["message"]["seq"].as_u64().unwrap();
        found.push(sequence);
        from = sequence + 1;
    }
}
