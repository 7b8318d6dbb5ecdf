# What the .deb and the .rpm contain. deploy/release.sh gathers the files in target/release-files, sets the variables, and runs nfpm.
name: jetsink
version: ${VERSION}
arch: ${ARCH}
maintainer: The jetsink authors
description: Carries messages from NATS JetStream into durable places without losing one
license: Apache-2.0
section: net
overrides:
  deb: {depends: ["libc6 (>= ${GLIBC})", libgcc-s1, systemd]}
  rpm: {depends: ["glibc >= ${GLIBC}", libgcc, systemd]}
contents:
- {src: target/release-files/jetsink, dst: /usr/bin/jetsink, file_info: {mode: 0755}}
- {src: deploy/systemd/jetsink.service, dst: /usr/lib/systemd/system/jetsink.service}
- {src: deploy/systemd/jetsink@.service, dst: /usr/lib/systemd/system/jetsink@.service}
- {src: deploy/systemd/jetsink.sysusers, dst: /usr/lib/sysusers.d/jetsink.conf}
- {dst: /etc/jetsink, type: dir}
- {dst: /etc/jetsink/pipelines, type: dir}
- {src: target/release-files/LICENSE, dst: /usr/share/doc/jetsink/copyright}
- {src: target/release-files/NOTICES, dst: /usr/share/doc/jetsink/NOTICES}
- {src: target/release-files/doc, dst: /usr/share/doc/jetsink, type: tree}
- {src: target/release-files/man/*.1.gz, dst: /usr/share/man/man1/}
- {src: target/release-files/completions/jetsink.bash, dst: /usr/share/bash-completion/completions/jetsink}
- {src: target/release-files/completions/jetsink.fish, dst: /usr/share/fish/vendor_completions.d/jetsink.fish}
- {src: target/release-files/completions/jetsink.zsh, dst: /usr/share/zsh/vendor-completions/_jetsink, packager: deb}
- {src: target/release-files/completions/jetsink.zsh, dst: /usr/share/zsh/site-functions/_jetsink, packager: rpm}
scripts:
  postinstall: deploy/packages/after-install.sh
  preremove: deploy/packages/before-remove.sh
