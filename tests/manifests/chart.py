"""Renders deploy/helm with various values. tests/manifests.sh runs it; no cluster is involved.

previous-chart makes the objects of chart 0.10.0. Its releases must stay upgradable, because
selectors and the names of volumes lead to stored files.
"""

import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path
from typing import Any

import yaml

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
TOOLS = ROOT / "target/tools"
CHART = ROOT / "deploy/helm"
PREVIOUS = HERE / "previous-chart"

Object = dict[str, Any]

CONFIG = '[admin]\nlisten = "0.0.0.0:9464"\n'
MINIMAL: Object = {"image": "jetsink:1", "config": CONFIG}
FOLDER: Object = {
    "image": "jetsink:1",
    "pipelines": {"archive": "  # indented\n", "large-orders": "# large\n"},
    "common": "[nats]\n",
}
PARTITIONS = "[consumer]\npartitions = { count = 12, daemons = 3 }\n"
PARTITIONED: Object = MINIMAL | {"config": CONFIG + PARTITIONS}
DAEMONS_VARIABLE = "JETSINK_CONSUMER__PARTITIONS__DAEMONS"

ALL_VALUES: Object = yaml.safe_load((HERE / "all-values.yaml").read_text())

PREVIOUS_VALUES: list[Object] = [
    MINIMAL,
    FOLDER,
    PARTITIONED,
    ALL_VALUES,
    MINIMAL
    | {
        "existingSecret": "credentials",
        "replicas": 0,
        "persistence": {"size": "1Gi", "storageClassName": "fast"},
        "prometheusNamespace": "metrics",
        "pod": {"nodeSelector": {"disk": "ssd"}, "securityContext": {"runAsUser": 1000}},
        "container": {
            "resources": {"limits": {"memory": "1Gi"}},
            "securityContext": {"readOnlyRootFilesystem": False},
            "env": [{"name": "JETSINK_INSTANCE", "value": "a"}],
        },
        "extraObjects": [{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "more"}}],
    },
    MINIMAL
    | {
        "config": "admin.listen = '[::]:9999'\n",
        "replicas": 3,
        "persistence": {"enabled": False},
        "container": {"ports": [{"name": "admin", "containerPort": 9999}]},
    },
    MINIMAL
    | {
        "pod": {
            "containers": [{"name": "main", "image": "jetsink:1"}, {"name": "mover", "image": "m"}],
            "volumes": [{"name": name, "emptyDir": {}} for name in ("more", "secret", "config")],
        },
    },
]


def helm_template(values: Object, chart: Path, release: str) -> subprocess.CompletedProcess[str]:
    command = [TOOLS / "helm", "template", release, chart, "--values", "-"]
    return subprocess.run(
        command, input=yaml.safe_dump(values), capture_output=True, text=True, check=False
    )


def render(values: Object, chart: Path = CHART, release: str = "shop") -> dict[str, Object]:
    """The objects by kind. Helm must not warn."""
    result = helm_template(values, chart, release)
    assert (result.returncode, result.stderr) == (0, ""), result.stderr
    return {found["kind"]: found for found in yaml.safe_load_all(result.stdout) if found}


def template_of(objects: dict[str, Object]) -> Object:
    return (objects.get("StatefulSet") or objects["Deployment"])["spec"]["template"]


def container_of(objects: dict[str, Object]) -> Object:
    return template_of(objects)["spec"]["containers"][0]


def names(entries: list[Object]) -> list[str]:
    return [entry["name"] for entry in entries]


def autoscaler(kind: str, target: str) -> Object:
    return {"extraObjects": [{"kind": kind, "spec": {"scaleTargetRef": {"name": target}}}]}


