#!/bin/sh
# After the first installation and after each upgrade, of both packages. No service starts by itself: only those that run start again.
set -e
systemd-sysusers jetsink.conf
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload
# A start waits for the server and the sink. The upgrade does not.
systemctl try-restart --no-block jetsink.service 'jetsink@*.service'
