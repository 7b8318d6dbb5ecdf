#!/usr/bin/env bash
# Pushes REGISTRY/jetsink:VERSION, an image for both architectures, and the chart
# REGISTRY/charts/jetsink. Prints their digests as `image=…` and `chart=…`, and nothing else.
# The same parts give the same image, so the script can be repeated after a failure.
#
#   deploy/publish/push.sh TAG PARTS REGISTRY      after assemble.sh; REGISTRY is HOST/PATH
#
# Needs buildah, and the credentials in REGISTRY_USER and REGISTRY_PASSWORD.
set -euo pipefail

usage='usage: deploy/publish/push.sh TAG PARTS REGISTRY'
registry=${3:?$usage}
parts=$(realpath "$2")
: "${REGISTRY_USER:?}" "${REGISTRY_PASSWORD:?}"
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
version=$(deploy/publish/version.sh "$1")
exec 3>&1 >&2
tests/tools.sh helm

work=$(mktemp -d)
# buildah leaves read-only folders, which only root could remove as they are.
trap 'chmod -R u+rwX "$work"; rm -rf "$work"' EXIT
# The credentials and the images stay in this folder, so nothing is left from an earlier attempt.
export REGISTRY_AUTH_FILE=$work/buildah.json HELM_REGISTRY_CONFIG=$work/helm.json
buildah=(buildah --root "$work/storage" --runroot "$work/run" --storage-driver vfs)
helm=target/tools/helm
login=(--username "$REGISTRY_USER" --password-stdin "${registry%%/*}")
printf %s "$REGISTRY_PASSWORD" | "${buildah[@]}" login "${login[@]}"
printf %s "$REGISTRY_PASSWORD" | "$helm" registry login "${login[@]}"

# The last stage only copies files, so one machine builds both architectures without emulation.
deploy/container/build.sh --last-stage >"$work/Containerfile"
for architecture in amd64 arm64; do
    mkdir "$work/$architecture"
    tar --extract --preserve-permissions --file "$parts/images/$architecture.tar" \
        --directory "$work/$architecture"
    "${buildah[@]}" build --timestamp 0 --platform "linux/$architecture" --manifest jetsink \
        --label "org.opencontainers.image.version=$version" \
        --label "org.opencontainers.image.revision=$(git rev-parse HEAD)" \
        --file "$work/Containerfile" "$work/$architecture"
done
"${buildah[@]}" manifest push --all --format oci --digestfile "$work/digest" jetsink \
    "docker://$registry/jetsink:$version"

# The chart comes second, because it names the image.
"$helm" push "$parts/downloads/jetsink-$version.tgz" "oci://$registry/charts" 2>&1 |
    tee "$work/helm.log"
chart=$(sed -n 's/^Digest: //p' "$work/helm.log")
printf 'image=%s\nchart=%s\n' "$(cat "$work/digest")" "${chart:?helm printed no digest}" >&3
