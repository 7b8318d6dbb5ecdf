//! What has gone from outside makes a pipeline hold, and a backfill exit.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use jetsink_harness::shell::Shell;
use jetsink_harness::{ServerKind, Tmpfs, sequences};

use super::support::{
    RUN, Service, Snapshot, TO_TABLE, accepting, concurrently, execute, goes_on, init, order,
    pipeline, refused, select, set, shell_with_orders, stored, succeeds,
};

const GONE: &str = "destination_gone";

async fn keyed_pipeline() -> Shell {
    pipeline(&format!(
        "{TO_TABLE} --column id:integer=payload.id --key id"
    ))
    .await
}

/// Both a backfill and a daemon stop with one token, and change nothing. Returns the daemon.
async fn held_service(shell: &Shell, name: &str) -> (Service, String) {
    order(shell, "orders.eu").await;
    let token = refused(shell, RUN, name).await;
    let before = Snapshot::of(shell).await;
    let service = Service::start(shell, "");
    assert_eq!(service.holds(name).await, token);
    assert_eq!(Snapshot::of(shell).await, before);
    (service, token)
}

async fn goes_on_by_itself(shell: &Shell, service: Service) {
    service.ready().await;
    shell.client.drained("ORDERS", "d").await;
    service.stop().await;
}

#[tokio::test]
async fn a_vanished_keyed_table_holds_until_it_is_restored() {
    let shell = keyed_pipeline().await;
    execute(&shell, "ALTER TABLE orders RENAME TO backup");
    let (service, token) = held_service(&shell, GONE).await;
    assert_eq!(
        refused(&shell, "jetsink check --connect", GONE).await,
        token
    );
    execute(&shell, "ALTER TABLE backup RENAME TO orders");
    goes_on_by_itself(&shell, service).await;
    assert_eq!(stored(&shell, "a.db"), [1, 2]);
}

#[tokio::test]
async fn a_vanished_database_is_created_with_a_token_at_a_reload_but_only_once() {
    let shell = keyed_pipeline().await;
    succeeds(&shell, "rm a.db*").await;
    let (service, token) = held_service(&shell, GONE).await;
    set(&shell, "consumer.accept", &format!("['{token}']"));
    service.signal_reload();
    goes_on_by_itself(&shell, service).await;
    assert_eq!(stored(&shell, "a.db"), [2]);

    succeeds(&shell, "rm a.db*").await;
    assert_ne!(refused(&shell, RUN, GONE).await, token);
}

#[tokio::test]
async fn a_new_durable_fills_a_vanished_keyed_table_again() {
    let shell = keyed_pipeline().await;
    execute(&shell, "DROP TABLE orders");
    refused(&shell, RUN, GONE).await;
    set(&shell, "consumer.durable", "'again'");
    goes_on(&shell, RUN).await;
    assert_eq!(stored(&shell, "a.db"), [1, 2]);
}

#[tokio::test]
async fn a_holding_daemon_goes_on_after_the_advised_load() {
    let shell = keyed_pipeline().await;
    execute(&shell, "DROP TABLE orders");
    let (service, _) = held_service(&shell, GONE).await;
    assert!(service.log().contains("--load-again"), "{}", service.log());
    succeeds(&shell, "jetsink run --load-again").await;
    goes_on_by_itself(&shell, service).await;
    assert_eq!(stored(&shell, "a.db"), [1, 2]);
}

#[tokio::test]
async fn a_vanished_table_without_a_key_and_an_emptied_keyed_table_go_on() {
    let appending = pipeline(TO_TABLE).await;
    execute(&appending, "DROP TABLE orders");
    let keyed = keyed_pipeline().await;
    execute(&keyed, "DELETE FROM orders");
    for shell in [appending, keyed] {
        goes_on(&shell, RUN).await;
        assert_eq!(stored(&shell, "a.db"), [2]);
    }
}

/// A file system that keeps its files while it is not mounted in the directory `disk` of a shell.
struct Disk {
    files: Tmpfs,
    mount_point: PathBuf,
    is_mounted: bool,
}

impl Disk {
    fn mounted_in(shell: &Shell) -> Self {
        let mut disk = Self {
            files: Tmpfs::mount("16m"),
            mount_point: shell.path("disk"),
            is_mounted: false,
        };
        fs::create_dir(&disk.mount_point).unwrap();
        disk.mount();
        disk
    }

    fn mount(&mut self) {
        let mut mount = Command::new("mount");
        mount.arg("--bind").arg(self.files.path());
        self.is_mounted = mount.arg(&self.mount_point).status().unwrap().success();
        assert!(self.is_mounted, "this test needs the right to mount");
    }

    fn unmount(&mut self) {
        let mut unmount = Command::new("umount");
        let status = unmount.arg("-l").arg(&self.mount_point).status();
        self.is_mounted = !status.is_ok_and(|status| status.success());
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if self.is_mounted {
            self.unmount();
        }
    }
}

const ON_DISK: [&str; 2] = ["disk/archive", "sqlite:disk/a.db"];

async fn pipeline_without_its_disk(to: &str) -> (Shell, Disk) {
    let shell = shell_with_orders(ServerKind::New).await;
    let mut disk = Disk::mounted_in(&shell);
    init(&shell, &format!("--stream ORDERS --durable d --to {to}")).await;
    succeeds(&shell, RUN).await;
    disk.unmount();
    (shell, disk)
}

fn on_disk(shell: &Shell, to: &str) -> Vec<u64> {
    let Some(file) = to.strip_prefix("sqlite:") else {
        return sequences(&shell.path(to));
    };
    let rows: Vec<u32> = select(shell, file, "SELECT stream_sequence FROM orders ORDER BY 1");
    rows.into_iter().map(u64::from).collect()
}

#[tokio::test]
async fn an_unmounted_disk_holds_until_it_returns() {
    concurrently(ON_DISK.map(async |to| {
        let (shell, mut disk) = pipeline_without_its_disk(to).await;
        let (service, _) = held_service(&shell, "disk_missing").await;
        disk.mount();
        goes_on_by_itself(&shell, service).await;
        assert_eq!(on_disk(&shell, to), [1, 2]);
    }))
    .await;
}

#[tokio::test]
async fn a_token_accepts_a_disk_that_will_not_return() {
    concurrently(ON_DISK.map(async |to| {
        let (shell, _disk) = pipeline_without_its_disk(to).await;
        let token = refused(&shell, RUN, "disk_missing").await;
        goes_on(&shell, &accepting(RUN, &token)).await;
        goes_on(&shell, RUN).await;
        assert_eq!(on_disk(&shell, to), [2, 3]);
    }))
    .await;
}
