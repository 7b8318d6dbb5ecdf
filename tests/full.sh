#!/usr/bin/env bash
# The full suite, or a part of it. tests/run.sh calls this script, and lists its arguments.
set -uo pipefail
shopt -s extglob

cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 1
# shellcheck source=/dev/null
source tests/stages.sh

LIMIT=60m
# Some tests mount a small file system. A user who is not root may do so in a new namespace (unshare).
mounter=()
[ "$(id -u)" != 0 ] && unshare -rm true 2>/dev/null && mounter=(unshare -rm)
failed=()
failures=target/failures.log
rm -f "$failures"
programs=target/test-programs
everything=(--locked --workspace --features _full-tests)
# The programs that a plain `cargo test` does not have.
of_full_suite='allocations|integration|reference|stored|stress'
# Cargo would pass this variable to the test programs.
export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-$(sed -n 's/^PROPTEST_RNG_SEED = "\(.*\)"/\1/p' .cargo/config.toml)}
session=

# Prints the ids of the session's processes. The session is field 6 of /proc/PID/stat: the fourth one after the name in brackets.
members() {
    local stat rest
    for stat in /proc/[0-9]*/stat; do
        rest=$(sed 's/.*) //' "$stat" 2>/dev/null) || continue
        # shellcheck disable=SC2086
        set -- $rest
        [ "${4:-}" = "$session" ] && [ "${1:-}" != Z ] && basename "$(dirname "$stat")"
    done
}

# Runs a command in a new session. Kills the processes that the command leaves behind, and counts them as a failure.
alone() {
    local status left pid
    setsid "${mounter[@]}" timeout --signal=TERM --kill-after=30s "$LIMIT" "$@" &
    session=$!
    wait "$session"
    status=$?
    [ "$status" = 124 ] && printf 'not done within %s\n' "$LIMIT"
    # The children of a killed server end a moment after it.
    for _ in {1..20}; do
        left=$(members)
        [ -n "$left" ] || break
        sleep 0.5
    done
    for pid in $left; do
        printf 'left behind: %s %s\n' "$pid" "$(tr '\0' ' ' <"/proc/$pid/cmdline" 2>/dev/null)"
        kill -KILL "$pid" 2>/dev/null
        status=1
    done
    session=
    return "$status"
}

# Runs a command, and adds its output to $failures if it fails.
recorded() {
    local log=target/tests.log status printer
    mkdir -p target
    exec 3> >(tee "$log")
    printer=$!
    "$@" >&3 2>&1
    status=$?
    exec 3>&-
    wait "$printer"
    [ "$status" = 0 ] || cat "$log" >>"$failures"
    return "$status"
}

# Comes after the last stage, because many tools show only the end of an output.
repeat_failures() {
    [ -s "$failures" ] || return 0
    banner "what the failed tests said"
    sed -n '/^failures:$/,/^test result:/p' "$failures" | cut -c1-600 | tail -n 300
    banner "where they failed"
    grep -A 3 '^thread .* panicked at' "$failures" | cut -c1-400 | tail -n 25
}

interrupted() {
    [ -n "$session" ] && for pid in $(members); do kill -KILL "$pid" 2>/dev/null; done
    exit 130
}
trap interrupted INT TERM

stage() {
    local name=$1 began=$SECONDS
    shift
    if timed "$name" "$@"; then printf '=== %s passed in %d s ===\n' "$name" $((SECONDS - began))
    else failed+=("$name"); printf '=== %s FAILED after %d s ===\n' "$name" $((SECONDS - began)); fi
}

# Sets `servers` to the tools that a sink needs besides NATS, and `filters` to parts of the names of its tests.
choose_sink() {
    case $1 in
        clickhouse) servers=(clickhouse) filters=(clickhouse) ;;
        elasticsearch) servers=(opensearch) filters=(elasticsearch opensearch) ;;
        exec) servers=() filters=(sinks::exec) ;;
        file | files) servers=(strace) filters=(sinks::file) ;;
        http) servers=(nginx) filters=(sinks::http networked::http blame::{back_pressure,endpoints,waiting}) ;;
        iceberg) servers=(iceberg-catalog iceberg-readers clickhouse versitygw) filters=(iceberg) ;;
        kafka) servers=(kafka) filters=(kafka) ;;
        mqtt) servers=(mosquitto) filters=(sinks::mqtt networked::mqtt) ;;
        mysql) servers=(mariadb) filters=(mysql mariadb) ;;
        nats) servers=() filters=(sinks::nats networked::nats) ;;
        object_store) servers=(versitygw moto azurite duckdb faketime iceberg-readers strace) filters=(object_store parquet) ;;
        postgres) servers=(postgresql pgbouncer) filters=(postgres pooler) ;;
        sqlite) servers=() filters=(sqlite) ;;
        stdout) servers=() filters=(stdout standard_output) ;;
        *) return 1 ;;
    esac
}