class ChartTest(unittest.TestCase):
    maxDiff = None

    def setUp(self) -> None:
        self.scratch = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.scratch)

    def copy_of_chart(self) -> Path:
        return shutil.copytree(CHART, self.scratch / "chart")

    def validate(self, objects: dict[str, Object]) -> None:
        """Kubernetes has no schema for a PodMonitor."""
        file = self.scratch / "objects.yaml"
        file.write_text(yaml.safe_dump_all(o for k, o in objects.items() if k != "PodMonitor"))
        subprocess.run([TOOLS / "kubernetes-validate", "--quiet", "--strict", file], check=True)

    def test_an_upgrade_changes_only_the_version_labels(self) -> None:
        """So names, selectors, serviceName and volumeClaimTemplates, which are immutable, stay."""
        for values in PREVIOUS_VALUES:
            with self.subTest(values=values):
                before, after = render(values, PREVIOUS), render(values)
                for objects in before, after:
                    for found in *objects.values(), template_of(objects):
                        for label in "app.kubernetes.io/version", "helm.sh/chart":
                            found["metadata"].get("labels", {}).pop(label, None)
                self.assertEqual(after, before)

    def test_each_value_reaches_its_field(self) -> None:
        values = ALL_VALUES
        objects = render(values)
        self.validate(objects)
        workload, template = objects["StatefulSet"]["spec"], template_of(objects)
        pod, container = template["spec"], container_of(objects)

        selector = {"app.kubernetes.io/name": "sink", "app.kubernetes.io/instance": "shop"}
        self.assertEqual(workload["selector"]["matchLabels"], selector)
        self.assertEqual(objects["PodMonitor"]["spec"]["selector"]["matchLabels"], selector)
        for found in *objects.values(), template:
            self.assertEqual(found["metadata"].get("name", "orders"), "orders")
            labels = found["metadata"]["labels"]
            self.assertLessEqual((selector | {"team": "shop"}).items(), labels.items())
        self.assertEqual(template["metadata"]["labels"]["tier"], "1")
        annotations = template["metadata"]["annotations"]
        self.assertEqual(annotations["prometheus.io/scrape"], "true")
        self.assertEqual(annotations["prometheus.io/port"], "9464")
        self.assertEqual(annotations["template"], values["podAnnotations"]["template"])

        self.assertEqual(workload["replicas"], 0)
        self.assertEqual(workload["updateStrategy"], values["updateStrategy"])
        for field in (
            "imagePullSecrets",
            "tolerations",
            "affinity",
            "topologySpreadConstraints",
            "priorityClassName",
            "terminationGracePeriodSeconds",
        ):
            self.assertEqual(pod[field], values[field])
        self.assertEqual(pod["nodeSelector"], {"fast": "true"})
        self.assertEqual(pod["serviceAccountName"], "orders")
        self.assertEqual(pod["securityContext"]["runAsUser"], 1000680000)
        self.assertNotIn("fsGroup", pod["securityContext"])
        self.assertEqual(names(pod["containers"]), ["jetsink", "mover"])
        self.assertEqual(names(pod["initContainers"]), ["prepare"])
        self.assertEqual(names(pod["volumes"]), ["config", "secret", "schemas"])

        self.assertEqual(container["image"], "registry.example/jetsink:20261226")
        self.assertEqual(container["imagePullPolicy"], "Always")
        self.assertEqual(container["resources"]["limits"], {"memory": "1Gi"})
        self.assertEqual(container["livenessProbe"]["failureThreshold"], 9)
        self.assertEqual(container["readinessProbe"]["httpGet"]["path"], "/readyz/archive")
        self.assertFalse(container["securityContext"]["readOnlyRootFilesystem"])
        self.assertIn(values["extraEnv"][0], container["env"])
        self.assertEqual(container["envFrom"], values["extraEnvFrom"])
        self.assertEqual(names(container["volumeMounts"]), ["config", "secret", "data", "schemas"])

        account = objects["ServiceAccount"]["metadata"]
        self.assertEqual(account["annotations"], values["serviceAccount"]["annotations"])
        self.assertEqual(objects["PodMonitor"]["metadata"]["labels"]["release"], "prometheus")
        endpoint = objects["PodMonitor"]["spec"]["podMetricsEndpoints"][0]
        self.assertEqual(endpoint["interval"], "15s")
        self.assertEqual(endpoint["relabelings"][0]["replacement"], "jetsink")
        ingress = objects["NetworkPolicy"]["spec"]["ingress"]
        self.assertEqual(ingress[1:], values["networkPolicy"]["extraIngress"])

    def test_switches_and_a_release_with_a_numeric_name(self) -> None:
        self.validate(render(MINIMAL, release="123"))
        off = {"enabled": False}
        values = MINIMAL | {"networkPolicy": off, "podDisruptionBudget": off, "persistence": off}
        objects = render(values | {"updateStrategy": {"type": "Recreate"}})
        self.assertEqual(set(objects), {"ConfigMap", "Deployment"})
        self.assertEqual(objects["Deployment"]["spec"]["strategy"], {"type": "Recreate"})

    def test_the_image_has_the_version_of_the_crate_by_default(self) -> None:
        version = re.findall(r'(?m)^version = "(.+)"', (ROOT / "Cargo.toml").read_text())[0]
        digest = "sha256:" + "0" * 64
        for image, expected in (
            ({"repository": "j"}, f"j:{version}"),
            ({"repository": "j", "tag": "1", "digest": digest}, f"j@{digest}"),
        ):
            self.assertEqual(container_of(render(MINIMAL | {"image": image}))["image"], expected)

    def test_a_folder_of_pipelines(self) -> None:
        objects = render(FOLDER)
        self.validate(objects)
        items = template_of(objects)["spec"]["volumes"][0]["configMap"]["items"]
        self.assertEqual(
            {item["path"]: objects["ConfigMap"]["data"][item["key"]] for item in items},
            {
                "pipelines/archive.toml": "  # indented\n",
                "pipelines/large-orders.toml": "# large\n",
                "common.toml": "[nats]\n",
            },
        )
        container = container_of(objects)
        self.assertEqual(container["args"], ["run", "-c", "/etc/jetsink/pipelines"])
        self.assertEqual(container["readinessProbe"]["httpGet"]["path"], "/livez")
        for change in {"common": "#"}, {"pipelines": FOLDER["pipelines"] | {"archive": "#"}}:
            changed = template_of(render(FOLDER | change))["metadata"]["annotations"]
            self.assertNotEqual(changed, template_of(objects)["metadata"]["annotations"])

    def test_a_generated_directory_keeps_its_names_and_its_shared_file(self) -> None:
        pipeline = 'extends = "shared-by-pipelines.toml"\n'
        pipelines = {"shop": pipeline, "shop.orders": pipeline}
        files = pipelines | {"shared-by-pipelines": "[nats]\n"}
        data = {f"{name}.toml": text for name, text in files.items()} | {"old.toml.off": "#"}
        for has_volume in True, False:
            base = {"image": "j", "persistence": {"enabled": has_volume}}
            objects = render(base | {"directory": yaml.safe_dump({"data": data})})
            self.assertEqual(objects, render(base | {"pipelines": files}))
        objects = render(FOLDER | {"pipelines": pipelines})
        self.assertEqual(objects, render(FOLDER | {"pipelines": files}))

    def test_the_probes_can_reach_the_listener(self) -> None:
        listen = {"name": "JETSINK_ADMIN__LISTEN", "value": "0.0.0.0:9464"}
        for config in (
            (ROOT / "config/file.toml").read_text(),
            '[admin]\n#listen = "0.0.0.0:9464"',
            '[admin]\nlisten = "0.0.0.0:9000"',
        ):
            self.assertEqual(container_of(render(MINIMAL | {"config": config}))["env"], [listen])
        ipv6 = [listen | {"value": "[::]:9464"}]
        for change, expected in (
            ({"common": CONFIG}, [listen]),
            ({"common": 'admin.listen = "[::]:9464"'}, ipv6),
            ({"extraEnv": ipv6}, ipv6),
        ):
            self.assertEqual(container_of(render(FOLDER | change))["env"], expected)

    def test_an_added_volume_keeps_those_of_the_chart(self) -> None:
        volumes = [{"name": "more", "emptyDir": {}}]
        mounts = [{"name": "more", "mountPath": "/run/secrets/jetsink"}]
        objects = render(
            MINIMAL | {"pod": {"volumes": volumes}, "container": {"volumeMounts": mounts}}
        )
        pod = template_of(objects)["spec"]
        self.assertEqual(names(pod["volumes"]), ["config", "secret", "more"])
        self.assertEqual(names(container_of(objects)["volumeMounts"]), ["config", "data", "more"])

    def test_partitions_get_a_numbered_pod_for_each_daemon(self) -> None:
        pod_name = {"fieldRef": {"fieldPath": "metadata.name"}}
        for has_volume in True, False:
            objects = render(PARTITIONED | {"persistence": {"enabled": has_volume}})
            self.validate(objects)
            self.assertNotIn("Deployment", objects)
            workload, container = objects["StatefulSet"]["spec"], container_of(objects)
            self.assertEqual(workload["replicas"], 3)
            self.assertEqual(workload["podManagementPolicy"], "Parallel")
            self.assertEqual("volumeClaimTemplates" in workload, has_volume)
            self.assertEqual("data" in names(container["volumeMounts"]), has_volume)
            self.assertEqual(
                container["env"], [{"name": "JETSINK_INSTANCE", "valueFrom": pod_name}]
            )

        # An upgrade to partitions changes none of the immutable fields.
        before, after = (render(values)["StatefulSet"]["spec"] for values in (MINIMAL, PARTITIONED))
        changed = {field for field in after if after[field] != before.get(field)}
        self.assertEqual(changed, {"replicas", "template"})

    def test_the_number_of_pods_follows_the_configuration(self) -> None:
        header = "[consumer.partitions] # [sic]\r\n# daemons = 9\r\ncount = 24\r\ndaemons=12\r\n"
        for values, replicas in (
            (MINIMAL | {"config": header}, 12),
            (MINIMAL | {"config": "consumer.partitions.daemons = 4"}, 4),
            (MINIMAL | {"config": "consumer = { partitions = { daemons = 2, count = 8 } }"}, 2),
            (MINIMAL | {"config": '[consumer]\n"partitions" = { "daemons" = "5" }'}, 5),
            (MINIMAL | {"common": PARTITIONS}, 3),
            (PARTITIONED | {"common": header}, 3),
            (PARTITIONED | {"extraEnv": [{"name": DAEMONS_VARIABLE, "value": "6"}]}, 6),
            (PARTITIONED | {"replicaCount": 3}, 3),
            (PARTITIONED | {"replicaCount": 0}, 0),
            (PARTITIONED | autoscaler("ScaledObject", "another"), 3),
        ):
            with self.subTest(values=values):
                self.assertEqual(render(values)["StatefulSet"]["spec"]["replicas"], replicas)

    def test_other_uses_of_the_word_partitions_change_nothing(self) -> None:
        for config in (
            "# partitions = { count = 12, daemons = 3 }",
            '[sink.postgres.columns]\npartitions = { from = "payload.p" }\ndaemons = 3',
            '[sink.postgres.columns.partitions]\nfrom = "payload.p"\n[other]\ndaemons = 3',
        ):
            values = MINIMAL | {"config": config, "persistence": {"enabled": False}}
            objects = render(values | autoscaler("ScaledObject", "shop"))
            self.assertNotIn("replicas", objects["Deployment"]["spec"])
            self.assertEqual(names(container_of(objects)["env"]), ["JETSINK_ADMIN__LISTEN"])

    def test_wrong_values_are_refused_by_name(self) -> None:
        for values, expected in (
            ({"config": CONFIG}, "image.repository is not set"),
            ({"image": "j"}, "config is not set"),
            ({"image": "j", "directory": "pipelines"}, "directory has no .toml file"),
            (FOLDER | MINIMAL, "config and pipelines are both set"),
            (FOLDER | {"pipelines": {"../a": "#"}}, "../a"),
            (MINIMAL | {"pod": {"containers": [{"name": "m", "image": "m"}]}}, "extraContainers"),
            (MINIMAL | {"image": {"repository": "j", "tag": 1.1}}, "/image/tag"),
            (MINIMAL | {"resource": {}}, "resource"),
            (PARTITIONED | {"replicas": 2}, "is 2, but consumer.partitions.daemons is 3"),
            (PARTITIONED | autoscaler("ScaledObject", "shop"), "cannot be autoscaled"),
            (PARTITIONED | autoscaler("HorizontalPodAutoscaler", "shop"), "cannot be autoscaled"),
            (PARTITIONED | {"updateStrategy": {"type": "Recreate"}}, "remove updateStrategy"),
            (
                PARTITIONED
                | {"container": {"env": [{"name": "JETSINK_INSTANCE", "value": "a-0"}]}},
                "JETSINK_INSTANCE is the same in all pods",
            ),
            (
                PARTITIONED | {"extraEnv": [{"name": DAEMONS_VARIABLE, "valueFrom": {}}]},
                "not valueFrom",
            ),
            (FOLDER | {"common": PARTITIONS}, "pipelines cannot have consumer.partitions"),
        ):
            result = helm_template(values, CHART, "shop")
            self.assertNotEqual(result.returncode, 0, expected)
            self.assertIn(expected, result.stderr)

    def test_the_notes_forbid_scaling_only_with_partitions(self) -> None:
        # `helm template` does not print the notes, so a copy of the chart puts them into an object.
        chart = self.copy_of_chart()
        (chart / "templates/NOTES.txt").rename(chart / "notes.txt")
        (chart / "templates/notes.yaml").write_text(
            'kind: Notes\ntext: {{ tpl (.Files.Get "notes.txt") . | toJson }}'
        )
        strict = MINIMAL | {"config": "[delivery]\nstrict = true\n", "replicaCount": 2}
        for values, is_forbidden in (strict, False), (PARTITIONED, True):
            notes = render(values, chart)["Notes"]["text"]
            self.assertEqual("Do not scale" in notes, is_forbidden, notes)


if __name__ == "__main__":
    unittest.main()
