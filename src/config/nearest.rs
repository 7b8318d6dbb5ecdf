//! The remedy for an unknown key: the existing key with the most similar name.

use jetsink_sinks::SinkTable;

use super::keys::{self, Table};

/// The stem of each secret setting (before `_file`, `_env` or `_credential`), with the unknown keys
/// under which people write the secret itself.
const SECRETS: [(&str, &[&str]); 5] = [
    ("password", &["password", "pass", "passwd"]),
    ("token", &["token", "auth_token"]),
    ("nkey_seed", &["nkey", "nkey_seed", "seed"]),
    ("credentials", &["credentials", "creds", "jwt"]),
    (
        "key",
        &[
            "key",
            "secret",
            "secret_key",
            "shared_key",
            "hmac_key",
            "public_key",
            "private_key",
        ],
    ),
];

/// What other programs call a key or a choice, and what jetsink calls it. A pair counts where the second name is a candidate.
const SYNONYMS: [(&[&str], &str); 17] = [
    (&["url", "urls", "server", "host", "address"], "servers"),
    (&["level", "log_level"], "filter"),
    (&["address", "addr", "bind", "port"], "listen"),
    (&["name", "durable_name", "consumer"], "durable"),
    (&["subject", "subjects", "filter"], "filter_subjects"),
    (&["username"], "user"),
    (&["path", "dir", "folder"], "directory"),
    (&["dsn", "uri", "bucket"], "url"),
    (&["dlq", "dead_letters"], "dead_letter"),
    (&["validate", "validation"], "pre_sink_policy"),
    (&["log", "logs"], "logging"),
    (&["s3", "gcs", "azure", "minio"], "object_store"),
    (&["webhook", "https"], "http"),
    (&["gz"], "gzip"),
    (&["zstandard"], "zstd"),
    (&["true", "yes", "on", "array", "json"], "json_array"),
    (&["false", "no", "off"], "none"),
];

/// The remedy for an unknown key at `path`. `sink` is the chosen sink.
pub(super) fn remedy(path: &str, root: &Table, sink: &str) -> String {
    let (parent, name) = split(path);
    if name == "<<" {
        return "jetsink does not read merge keys of YAML: write the keys out".into();
    }
    if let Some(remedy) = super::extends::remedy_for(parent, name) {
        return remedy.into();
    }
    let table = sink_of(path).or_else(|| path.strip_prefix("sink."));
    if let Some(remedy) = table.and_then(SinkTable::remedy_if_left_out) {
        return remedy;
    }
    if let Some(remedy) = SinkTable::remedy_if_unsupported(path) {
        return remedy.into();
    }
    let mut paths = known_paths(root);
    // A key of a sink that is not in use would be a false lead.
    let in_use = sink_of(path).unwrap_or(sink);
    paths.retain(|known| sink_of(known).is_none_or(|other| other == in_use));
    let parent_pattern = without_indices(parent);
    if parent_pattern == "transform.rules[]" && name == "filter" {
        return format!("did you mean {parent}.keep?");
    }
    // The key exists, but a command or a file of this kind does not take it.
    paths.retain(|known| known != path);
    let takes_secret =
        |table: &str, secret: &str| paths.contains(&format!("{table}.{secret}_credential"));
    let written = name.to_lowercase();
    for (secret, _) in SECRETS
        .iter()
        .filter(|(_, names)| names.contains(&written.as_str()))
    {
        let beside = takes_secret(&parent_pattern, secret).then_some(parent);
        if let Some(table) = beside.or_else(|| takes_secret("nats", secret).then_some("nats")) {
            return format!(
                "do not write secrets into the configuration: use {table}.{secret}_file, {table}.{secret}_env or \
                 {table}.{secret}_credential"
            );
        }
    }
    nearest_path(&keys::join(&parent_pattern, name), &paths).map_or_else(
        || "remove it; jetsink settings lists every key".into(),
        |known| match split(known) {
            (beside, known) if beside == parent_pattern => {
                format!("did you mean {}?", keys::join(parent, known))
            }
            (_, _) => format!("did you mean {known}?"),
        },
    )
}

/// The sink in whose table a key is.
fn sink_of(path: &str) -> Option<&str> {
    Some(path.strip_prefix("sink.")?.split_once('.')?.0)
}

/// Turns `rules[3].keys[1]` into `rules[].keys[]`, as the list of known keys has it.
fn without_indices(path: &str) -> String {
    let mut text = String::with_capacity(path.len());
    let mut is_in_brackets = false;
    for sign in path.chars() {
        is_in_brackets &= sign != ']';
        if !is_in_brackets {
            text.push(sign);
        }
        is_in_brackets |= sign == '[';
    }
    text
}

