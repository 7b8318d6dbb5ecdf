//! What has gone from outside makes a pipeline hold, and a backfill exit.

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{ServerKind, Tmpfs, sequences};
use serde_json::json;

use super::support::{
    MASK_RULES, MASKED, RUN, Service, Snapshot, TO_TABLE, accepting, assert_quiet, concurrently,
    emails, execute, goes_on, init, order, pipeline, refused, select, set, shell_with_orders,
    stored, succeeds,
};

const GONE: &str = "destination_gone";

async fn keyed_pipeline() -> Shell {
    pipeline(&format!(
        "{TO_TABLE} --column id:integer=payload.id --key id"
    ))
    .await
}

/// Both a backfill and a daemon stop with one entry, and change nothing. Returns the daemon.
async fn held_service(shell: &Shell, name: &str) -> (Service, String) {
    order(shell, "orders.eu").await;
    let listed = refused(shell, RUN, name).await;
    let before = Snapshot::of(shell).await;
    let service = Service::start(shell, "");
    assert_eq!(service.holds(name).await, listed);
    assert_eq!(Snapshot::of(shell).await, before);
    (service, listed)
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
    let (service, listed) = held_service(&shell, GONE).await;
    assert_eq!(
        refused(&shell, "jetsink check --connect", GONE).await,
        listed
    );
    execute(&shell, "ALTER TABLE backup RENAME TO orders");
    goes_on_by_itself(&shell, service).await;
    assert_eq!(stored(&shell, "a.db"), [1, 2]);
}

#[tokio::test]
async fn a_vanished_database_is_created_with_an_entry_at_a_reload_but_only_once() {
    let shell = keyed_pipeline().await;
    succeeds(&shell, "rm a.db*").await;
    let (service, listed) = held_service(&shell, GONE).await;
    set(&shell, "consumer.accept", &format!("['{listed}']"));
    service.signal_reload();
    goes_on_by_itself(&shell, service).await;
    assert_eq!(stored(&shell, "a.db"), [2]);

    assert_eq!(listed, "destination_gone:1");
    succeeds(&shell, "rm a.db*").await;
    assert_ne!(refused(&shell, RUN, GONE).await, listed);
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
async fn a_holding_daemon_does_not_take_over_a_load_that_has_a_new_mask() {
    let shell = pipeline(TO_TABLE).await;
    execute(&shell, "DROP TABLE orders");
    let (service, _) = held_service(&shell, GONE).await;
    set(&shell, "transform.rules", MASK_RULES);
    // This load moves the durable, and then fails to start.
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let listen = taken.local_addr().unwrap();
    let load = format!("jetsink run --load-again --set admin.listen={listen}");
    assert_ended(&shell.run(&load).await, 78, "cannot listen");
    service.ends_refused("mask_lost").await;
    succeeds(&shell, RUN).await;
    assert_eq!(emails(&shell, "a.db"), [MASKED, MASKED]);
}

#[tokio::test]
async fn a_table_without_a_key_holds_too_unless_its_destination_rotates() {
    concurrently([ServerKind::Old, ServerKind::New].map(async |kind| {
        let shell = shell_with_orders(kind).await;
        let line = format!("{RUN} {TO_TABLE}");
        succeeds(&shell, &line).await;
        execute(&shell, "DROP TABLE orders");
        refused(&shell, &line, GONE).await;
        for sequence in [2, 3] {
            succeeds(&shell, "rm a.db*").await;
            assert_quiet(&goes_on(&shell, &accepting(&line, "destination_rotates")).await);
            assert_eq!(stored(&shell, "a.db"), [sequence]);
        }
    }))
    .await;
}

#[tokio::test]
async fn a_destination_that_vanishes_under_a_daemon_holds_until_the_advised_load() {
    let losses = [
        "python3 -c \"import sqlite3; sqlite3.connect('a.db').execute('DROP TABLE orders')\"",
        "rm a.db*",
    ];
    concurrently(losses.map(async |loss| {
        let shell = pipeline(TO_TABLE).await;
        let service = Service::start(&shell, "");
        service.ready().await;
        succeeds(&shell, loss).await;
        order(&shell, "orders.eu").await;
        service.holds(GONE).await;
        assert!(service.log().contains("--load-again"), "{}", service.log());
        succeeds(&shell, "jetsink run --load-again").await;
        goes_on_by_itself(&shell, service).await;
        assert_eq!(stored(&shell, "a.db"), [1, 2]);
    }))
    .await;
}

#[tokio::test]
async fn one_of_several_tables_holds_if_it_is_gone_but_not_if_it_is_new() {
    let shell = shell_with_orders(ServerKind::New).await;
    init(&shell, TO_TABLE).await;
    set(&shell, "sink.sqlite.table", "'orders_{tokens[1]}'");
    set(&shell, "sink.sqlite.tables", "['orders_eu']");
    succeeds(&shell, RUN).await;
    set(&shell, "sink.sqlite.tables", "['orders_eu', 'orders_us']");
    order(&shell, "orders.us").await;
    succeeds(&shell, &format!("jetsink consumer apply --yes && {RUN}")).await;

    execute(&shell, "DROP TABLE orders_us");
    refused(&shell, RUN, GONE).await;
    succeeds(&shell, &format!("jetsink run --load-again && {RUN}")).await;
    let both =
        "SELECT stream_sequence FROM orders_eu UNION ALL SELECT stream_sequence FROM orders_us";
    assert_eq!(select::<i64>(&shell, "a.db", both), [1, 2]);
}

#[tokio::test]
async fn an_inbox_and_a_shipped_or_removed_directory_go_on() {
    for table in [pipeline(TO_TABLE).await, keyed_pipeline().await] {
        execute(&table, "DELETE FROM orders");
        goes_on(&table, RUN).await;
        assert_eq!(stored(&table, "a.db"), [2]);
    }
    let archive = pipeline("--stream ORDERS --to out").await;
    for (shipping, sequence) in [("rm out/*.ndjson", 2), ("rm -r out", 3)] {
        succeeds(&archive, shipping).await;
        assert_quiet(&goes_on(&archive, RUN).await);
        assert_eq!(sequences(&archive.path("out")), [sequence]);
    }
}

#[tokio::test]
async fn a_target_stream_is_gone_only_if_it_has_had_a_message() {
    let shell = shell_with_orders(ServerKind::New).await;
    let copies = json!({ "name": "COPIES", "subjects": ["copies.>"] });
    shell.client.create_stream(&copies).await;
    let line =
        format!("{RUN} --stream ORDERS --to stream:COPIES/copies.a --where 'payload.id > 1'");
    succeeds(&shell, &line).await;
    goes_on(&shell, &line).await;
    shell.client.api("STREAM.DELETE.COPIES", &json!(null)).await;
    shell.client.create_stream(&copies).await;
    refused(&shell, &line, GONE).await;
}

/// A file system that keeps its files while it is not mounted in the directory `disk` of a shell.
pub(super) struct Disk {
    files: Tmpfs,
    mount_point: PathBuf,
    is_mounted: bool,
}

impl Disk {
    pub(super) fn mounted_in(shell: &Shell) -> Self {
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

    pub(super) fn unmount(&mut self) {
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
async fn an_entry_accepts_a_disk_that_will_not_return() {
    concurrently(ON_DISK.map(async |to| {
        let (shell, _disk) = pipeline_without_its_disk(to).await;
        let listed = refused(&shell, RUN, "disk_missing").await;
        goes_on(&shell, &accepting(RUN, &listed)).await;
        goes_on(&shell, RUN).await;
        assert_eq!(on_disk(&shell, to), [2, 3]);
    }))
    .await;
}
