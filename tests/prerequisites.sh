#!/usr/bin/env bash
# Lists all that this machine lacks for some tools of tests/tools.sh, and then fails.
#
#   tests/prerequisites.sh [--install] TOOL…    with --install, first installs what Debian has
# shellcheck disable=SC2317 # `need` calls the functions that test.
set -euo pipefail

tools=$(dirname "${BASH_SOURCE[0]}")/../target/tools
install=
if [ "${1:-}" = --install ]; then
    install=yes
    shift
fi

have() { command -v "$1" >/dev/null; }

# Arguments: the oldest version, and a command that prints a version.
at_least() {
    local oldest=$1 version
    shift
    version=$("$@" 2>&1 | grep -oE '[0-9]+([.][0-9]+)*' | sed -n 1p) &&
        printf '%s\n' "$oldest" "$version" | sort --version-sort --check=quiet
}

# The tests mount small file systems, and PostgreSQL needs a user namespace to run under root.
may_mount() {
    if [ "$(id -u)" = 0 ]; then
        unshare --mount true && unshare --user true
    else
        unshare --map-root-user --mount true
    fi
}

# Arguments: what is needed, its Debian package or "", and the command that tests for it.
need() {
    local what=$1 package=$2
    shift 2
    "$@" >/dev/null 2>&1 && return
    missing[$what]=$package
}

program() { need "$1" "${2:-$1}" have "$1"; }

check() {
    case $1 in
        kafka-build)
            program make
            program c++ g++
            program pkg-config
            need "the headers of OpenSSL" libssl-dev pkg-config --exists openssl
            ;;
        full-suite)
            need "Rust 1.95 or newer" "" at_least 1.95 cargo --version
            need "the right to mount: root, or user namespaces" "" may_mount
            program cc gcc
            program python3
            program git
            program curl
            program jq
            program script bsdutils
            ;;
        strace | chromium) program "$1" ;;
        kafka | opensearch | elasticsearch | iceberg-catalog | spark)
            need "a JDK 17 or newer" default-jdk-headless at_least 17 javac -version
            [ -e "$tools/$1" ] || program mvn maven
            ;;
        debezium-server)
            [ -e "$tools/$1" ] || program mvn maven
            program pg_dump postgresql-client
            ;;
        azurite)
            program node nodejs
            [ -e "$tools/$1" ] || program npm
            ;;
        nats | versitygw | nfpm)
            [ -e "$tools/$1" ] || have "$1" || need "Go 1.26 or newer" "" at_least 1.26 go version
            ;;
        helm | kubectl | mysqld | mysql | mysqldump | cargo-deny | actionlint | weed)
            [ -e "$tools/$1" ] || have "$1" || need "micromamba, or $1 on PATH" "" have micromamba
            ;;
        postgresql-18)
            [ -e "$tools/$1" ] || have postgres || need "micromamba, or PostgreSQL 18 on PATH" "" have micromamba
            ;;
        mosquitto | nginx | postgresql | pgbouncer | mariadb | faketime | promtool | prometheus | alertmanager)
            [ -e "$tools/$1" ] || have "$1" || need "Debian or Ubuntu, for apt-get" "" have apt-get
            ;;
    esac
}

check_all() {
    missing=()
    for tool in "$@"; do check "$tool"; done
    read -r -a packages <<<"${missing[*]}"
}

declare -A missing
check_all "$@"
if [ -n "$install" ] && [ ${#packages[@]} -gt 0 ]; then
    sudo=()
    [ "$(id -u)" = 0 ] || sudo=(sudo)
    "${sudo[@]}" apt-get --quiet=2 update
    "${sudo[@]}" apt-get --quiet=2 install --no-install-recommends "${packages[@]}"
    check_all "$@"
fi

[ ${#missing[@]} -gt 0 ] || exit 0
{
    echo "This machine lacks:"
    printf '  %s\n' "${!missing[@]}" | sort
    if [ ${#packages[@]} -gt 0 ]; then
        echo "With --install, the test scripts install these Debian packages: ${packages[*]}"
    fi
} >&2
exit 1
