#!/usr/bin/env bash
# Runs long forms of tests that `tests/run.sh full` runs only briefly. Takes about two hours, and stops at the first test that fails.
#
#   tests/soak.sh [SECONDS [SEED]]     how long `stress soak` makes faults [1800], and the seed that decides which faults [1]
#   tests/soak.sh pauses [RUNS [SEED]] instead runs the ordinary stage RUNS times [2] while tests/pauses.py pauses processes
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/.."
exec </dev/null

if [ "${1:-}" = pauses ]; then
    first=${3:-$RANDOM}
    for ((seed = first; seed < first + ${2:-2}; seed++)); do
        printf '\n=== pauses, seed %d ===\n' "$seed"
        tests/pauses.py "$seed" tests/run.sh ordinary
    done
    exit
fi

# The long forms need more time than the usual deadline, and the property tests get new inputs.
export JETSINK_TEST_DEADLINE=1800 PROPTEST_RNG_SEED=${2:-$RANDOM}
echo "PROPTEST_RNG_SEED=$PROPTEST_RNG_SEED"
export CARGO_PROFILE_DEV_DEBUG_ASSERTIONS=true

long() { printf '\n=== %s ===\n' "$*"; cargo test --workspace --features _full-tests "$@" -- --nocapture; }

JETSINK_SOAK_SECONDS=${1:-1800} JETSINK_SOAK_SEED=${2:-1} long --test stress soak
JETSINK_OUTAGE_SECONDS=600 long --test stress outage
JETSINK_KILLS=30 JETSINK_PARTITION_MESSAGES=200000 JETSINK_MARGIN_SECONDS=5 long --test stress partitions
JETSINK_KILLS=10 long --test stress pinned
long --lib
JETSINK_CRASHES=210 JETSINK_DEAD_LETTER_CRASHES=1000 long --test end_to_end --test integration crash_points
JETSINK_LOSS_STEP=1 long --test integration check::losses
JETSINK_ROTATIONS=30 long --test integration sinks::file::external_rotation
JETSINK_MESSAGES=40000 long --test integration sinks::mqtt::a_broker_that_is_killed
JETSINK_TEN_KINDS=10 long --test integration poison::
JETSINK_KILLS=200 long --test integration sinks::object_store::three_daemons
tests/tools.sh spark
JETSINK_KILLS=50 JETSINK_SPARK=1 long --test integration jvm::iceberg
JETSINK_COLUMN_SEEDS=10 long --test integration sinks::column_types
JETSINK_PART=kills JETSINK_KILLS=100 JETSINK_DESTINATION_KILLS=10 long --test integration jvm::kafka
JETSINK_PART="key order" JETSINK_MESSAGES=100000 JETSINK_KILLS=10 JETSINK_DESTINATION_KILLS=10 long --test integration jvm::kafka
JETSINK_KILLS=200 long --test integration delivery::ack_all::a_daemon_that_is_killed
JETSINK_KILLS=100 long --test integration guides::table_recipes::kills
JETSINK_KILLS=100 long --test integration encryption::kills
JETSINK_KILLS=10 long --test integration restore::round_trip
JETSINK_KILLS=100 JETSINK_DESTINATION_KILLS=10 long --test integration sinks::exec::kills::kills
JETSINK_KILLS=100 JETSINK_DESTINATION_KILLS=10 long --test integration jvm::opensearch
JETSINK_KILLS=100 JETSINK_DESTINATION_KILLS=10 long --test integration once_in_mysql
tests/tools.sh mysqld
JETSINK_MYSQL=mysql long --test integration mysql
JETSINK_AUDIT_MESSAGES=100000 JETSINK_KILLS=20 long --test integration audit::damage
JETSINK_ICEBERG_COMMITS=2000 long --lib tests::upkeep::the_metadata
JETSINK_SIM_SEEDS=20000 long --test simulation seeds
tests/packages.sh
tests/container.sh
tests/release/publish.py
JETSINK_DLQ_LETTERS=100000 long --release --test integration dlq::scale
JETSINK_CONSOLE_LETTERS=500000 long --release --test integration dlq::console::browsing
