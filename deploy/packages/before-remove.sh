#!/bin/sh
# dpkg says "remove" and rpm says 0, unless a new version follows.
set -e
case $1 in remove | 0) ;; *) exit 0 ;; esac
[ -d /run/systemd/system ] || exit 0
systemctl stop jetsink.service 'jetsink@*.service'
