//! docs/guides/production-host.md, with the command line of jetsink.service.

use jetsink_harness::servers::Postgres;
use rustix::process::Signal;

use super::machine::{Machine, stop};
use crate::guides::blocks;

const UNIT: &str = include_str!("../../../../deploy/systemd/jetsink.service");

async fn follow_guide(machine: Machine, init_block: usize) {
    let page = machine
        .guide("production-host#All streams, or all tables")
        .replace("sudo ", "")
        .replace("-g jetsink", &format!("-g {}", machine.service_id));
    let steps = blocks(&page, "sh");
    let init = steps[init_block];
    let (prepare, status) = steps[3]
        .split_once("systemctl enable --now jetsink\n")
        .unwrap();
    let prepare_more = steps[4].strip_suffix("systemctl reload jetsink").unwrap();
    let unit = machine.localize(UNIT);
    let arguments = unit
        .lines()
        .find_map(|line| line.strip_prefix("ExecStart=/usr/bin/jetsink "));

    machine.add_source("orders").await;
    machine.run(&[steps[0], init, prepare].join("\n")).await;
    let service = machine
        .shell
        .start(&machine.as_service("", arguments.unwrap()));
    machine.stores("orders", &service, status).await;

    machine.add_source("later").await;
    machine.run(&[init, prepare_more].join("\n")).await;
    assert!(unit.contains("ExecReload=/bin/kill -HUP $MAINPID"));
    service.signal(Signal::HUP);
    machine.stores("later", &service, status).await;
    machine.assert_both_pipelines_share_advisories().await;
    stop(service).await;
}

#[tokio::test]
async fn the_unit_archives_all_streams_and_one_that_is_added_later() {
    follow_guide(Machine::new(None).await, 1).await;
}

#[tokio::test]
async fn the_unit_fills_all_tables_and_one_that_is_added_later() {
    follow_guide(Machine::new(Some(Postgres::start().await)).await, 2).await;
}
