//! The examples at the end of `--help`.

use jetsink_sinks::setting_flags::{DAILY_FILES_EXAMPLE, JSON_ARRAYS_EXAMPLE};

/// What an example does, and its command line.
pub(super) type Example = (&'static str, &'static str);

/// The examples of each command.
#[rustfmt::skip]
const EXAMPLES: &[(&str, &[Example])] = &[
    ("jetsink", &[
        ("Store a stream in a table with typed columns", "jetsink run --stream ORDERS --to sqlite:shop.db --propose-columns -o db.toml"),
        ("Archive a stream into a directory, without a file", "jetsink run --stream ORDERS --to archive"),
        ("Write ./jetsink.toml for the same job", "jetsink init --stream ORDERS --to archive --admin 127.0.0.1:9464"),
        ("Create the dead-letter stream, once", "jetsink dlq init"),
        ("Check the file, the server and the destination", "jetsink check --connect"),
        ("Run the daemon", "jetsink run"),
        ("Watch it from another terminal", "jetsink top"),
    ]),
    ("jetsink run", &[
        ("A table with typed columns", "jetsink run --stream ORDERS --to sqlite:orders.db --propose-columns"),
        ("The pipeline of a file", "jetsink run -c orders.toml"),
        ("Each file of a directory as a pipeline", "jetsink run -c pipelines/"),
        ("Without a file", "jetsink run --stream ORDERS --to postgres://jetsink@db.example/shop"),
        ("See a request without sending it", "jetsink run --stream ORDERS --to https://hooks.example/orders --dry-run"),
        ("A table for each subject", "jetsink run --stream SHOP --to sqlite:shop.db --table '*' --propose-columns"),
        ("Fill a dropped table again", "jetsink run -c orders.toml --load-again"),
        ("Parquet files, for DuckDB", "jetsink run --stream ORDERS --to lake --format parquet"),
        ("Store the last day, then exit", "jetsink run --stream ORDERS --to sqlite:orders.db --since 1d --until-end"),
        ("A directory of files for each day", DAILY_FILES_EXAMPLE),
        ("A webhook that gets JSON arrays of up to 100 messages", JSON_ARRAYS_EXAMPLE),
        ("An MQTT topic for each subject", "jetsink run --stream ORDERS --to 'mqtt://broker.example/orders/{tokens[1]}'"),
        ("Copies in the stream COPY of another server", "jetsink run --stream ORDERS --to 'nats://hub.example/COPY/copy.{subject}'"),
        ("A search index with a document for each product", "jetsink run --stream PRODUCTS --to elasticsearch://search.example/products --key sku"),
        ("At most ten requests a second", "jetsink run --stream ORDERS --to https://hooks.example/orders --set delivery.rate_limit=10"),
    ]),
    ("jetsink init", &[
        ("Write ./jetsink.toml", "jetsink init --stream ORDERS --to s3://events/orders"),
        ("A table with typed columns", "jetsink init --stream ORDERS --to postgres://jetsink@db.example/shop --propose-columns"),
        ("Partial events that change the rows of an existing table", "jetsink init --stream ORDERS --to postgres://jetsink@db.example/shop --propose-columns --existing-row merge"),
        ("A webhook; for a token, add headers_file to the sink in the file", "jetsink init --stream ORDERS --to https://hooks.example/orders"),
        ("A pipeline for each stream", "jetsink init --stream '*' --to archive"),
        ("Replicate a database from Debezium's events", "jetsink init --stream CDC --to postgres://jetsink@db.example/shop --table '*' --replica"),
        ("Dead letters for the durable of an application", "jetsink init --stream ORDERS --watch billing"),
    ]),
    ("jetsink export", &[
        ("The last ten messages, and then new messages", "jetsink export --stream ORDERS --last 10 --follow"),
        ("Search", "jetsink export --stream ORDERS --where 'payload.total > 100'"),
        ("The last two hours, compressed", "jetsink export --stream ORDERS --since 2h -o recent.ndjson.zst"),
        ("Some fields, for a spreadsheet", "jetsink export --stream ORDERS --column timestamp --column payload.total -o totals.csv"),
        ("A column for each field", "jetsink export --stream ORDERS --propose-columns -o orders.csv"),
        ("With the filters, checks and transform of a pipeline", "jetsink export -c orders.toml -o orders.parquet"),
    ]),
    ("jetsink status", &[
        ("The daemon that runs this file", "jetsink status -c orders.toml"),
        ("A line for each pipeline of a directory", "jetsink status -c pipelines/"),
        ("One pipeline of the daemon at an address", "jetsink status 10.0.0.7:9464 --pipeline orders"),
        ("For scripts", "jetsink status localhost:9464 --format json"),
    ]),
    ("jetsink top", &[
        ("The pipelines of a directory; q quits", "jetsink top -c pipelines/"),
        ("The daemon at an address", "jetsink top localhost:9464"),
    ]),
    ("jetsink check", &[
        ("Without a server", "jetsink check -c orders.toml"),
        ("A directory of pipelines, also for conflicts between them", "jetsink check -c pipelines/"),
        ("With the server, for scripts", "jetsink check -c orders.toml --connect --format json"),
    ]),
    ("jetsink permissions", &[
        ("What the daemon needs", "jetsink permissions -c orders.toml"),
        ("What an operator needs to handle dead letters", "jetsink permissions -c orders.toml --for dlq"),
    ]),
    ("jetsink settings", &[
        ("The settings of a webhook, with their defaults", "jetsink settings http"),
        ("The whole text of one setting", "jetsink settings delivery.batch_size"),
        ("Search", "jetsink settings oauth"),
    ]),
    ("jetsink show-config", &[
        ("The settings after defaults and environment variables", "jetsink show-config -c orders.toml"),
        ("A schema for completion in an editor", "jetsink show-config --schema > jetsink.schema.json"),
    ]),
    ("jetsink keygen", &[
        ("A key pair", "jetsink keygen --algorithm ed25519 --output producer.key --public producer.pub"),
        ("A shared key", "jetsink keygen --algorithm hmac-sha256 --key-id shop --output shop.key"),
        ("A key pair for encryption", "jetsink keygen --algorithm x25519 --key-id archive --output archive.key --public archive.pub"),
    ]),
    ("jetsink decrypt", &[
        ("Records of the file sink, with an old and a new key", "jetsink decrypt --key 2026.key --key 2027.key orders.ndjson"),
        ("The payload in the file of one message", "jetsink decrypt --key archive.key --raw 42.json > body.bin"),
    ]),
    ("jetsink sign", &[
        ("Sign a payload by the rule for its subject", "jetsink sign --key-id shop --key-file shop.key --subject orders.eu --payload order.json"),
    ]),
    ("jetsink verify", &[
        ("A message in a stream", "jetsink verify -c orders.toml --stream ORDERS --sequence 42"),
        ("The original of a dead letter", "jetsink verify -c orders.toml --dead-letter-stream DLQ --sequence 7"),
    ]),
    ("jetsink test", &[
        ("Run the cases", "jetsink test -c orders.toml cases.toml"),
        ("In CI, where the keys are not available", "jetsink test -c orders.toml cases.toml --without-keys"),
    ]),
    ("jetsink explain", &[
        ("What would happen to this message", "jetsink explain -c orders.toml --subject orders.eu --payload order.json"),
    ]),
    ("jetsink columns", &[
        ("Append the first columns to ./jetsink.toml", "jetsink columns >> jetsink.toml"),
        ("Give new fields their columns, and fill the existing rows", "jetsink columns --add"),
        ("The same for two fields, without a question", "jetsink columns --add payload.coupon grams:integer=payload.weight --yes"),
        ("Without a file", "jetsink columns --stream ORDERS --to sqlite:orders.db"),
        ("From the newest 5,000 messages", "jetsink columns -c orders.toml --messages 5000"),
    ]),
    ("jetsink component-template", &[
        ("The whole mapping of jetsink", "jetsink component-template -c orders.toml > orders.json"),
        ("For a template that maps the payload itself", "jetsink component-template -c orders.toml --only-fields"),
    ]),
    ("jetsink audit", &[
        ("The whole stream", "jetsink audit -c orders.toml"),
        ("The last day, for scripts", "jetsink audit -c orders.toml --since 24h --format json"),
        ("Write these messages if they are missing", "jetsink audit -c orders.toml --repair 1017,1500..1502"),
    ]),
    ("jetsink dlq", &[
        ("Count by reason, cause and subject", "jetsink dlq stats"),
        ("After the cause is removed, store the messages", "jetsink dlq redrive --through-pipeline"),
        ("In a browser", "jetsink dlq ui"),
    ]),
    ("jetsink restore", &[
        ("See what one day of this pipeline's archive would give", "jetsink restore -c archive.toml --since 2026-11-30 --until 2026-12-01 --to NOVEMBER --to-subject 'restored.{subject}' --dry-run"),
        ("A directory into a stream on another server", "jetsink restore --from archive --to COPY --server nats://127.0.0.1:4223"),
        ("Rebuild a table from the archive of another pipeline", "jetsink restore --from archive.toml -c table.toml --through-pipeline"),
    ]),
    ("jetsink dlq ls", &[
        ("The last two hours", "jetsink dlq ls --since 2h"),
        ("By reason and subject, for scripts", "jetsink dlq ls --reason sink_refused --subject 'orders.eu.>' --format json"),
        ("By the error and a field of the payload", "jetsink dlq ls --error 'column total' --where 'payload.total > 100'"),
        ("Without a configuration", "jetsink dlq ls --server nats://127.0.0.1:4222 --stream ORDERS_DLQ"),
    ]),
    ("jetsink dlq stats", &[
        ("The five most frequent subjects of the last day", "jetsink dlq stats --since 1d --top 5"),
    ]),
    ("jetsink dlq show", &[
        ("One dead letter", "jetsink dlq show 17"),
        ("Only its payload", "jetsink dlq show 17 --raw > body.json"),
        ("One that is encrypted", "jetsink dlq show 17 --key-file archive.key"),
    ]),
    ("jetsink dlq redrive", &[
        ("See what would be published", "jetsink dlq redrive --reason sink_refused --dry-run"),
        ("Publish 100 per second, and wait for the outcome", "jetsink dlq redrive --reason sink_refused --rate 100 --wait"),
        ("Write to this pipeline's sink, unseen by other consumers", "jetsink dlq redrive 17 18 --through-pipeline"),
        ("Each letter into the sink of its own pipeline", "jetsink dlq redrive -c pipelines/ --through-pipeline"),
    ]),
    ("jetsink dlq discard", &[
        ("One dead letter", "jetsink dlq discard 17 --because obsolete"),
        ("Those older than 90 days, with a record of each", "jetsink dlq discard --until 90d --because expired --audit-file audit.jsonl"),
    ]),
    ("jetsink dlq export", &[
        ("All dead letters", "jetsink dlq export -o letters.jsonl"),
        ("Those of one reason, compressed", "jetsink dlq export --reason schema_violation | gzip > letters.jsonl.gz"),
    ]),
    ("jetsink dlq import", &[
        ("Back into the dead-letter stream", "jetsink dlq import letters.jsonl"),
        ("Into another stream", "jetsink dlq import letters.jsonl --stream COPY --to copy.dlq --yes"),
    ]),
    ("jetsink dlq tail", &[
        ("Follow new dead letters of the sink", "jetsink dlq tail --new --stage sink"),
    ]),
    ("jetsink dlq ui", &[
        ("With ./jetsink.toml", "jetsink dlq ui"),
        ("Without a configuration", "jetsink dlq ui --context production --stream ORDERS_DLQ"),
        ("On a fixed port, as for an SSH tunnel", "jetsink dlq ui --listen 127.0.0.1:8400"),
    ]),
    ("jetsink dlq init", &[
        ("Keep dead letters for 90 days", "jetsink dlq init --max-age 90d"),
        ("Print what would be created", "jetsink dlq init -c orders.toml --print"),
    ]),
    ("jetsink consumer", &[
        ("Compare the durable with the file", "jetsink consumer plan -c orders.toml"),
        ("Then change it", "jetsink consumer apply -c orders.toml"),
    ]),
    ("jetsink consumer show", &[
        ("The durable's settings and position", "jetsink consumer show -c orders.toml"),
        ("The durable of a pipeline without a file", "jetsink consumer show --stream ORDERS --to archive"),
    ]),
    ("jetsink consumer plan", &[
        ("Exit code 2 means that there are changes", "jetsink consumer plan -c orders.toml"),
    ]),
    ("jetsink consumer apply", &[
        ("Without a confirmation, as in a deployment", "jetsink consumer apply -c orders.toml --yes"),
    ]),
    ("jetsink config", IMPORT),
    ("jetsink config import", IMPORT),
    ("jetsink plugin", PLUGIN),
    ("jetsink plugin test", PLUGIN),
    ("jetsink completions", &[
        ("Bash", "jetsink completions bash > ~/.local/share/bash-completion/completions/jetsink"),
        ("Fish", "jetsink completions fish > ~/.config/fish/completions/jetsink.fish"),
    ]),
];

