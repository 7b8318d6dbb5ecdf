# shellcheck shell=bash
# Runs and times the stages of tests/full.sh and .ci/run, which source this file at the top of the
# repository.

stage_times=$PWD/target/stage-times

banner() { printf '\n=== %s (%s) ===\n' "$1" "$(date -u +%H:%M:%SZ)"; }

# Runs a command, and appends its wall, user and system time to $stage_times. Arguments: the name
# of the stage, and the command.
timed() {
    local TIMEFORMAT="%0R %0U %0S $1" status=0
    banner "$1"
    shift
    mkdir -p target
    { time "$@" 2>&4 4>&- || status=$?; } 4>&2 2>>"$stage_times"
    return "$status"
}

# The CPU times lack the children of killed servers, for which no process of a stage has waited.
print_stage_times() {
    awk -v total="$SECONDS" '
        BEGIN { row = "%-24s %8s %8s\n"; printf "\n" row, "stage", "wall s", "CPU s" }
        {
            name = $0
            sub(/^[0-9]+ [0-9]+ [0-9]+ /, "", name)
            printf row, name, $1, $2 + $3
            cpu += $2 + $3
        }
        END { printf row, "total", total, cpu }' "$stage_times"
}