# Builds all test programs, and lists the name, the path and the package's directory of each in
# $programs. The stages then start the programs without Cargo, so they never wait for its lock.
build() {
    cargo test "${everything[@]}" --no-run --message-format json-render-diagnostics |
        jq --raw-output 'select(.profile.test and .executable)
            | [.target.name, .executable, (.manifest_path | rtrimstr("/Cargo.toml"))] | @tsv' |
        sort >"$programs" && [ -s "$programs" ]
}

# Runs test programs one after the other. Arguments: a pattern for their names, and the arguments
# for each. `launcher` can name a command that starts them.
run_programs() {
    local pattern=$1 name path package status=0
    shift
    while IFS=$'\t' read -r name path package; do
        # shellcheck disable=SC2053 # The right side is a pattern.
        [[ $name == $pattern ]] || continue
        printf '\nRunning %s\n' "$name"
        recorded alone env --chdir="$package" CARGO_MANIFEST_DIR="$package" \
            ${launcher:+"$launcher"} "$path" "$@" </dev/null || status=1
    done <"$programs"
    return "$status"
}

cargo_test() {
    recorded alone cargo test "${everything[@]}" --no-fail-fast "$@"
}

test_sink() {
    tests/tools.sh "${install[@]}" kafka-build nats-server nats-server-2.9 "${servers[@]}" &&
        cargo_test --test end_to_end --test integration -- --skip timing:: --skip nightly:: "${filters[@]}" &&
        cargo test --locked --package "jetsink-sinks-${name//_/-}"
}

# The suites of a plain `cargo test`.
test_default() {
    local new status=0
    new=$(tests/nats_server.py new) || return
    JETSINK_NATS_SERVER=$new run_programs "!($of_full_suite)" || status=1
    cargo_test --doc || status=1
    return "$status"
}

# The filters put each further test into one of the stages timing, jvm, ordinary and servers.
test_timing() {
    run_programs "@($of_full_suite)" --test-threads "$(nproc)" timing::
}

test_jvm() {
    run_programs "@($of_full_suite)" jvm:: --skip timing::
}

test_ordinary() {
    local new old status=0 skips=(--skip timing:: --skip jvm:: --skip nightly::)
    new=$(tests/nats_server.py new) && old=$(tests/nats_server.py old) || return
    local -x JETSINK_NATS_SERVER=$new JETSINK_NATS_SERVER_OLD=$old
    launcher=$PWD/tests/each_test.py run_programs integration "${skips[@]}" || status=1
    run_programs "@(${of_full_suite/integration|/})" "${skips[@]}" || status=1
    JETSINK_NATS_SERVER=$old run_programs end_to_end || status=1
    return "$status"
}

# Repeats scenarios of the other stages with more seeds, more messages or for longer.
test_nightly() {
    local status=0
    JETSINK_NIGHTLY=1 run_programs simulation seeds::seeded_runs url_order::the_order poison_anywhere flaps_for_hours || status=1
    JETSINK_LEDGER_MESSAGES=20000 JETSINK_KILLS=10 run_programs integration ledger::crashes || status=1
    JETSINK_LEDGER_MESSAGES=20000 JETSINK_KILLS=4 run_programs integration ledger::backlog --skip timing:: || status=1
    JETSINK_LEDGER_MESSAGES=20000 JETSINK_KILLS=4 run_programs integration ledger::backlog::timing:: || status=1
    JETSINK_TRIGGER_SEEDS=200 run_programs integration triggers::seeded || status=1
    JETSINK_REDRIVE_SEEDS=10000 run_programs jetsink_operations redrive::model_test || status=1
    return "$status"
}