const IMPORT: &[Example] = &[(
    "Translate a file of nats-sinks",
    "jetsink config import config.json > jetsink.toml",
)];

#[rustfmt::skip]
const PLUGIN: &[Example] = &[
    ("With a scratch database", "jetsink plugin test python3 dbapi.py scratch.db"),
    ("With your own payloads, and a variable", "jetsink plugin test --payload good.json --refused bad.json --env DB_PASSWORD ./plugin"),
];

/// The examples of a command such as `jetsink dlq ls`.
pub(super) fn of(path: &str) -> &'static [Example] {
    let found = EXAMPLES.iter().find(|(name, _)| *name == path);
    found.map_or(&[], |(_, examples)| examples)
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::command;

    #[test]
    fn every_example_is_a_valid_call_of_its_command() {
        for (path, examples) in EXAMPLES {
            for (_, line) in *examples {
                // Every second part stands in quotes, and is one word.
                let words = line.split('\'').enumerate().flat_map(|(index, part)| {
                    if index % 2 == 1 {
                        vec![part]
                    } else {
                        part.split_whitespace().collect()
                    }
                });
                let parsed = command().try_get_matches_from(
                    words.take_while(|word| ![">", ">>", "|"].contains(word)),
                );
                assert!(
                    line.starts_with(path) && parsed.is_ok(),
                    "{line}: {parsed:?}"
                );
            }
        }
    }
}
