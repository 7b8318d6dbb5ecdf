#!/usr/bin/env bash
# The test command. Exit 0 only if every test passed.
#
#   tests/run.sh                     `cargo test`; needs Rust, a C compiler and python3, and fetches a nats-server
#   tests/run.sh quick               only the tests that need no server
#   tests/run.sh full [--install]    the full suite; with --install, it installs missing system packages
#   tests/run.sh SINK [--install]    the tests of one sink, apart from those of timing, with only its servers
#   tests/run.sh STAGE… [--built]    stages of the full suite: tools manifests release build default timing jvm ordinary;
#                                    with --built, they run the programs of the last build
#   tests/run.sh nightly             scenarios with more seeds, and then the next three stages
#   tests/run.sh servers             the tests at Debezium, MySQL, Elasticsearch, SeaweedFS and Prometheus
#   tests/run.sh databases           the tests of two sinks, with PostgreSQL 18 and with MySQL
#   tests/run.sh features            lints the benchmarks, the smallest build and the documentation, and checks that each feature
#                                    compiles alone
#
# With JETSINK_FULL_BUILD=1, the first form runs the same suites from the last build of the full suite, and compiles nothing.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
exec </dev/null

# Most tests wait for servers, so several share a core.
export RUST_TEST_THREADS=${RUST_TEST_THREADS:-$((5 * $(getconf _NPROCESSORS_ONLN)))}

case ${1:-} in
    "") [ -z "${JETSINK_FULL_BUILD:-}" ] || exec tests/full.sh --built default ;;
    quick) exec cargo test --locked --no-fail-fast --lib --test tidy --test compile_fail --test fuzz ;;
    *) exec tests/full.sh "$@" ;;
esac

missing=
for program in cargo cc python3; do
    command -v "$program" >/dev/null || missing="$missing $program"
done
[ -z "$missing" ] || { echo "the tests need:$missing" >&2; exit 1; }

server=$(python3 tests/nats_server.py)
"$server" --version
# As in the demo, whose build this reuses.
CARGO_INCREMENTAL=0 cargo test --locked --no-fail-fast

cat <<TEXT

All passed in $SECONDS s. Only \`tests/run.sh full\` covers the sinks that need a server, other NATS
versions and clusters, authentication, most commands and guides, full disks, promises about time,
the stored data of earlier releases, the Helm chart, and more seeds of the simulation.
TEXT
