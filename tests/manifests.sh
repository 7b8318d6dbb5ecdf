#!/usr/bin/env bash
# Checks deploy/kubernetes and deploy/helm: Kubernetes knows every field, and both make the same objects.
# tests/manifests/chart.py checks the values of the chart, and upgrades from its previous version.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
tests/tools.sh kubectl helm kubernetes-validate
tools=$PWD/target/tools
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

for kind in statefulset deployment; do
    "$tools/kubectl" kustomize "deploy/kubernetes/$kind" >"$work/$kind.yaml"
    has_volume=$([ $kind = statefulset ] && echo true || echo false)
    "$tools/helm" template jetsink deploy/helm --set "image=jetsink,persistence.enabled=$has_volume" \
        --set-file "config=deploy/kubernetes/$kind/jetsink.toml" >"$work/$kind-helm.yaml"
done
PYTHONPATH=$tools/kubernetes-validate-files python3 tests/manifests/chart.py
"$tools/kubernetes-validate" --quiet --strict "$work"/*.yaml

PYTHONPATH=$tools/kubernetes-validate-files python3 - "$work" <<'PYTHON'
import difflib, hashlib, sys, yaml

def objects(name):
    with open(f"{sys.argv[1]}/{name}.yaml") as file:
        return {one["kind"]: one for one in yaml.safe_load_all(file)}

for kind in "StatefulSet", "Deployment":
    ours, chart = objects(kind.lower()), objects(kind.lower() + "-helm")
    # A changed configuration restarts the pods: kustomize gives it another name, the chart changes an annotation.
    volume = ours[kind]["spec"]["template"]["spec"]["volumes"][0]["configMap"]
    assert volume["name"] == ours["ConfigMap"]["metadata"]["name"] != "jetsink", volume
    volume["name"] = ours["ConfigMap"]["metadata"]["name"] = "jetsink"
    digest = hashlib.sha256(chart["ConfigMap"]["data"]["jetsink.toml"].encode()).hexdigest()
    assert chart[kind]["spec"]["template"]["metadata"].pop("annotations") == {"checksum/config": digest}
    for labelled in *chart.values(), chart[kind]["spec"]["template"]:
        for label in "app.kubernetes.io/managed-by", "app.kubernetes.io/version", "helm.sh/chart":
            del labelled["metadata"]["labels"][label]

    texts = [yaml.safe_dump(found).splitlines() for found in (ours, chart)]
    different = list(difflib.unified_diff(*texts, "deploy/kubernetes", "deploy/helm", lineterm=""))
    if different:
        sys.exit("\n".join(different))
    print(f"the {kind} and all around it are the same in deploy/kubernetes and deploy/helm")
PYTHON
