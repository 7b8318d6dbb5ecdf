#!/usr/bin/env bash
# Shows jetsink at work: starts a NATS server on loopback, publishes orders, runs jetsink, and reports where each order is.
#
#   deploy/quickstart.sh                   needs Rust, a C compiler and python3; fetches a nats-server if none is installed
#   deploy/quickstart.sh --sink sqlite     writes the orders into a table; postgres works too, and starts a server of its own
#   deploy/quickstart.sh --keep            leaves the folder with files, configuration and logs
#
# Exit 0 only if every order is accounted for. Nothing is installed and nothing keeps running.
set -euo pipefail

top=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
keep= sink=file
exec </dev/null

say() { printf '\n\033[1m%s\033[0m\n' "$*"; }
fail() { printf 'quickstart: %s\n' "$*" >&2; exit 1; }

while [ $# -gt 0 ]; do
    case $1 in
        --keep) keep=yes ;;
        --sink) sink=${2:-} && shift ;;
        *) fail "unknown option $1" ;;
    esac
    shift
done
case $sink in file | sqlite | postgres) ;; *) fail "--sink is file, sqlite or postgres" ;; esac

for tool in cargo cc python3; do
    command -v "$tool" >/dev/null || fail "the quickstart needs $tool, which is not installed"
done

folder=$(mktemp -d "${TMPDIR:-/tmp}/jetsink-quickstart.XXXXXX")
server_pid= daemon_pid= database_pid=
finish() {
    local status=$?
    trap - EXIT INT TERM
    set +e
    for pid in $daemon_pid $server_pid $database_pid; do
        kill -KILL "$pid" 2>/dev/null && wait "$pid" 2>/dev/null
    done
    if [ "$status" != 0 ]; then
        for log in daemon server database; do
            [ -s "$folder/$log.log" ] && printf -- '--- last lines of %s.log ---\n' "$log" >&2 && tail -n 20 "$folder/$log.log" >&2
        done
    fi
    if [ -n "$keep" ]; then printf 'Kept: %s\n' "$folder"; else rm -rf "$folder"; fi
    exit "$status"
}
trap finish EXIT
trap 'exit 130' INT TERM

# Waits for a condition, at most $1 seconds.
within() {
    local end=$((SECONDS + $1))
    shift
    until "$@"; do
        [ $SECONDS -lt $end ] || return 1
        sleep 0.1
    done
}
ended() { ! kill -0 "$1" 2>/dev/null; }

server=$(python3 "$top/tests/nats_server.py")

say "1. Build jetsink (this takes a while the first time)"
if [ -n "${JETSINK_FULL_BUILD:-}" ]; then
    # .ci/run has built the full suite.
    jetsink=$top/target/debug/jetsink
else
    # The build has only the sink of this demo. With a test among the targets, Cargo gives the libraries the features that they
    # have in `cargo test`, which can then reuse them. The incremental cache would only slow this one build.
    features=()
    [ "$sink" = file ] || features=(--features "jetsink/$sink")
    CARGO_INCREMENTAL=0 cargo build --locked --no-default-features ${features[@]+"${features[@]}"} \
        --package jetsink --bin jetsink --package jetsink-compile-fail --test compile_fail \
        --manifest-path "$top/Cargo.toml" --message-format json-render-diagnostics >"$folder/build.json"
    jetsink=$(python3 - "$folder/build.json" <<'PYTHON'
import json, sys
built = [json.loads(line) for line in open(sys.argv[1]) if line.startswith("{")]
print([one["executable"] for one in built if one.get("executable") and one["target"]["name"] == "jetsink"][-1])
PYTHON
)
fi
"$jetsink" --version
jetsink=${jetsink#"$PWD/"}

say "2. Start a nats-server on loopback, with JetStream in $folder"
cat >"$folder/server.conf" <<CONF
listen: "127.0.0.1:-1"
ports_file_dir: "$folder"
jetstream { store_dir: "$folder/store" }
CONF
"$server" -c "$folder/server.conf" >"$folder/server.log" 2>&1 &
server_pid=$!
ports=$folder/$(basename "$server")_$server_pid.ports
within 20 test -s "$ports" || fail "the server did not start"
port=$(python3 -c 'import json, sys; print(json.load(open(sys.argv[1]))["nats"][0].rsplit(":", 1)[1])' "$ports")
echo "$("$server" --version) listens on 127.0.0.1:$port"

say "3. Make the streams and publish orders"
python3 "$top/deploy/quickstart/orders.py" "$port" prepare

case $sink in
    file)
        settings="directory = \"$folder/orders\"" ;;
    sqlite)
        settings="path = \"$folder/orders.db\"
