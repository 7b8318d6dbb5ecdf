//! docs/guides/kubernetes.md, with the command line, variables and files that the chart renders.

use std::fs;

use jetsink_harness::free_port;
use jetsink_harness::servers::Postgres;
use serde::Deserialize as _;
use serde_json::Value;

use super::machine::{Machine, stop};
use crate::guides::blocks;

const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy/helm");

/// Makes kubectl and helm work without a cluster. The Secret becomes its mounted files.
fn offline_tools() -> String {
    let unused_port = free_port();
    format!(
        r#"kubectl() {{
            local offline=(command kubectl "$@" --server http://127.0.0.1:{unused_port})
            case "$*" in
                *port-forward* | *"rollout status"*) ;;
                *"create secret generic jetsink "*)
                    "${{offline[@]}}" --dry-run=client -o json | jq -r '.data | to_entries[] | "\(.key) \(.value)"' |
                        while read -r key value; do base64 -d <<< "$value" > "run/secrets/jetsink/$key"; done ;;
                *) "${{offline[@]}}" ;;
            esac
        }}
        helm() {{ [ "$1 $2" = "upgrade --install" ] && command helm template "${{@:3}}"; }}"#
    )
}

fn each(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().unwrap().iter()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

/// Writes the files of the rendered pod. Returns its variables and its arguments.
fn mount_pod(machine: &Machine, manifests: &str) -> (String, String) {
    let objects: Vec<_> = yaml_serde::Deserializer::from_str(manifests)
        .map(|document| Value::deserialize(document).unwrap())
        .collect();
    let object = |kind: &str| objects.iter().find(|one| one["kind"] == kind).unwrap();
    let pod = &object("StatefulSet")["spec"]["template"]["spec"];
    assert_eq!(pod["volumes"][1]["secret"]["secretName"], "jetsink");
    for item in each(&pod["volumes"][0]["configMap"]["items"]) {
        let path = machine.shell.path("etc/jetsink").join(text(&item["path"]));
        let contents = &object("ConfigMap")["data"][text(&item["key"])];
        fs::write(path, text(contents)).unwrap();
    }
    let container = &pod["containers"][0];
    let variables: Vec<_> = each(&container["env"])
        .map(|variable| format!("{}={}", text(&variable["name"]), variable["value"]))
        .collect();
    let arguments: Vec<_> = each(&container["args"]).map(text).collect();
    (
        machine.localize(&variables.join(" ")),
        machine.localize(&arguments.join(" ")),
    )
}

async fn follow_guide(machine: Machine, init_block: usize, value_blocks: usize) {
    let page = machine.guide("kubernetes#All streams, or all tables");
    let steps = blocks(&page, "sh");
    let values = blocks(&page, "yaml")[..value_blocks].join("\n");
    fs::write(machine.shell.path("values.yaml"), values).unwrap();
    let (install, status) = steps[3]
        .split_once("kubectl -n shop exec jetsink-0 -- jetsink ")
        .unwrap();
    let install = install.replace("deploy/helm", CHART);
    let tools = offline_tools();
    for name in ["orders", "later"] {
        machine.add_source(name).await;
        machine
            .run(&[&tools, steps[0], steps[init_block]].join("\n"))
            .await;
        let manifests = machine.run(&format!("{tools}\n{install}")).await;
        let (variables, arguments) = mount_pod(&machine, &manifests);
        let pod = machine
            .shell
            .start(&machine.as_service(&variables, &arguments));
        machine
            .stores(name, &pod, &machine.as_service(&variables, status))
            .await;
        stop(pod).await;
    }
    machine.assert_both_pipelines_share_advisories().await;
}

#[tokio::test]
async fn the_pod_archives_all_streams_and_one_that_is_added_later() {
    follow_guide(Machine::new(None).await, 1, 1).await;
}

#[tokio::test]
async fn the_pod_fills_all_tables_and_one_that_is_added_later() {
    follow_guide(Machine::new(Some(Postgres::start().await)).await, 2, 2).await;
}