# Runs the modules named `nightly`, which need further servers, and the tests of buckets at
# SeaweedFS. That server creates a missing bucket at an administrator's first upload, and accepts
# uploads below a file, so the tests of those two faults are left out. So is `all_sinks_agree`,
# which reads versitygw's directory.
test_servers() {
    local status=0
    tests/tools.sh "${install[@]}" debezium-server mysqld mysql mysqldump elasticsearch weed prometheus alertmanager || return
    run_programs integration nightly:: --skip observability:: || status=1
    # The load of other tests would delay the scrapes.
    run_programs integration observability::nightly:: || status=1
    JETSINK_S3=seaweedfs run_programs integration --test-threads 4 \
        object_store _a_bucket parquet_objects parquet_has_only_envelopes restore::guide \
        --skip object_store::local --skip object_store::requests \
        --skip a_missing_bucket --skip a_folder_that_the_store_refuses || status=1
    JETSINK_S3=seaweedfs run_programs stored a_bucket_is_continued || status=1
    return "$status"
}

# Repeats the tests of two sinks with the databases that the other stages do not use.
test_databases() {
    local status=0 skips=(--skip timing:: --skip jvm:: --skip nightly::)
    tests/tools.sh "${install[@]}" postgresql-18 mysqld || return
    JETSINK_POSTGRES=18 run_programs integration "${skips[@]}" postgres pooler || status=1
    JETSINK_MYSQL=mysql run_programs integration "${skips[@]}" mysql || status=1
    return "$status"
}

# Lints the benchmarks, the smallest build and the documentation, and checks that each optional part compiles without the others.
check_features() {
    local features feature status=0
    CARGO_INCREMENTAL=0 cargo clippy "${everything[@]}" --benches -- -D warnings || status=1
    CARGO_INCREMENTAL=0 cargo clippy --locked --package jetsink --no-default-features -- -D warnings || status=1
    RUSTDOCFLAGS="-D warnings" cargo doc --locked --no-deps --package jetsink --features iceberg,kafka || status=1
    features=$(cargo metadata --locked --no-deps --format-version 1 |
        jq --raw-output '.packages[] | select(.name == "jetsink").features | .default + ["iceberg", "kafka"] | .[]') || return
    for feature in $features; do
        printf '\nChecking the feature %s\n' "$feature"
        CARGO_INCREMENTAL=0 cargo check --locked --package jetsink --no-default-features --features "$feature" || status=1
    done
    return "$status"
}

ensure_built() {
    [ -n "$is_built" ] || timed build build || exit 1
    is_built=yes
}

is_built=
install=()
stages=()
for word in "$@"; do
    case $word in
        --install) install=(--install) ;;
        --built) is_built=yes ;;
        full) stages+=(tools manifests release build default timing jvm ordinary) ;;
        tests) stages+=(build default timing jvm ordinary) ;;
        tools | manifests | release | build | default | timing | jvm | ordinary | servers | databases | features) stages+=("$word") ;;
        nightly) stages+=(nightly servers databases features) ;;
        *)
            choose_sink "$word" || { printf 'no such stage or sink: %s\n' "$word" >&2; exit 2; }
            stages+=("$word")
            ;;
    esac
done
[ ${#stages[@]} -gt 0 ] || { echo "name a stage or a sink, as in: tests/run.sh full --install" >&2; exit 2; }

for name in "${stages[@]}"; do
    case $name in
        tools) tests/tools.sh "${install[@]}" || exit 1 ;;
        manifests) stage manifests tests/manifests.sh ;;
        release) stage release python3 tests/release/version.py ;;
        build) ensure_built ;;
        default) ensure_built && stage default test_default ;;
        timing) ensure_built && stage timing test_timing ;;
        jvm) ensure_built && stage jvm test_jvm ;;
        ordinary) ensure_built && stage ordinary test_ordinary ;;
        features) stage features check_features ;;
        servers) ensure_built && stage servers test_servers ;;
        databases) ensure_built && stage databases test_databases ;;
        nightly) ensure_built && stage nightly test_nightly ;;
        *) choose_sink "$name" && stage "$name" test_sink ;;
    esac
done

if [ ${#failed[@]} -gt 0 ]; then
    repeat_failures
    banner "FAILED: ${failed[*]}"
    exit 1
fi
banner "all passed in $SECONDS s"