table = \"orders\"" ;;
    postgres)
        say "   Start PostgreSQL on loopback"
        "$top/tests/tools.sh" postgresql
        postgresql=$top/target/tools/postgresql
        "$postgresql" initdb --username=jetsink --auth=trust --no-sync "$folder/database" >"$folder/database.log" 2>&1
        database_port=$(python3 -c 'import socket; taken = socket.socket(); taken.bind(("127.0.0.1", 0)); print(taken.getsockname()[1])')
        "$postgresql" postgres -D "$folder/database" -h 127.0.0.1 -p "$database_port" -k '' >>"$folder/database.log" 2>&1 &
        database_pid=$!
        ask() { "$postgresql" psql -P pager=off -h 127.0.0.1 -p "$database_port" -U jetsink postgres "$@"; }
        is_up() { ask -c 'SELECT 1' >/dev/null 2>&1; }
        within 20 is_up || fail "PostgreSQL did not start"
        settings="url = \"postgres://jetsink@127.0.0.1:$database_port/postgres\"
table = \"orders\"" ;;
esac

say "4. Run jetsink until everything is settled"
cat >"$folder/jetsink.toml" <<CONF
[nats]
servers = ["nats://127.0.0.1:$port"]

[consumer]
stream = "ORDERS"
durable = "archive"

[size_policy]
max_payload_bytes = "1 KiB"

[[transform.rules]]
keep = "payload.total > 100"
mask = ["payload.email"]

[dead_letter]
subject = "dlq.orders.archive"
stream = "ORDERS_DLQ"
include_payload = false

[sink]
type = "$sink"

[sink.$sink]
$settings
CONF
sed 's/^/  /' "$folder/jetsink.toml"
"$jetsink" run -c "$folder/jetsink.toml" 2>"$folder/daemon.log" &
daemon_pid=$!
bound() { ended "$daemon_pid" || python3 "$top/deploy/quickstart/orders.py" "$port" wait 2>"$folder/wait.log"; }
within 60 bound || fail "not everything was settled: $(cat "$folder/wait.log")"
kill -TERM "$daemon_pid" 2>/dev/null || fail "jetsink ended by itself"
within 40 ended "$daemon_pid" || fail "jetsink did not stop within 40 s"
status=0
wait "$daemon_pid" || status=$?
daemon_pid=
[ "$status" = 0 ] || fail "jetsink ended with $status"
echo "Settled; jetsink was stopped with SIGTERM and ended with 0."

say "5. Look at what became of the orders"
customers="SELECT payload->>'customer' AS customer, count(*) AS orders FROM orders GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 3"
rows="SELECT '{\"stream_sequence\":' || stream_sequence || ',\"payload\":' || CAST(payload AS text) || '}' FROM orders"
mkdir -p "$folder/orders"
case $sink in
    sqlite)
        echo "$customers;"
        python3 "$top/deploy/quickstart/ask.py" "$folder/orders.db" "$customers"
        python3 "$top/deploy/quickstart/ask.py" "$folder/orders.db" "$rows" >"$folder/orders/table.ndjson" ;;
    postgres)
        echo "$customers;"
        ask -c "$customers"
        ask -At -c "$rows" >"$folder/orders/table.ndjson" ;;
esac
place=
[ "$sink" = file ] || place="the table orders"
python3 "$top/deploy/quickstart/orders.py" "$port" report "$folder/orders" "$place"

say "What to try next"
cat <<TEXT
  deploy/quickstart.sh --keep                  keeps the configuration, the segments and the logs to look at
  $jetsink check -c FILE         checks a configuration without touching a server
  $jetsink show-config -c FILE   shows every setting and where its value came from
  config/jetsink.toml                          every key with its meaning and its default
  docs/getting-started.md                      your own pipeline, from the first message to the first redriven dead letter
TEXT