/// jetsink's words for a word of other programs.
pub fn synonyms_of(word: &str) -> impl Iterator<Item = &'static str> {
    let pairs = SYNONYMS
        .iter()
        .filter(move |(others, _)| others.contains(&word));
    pairs.map(|(_, meant)| *meant)
}

/// The candidate that `text` is a synonym of; else the most similar one, if it is similar enough to be a typing error.
#[must_use]
pub fn choice<'text>(text: &str, candidates: &'text [String]) -> Option<&'text str> {
    let text = text.to_lowercase();
    let mut meant = synonyms_of(&text);
    if let Some(found) =
        meant.find_map(|meant| candidates.iter().find(|candidate| *candidate == meant))
    {
        return Some(found);
    }
    let max_typos = (text.chars().count() / 3).clamp(1, 4);
    jetsink_base::text::nearest(&text, candidates, max_typos).map(String::as_str)
}

/// The key with a similar name in the same table; else the same name in another table; else a similar path.
fn nearest_path<'text>(path: &str, known: &'text [String]) -> Option<&'text str> {
    let (parent, name) = split(path);
    let beside: Vec<String> = known
        .iter()
        .filter(|other| split(other).0 == parent)
        .map(|other| split(other).1.to_owned())
        .collect();
    let sibling = choice(name, &beside);
    if let Some(found) = sibling {
        return known
            .iter()
            .find(|other| split(other) == (parent, found))
            .map(String::as_str);
    }
    known
        .iter()
        .find(|other| split(other).1 == name)
        .map(String::as_str)
        .or_else(|| choice(path, known))
}

fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('.').unwrap_or(("", path))
}

/// The paths of all tables and keys.
fn known_paths(root: &Table) -> Vec<String> {
    let mut paths: Vec<String> = root.keys().cloned().collect();
    for (leaf, _) in keys::all(root) {
        // A list of tables is a key itself, so the path ending in `]` is not needed.
        if let Some((table, _)) = leaf
            .rsplit_once('.')
            .filter(|(table, _)| !table.ends_with(']'))
        {
            paths.push(table.to_owned());
        }
        paths.push(leaf);
    }
    paths.sort();
    paths.dedup();
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(feature = "_full-tests")]
    fn a_key_that_only_databases_have_gets_its_own_remedy() {
        let remedy = remedy("sink.iceberg.key", keys::table(), "iceberg");
        assert!(remedy.contains("one row for each message"), "{remedy}");
    }

    #[test]
    fn the_nearest_key_is_named() {
        let root = keys::table();
        for (path, expected) in [
            ("delivery.batch_sise", "did you mean delivery.batch_size?"),
            ("Delivery", "did you mean delivery?"),
            ("consumer.batch_size", "did you mean delivery.batch_size?"),
            ("deadletter", "did you mean dead_letter?"),
            ("sink.directory", "did you mean sink.file.directory?"),
            (
                "delivery.retry.inital",
                "did you mean delivery.retry.initial?",
            ),
            (
                "message_authenticity.rules[1].algoritm",
                "did you mean message_authenticity.rules[1].algorithm?",
            ),
            (
                "message_authenticity.rules[0].keys[2].not_befor",
                "did you mean message_authenticity.rules[0].keys[2].not_before?",
            ),
            (
                "message_authenticity.rules[0].not_after",
                "did you mean message_authenticity.rules[].keys[].not_after?",
            ),
            (
                "pre_sink_policy.rulez",
                "did you mean pre_sink_policy.rules?",
            ),
            ("nats.url", "did you mean nats.servers?"),
            ("logging.level", "did you mean logging.filter?"),
            ("consumer.subject", "did you mean consumer.filter_subjects?"),
            ("sink.s3", "did you mean sink.object_store?"),
            (
                "delivery.table",
                "remove it; jetsink settings lists every key",
            ),
            ("zzzzzzzz", "remove it; jetsink settings lists every key"),
        ] {
            assert_eq!(remedy(path, root, "file"), expected, "{path}");
        }
        assert_eq!(
            remedy("sink.url", root, "http"),
            "did you mean sink.http.url?"
        );
        assert!(remedy("nats.password", root, "file").contains("nats.password_file"));
        let key = remedy("message_authenticity.rules[0].keys[1].secret", root, "file");
        assert!(
            key.contains("message_authenticity.rules[0].keys[1].key_file"),
            "{key}"
        );
    }
}
