//! The examples at the end of each command's `--help`.

pub(super) const LS: &str = "Examples:
  jetsink dlq ls --since 2h
  jetsink dlq ls --reason sink_refused --subject 'orders.eu.>' --format json
  jetsink dlq ls --server nats://127.0.0.1:4222 --stream ORDERS_DLQ";

pub(super) const STATS: &str = "Examples:
  jetsink dlq stats
  jetsink dlq stats --since 1d --top 5";

pub(super) const SHOW: &str = "Examples:
  jetsink dlq show 17
  jetsink dlq show 17 --raw > body.json
  jetsink dlq show 17 --key-file archive.key";

pub(super) const REDRIVE: &str = "Examples:
  jetsink dlq redrive --reason sink_refused --dry-run
  jetsink dlq redrive --reason sink_refused --rate 100 --wait
  jetsink dlq redrive 17 18 --through-pipeline";

pub(super) const DISCARD: &str = "Examples:
  jetsink dlq discard 17 --because 'test data'
  jetsink dlq discard --until 90d --because expired --audit-file audit.jsonl";

pub(super) const EXPORT: &str = "Examples:
  jetsink dlq export -o letters.jsonl
  jetsink dlq export --reason schema_violation | gzip > letters.jsonl.gz";

pub(super) const IMPORT: &str = "Examples:
  jetsink dlq import letters.jsonl
  jetsink dlq import letters.jsonl --stream COPY --to copy.dlq --yes";

pub(super) const TAIL: &str = "Examples:
  jetsink dlq tail
  jetsink dlq tail --new --stage sink --format json";

pub(super) const UI: &str = "Examples:
  jetsink dlq ui
  jetsink dlq ui --context production --stream ORDERS_DLQ
  jetsink dlq ui --listen 127.0.0.1:8400 --audit-file audit.jsonl";

pub(super) const INIT: &str = "Examples:
  jetsink dlq init --max-age 90d
  jetsink dlq init -c orders.toml --print";
