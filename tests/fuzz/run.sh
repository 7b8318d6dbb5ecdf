#!/usr/bin/env bash
# Fuzzes the parsers that read data from strangers, one target after the other, with libFuzzer on the stable compiler.
#
#   tests/fuzz/run.sh SECONDS              every target for so long
#   tests/fuzz/run.sh SECONDS TARGET…      only these
#   tests/fuzz/run.sh keep TARGET…         adds the inputs that the runs found to tests/fuzz/corpus, without needless ones
#
# A run begins with tests/fuzz/corpus: seeds written by hand, and an archive of inputs that earlier runs found. It writes new
# inputs to target/fuzz/corpus. An input that breaks a target is printed, stored in target/fuzz/artifacts, and makes the run fail:
# write a unit test for it.
set -euo pipefail

cd "$(dirname "${BASH_SOURCE[0]}")/../.."
exec </dev/null

case ${1:-} in
    keep) seconds=0 ;;
    '' | *[!0-9]*) printf 'usage: %s SECONDS|keep [TARGET…]\n' "$0" >&2; exit 2 ;;
    *) seconds=$1 ;;
esac
shift
corpus=tests/fuzz/corpus
out=$PWD/target/fuzz
[ $# -gt 0 ] || set -- $(basename -a "$corpus"/*/)

# libFuzzer needs coverage to find inputs that reach new code.
coverage=(
    -Cpasses=sancov-module
    -Cllvm-args=-sanitizer-coverage-level=4
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters
    -Cllvm-args=-sanitizer-coverage-pc-table
    -Cllvm-args=-sanitizer-coverage-trace-compares
    --cfg=fuzzing
)
mkdir -p "$out"
# With --target, cargo uses the flags only for the program, and not for build scripts.
RUSTFLAGS="${coverage[*]}" CARGO_PROFILE_DEV_OPT_LEVEL=1 CARGO_PROFILE_DEV_DEBUG_ASSERTIONS=true \
    cargo test --locked --no-run --package jetsink --test fuzz \
    --target "$(rustc -vV | sed -n 's/^host: //p')" --target-dir "$out" --message-format json-render-diagnostics >"$out/build.json"
program=$(sed -n 's/.*"name":"fuzz".*"executable":"\([^"]*\)".*/\1/p' "$out/build.json")

failed=()
for target in "$@"; do
    [ -d "$corpus/$target" ] || { printf 'no such target: %s\n' "$target" >&2; exit 2; }
    export JETSINK_FUZZ_TARGET=$target
    mkdir -p "$out/corpus/$target" "$out/artifacts/$target"
    [ -f "$corpus/$target.tar.gz" ] && tar -xzf "$corpus/$target.tar.gz" -C "$out/corpus/$target"
    if [ "$seconds" = 0 ]; then
        rm -rf "$out/kept" && mkdir -p "$out/kept"
        "$program" -merge=1 -max_len=2048 "$out/kept" "$corpus/$target" "$out/corpus/$target" >"$out/$target.log" 2>&1
        tar --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -C "$out/kept" -c . | gzip -n9 >"$corpus/$target.tar.gz"
        continue
    fi
    if "$program" -max_total_time="$seconds" -timeout=10 -rss_limit_mb=1024 -max_len=20000 -print_final_stats=1 \
        -artifact_prefix="$out/artifacts/$target/" "$out/corpus/$target" "$corpus/$target" >"$out/$target.log" 2>&1; then
        runs=$(sed -n 's/^stat::number_of_executed_units: *//p' "$out/$target.log")
        printf 'fuzz: %s held for %s s, %s inputs\n' "$target" "$seconds" "$runs"
    else
        failed+=("$target")
        tail -n 30 "$out/$target.log"
        printf 'fuzz: %s BROKE; see target/fuzz/artifacts/%s\n' "$target" "$target"
    fi
done
[ ${#failed[@]} = 0 ]
