//! Rules from the recipes of the transform guide, combined at random around a marked secret. Either the
//! pipeline stops, or the secret is nowhere.

use std::fs;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::backoff::Rng;
use jetsink_config::{self as config, Environment};
use jetsink_delivery::{Effect, Gate as _, Verdict};
use jetsink_harness::ServerKind;
use jetsink_harness::shell::Shell;
use jetsink_message::envelope::builder::envelope;
use jetsink_pipeline::changes::check_file;
use jetsink_stages::Gate;
use serde_json::json;

use crate::commands::run::changes::support::concurrently;

const SEED: u64 = 0x6d61_736b;
const SECRET: &str = "canary4111111111111111";
const PATH: &str = "payload.customer.email";

/// Each `payload`, and the path of the secret after it.
const RESHAPINGS: [(&str, &str); 7] = [
    ("", PATH),
    ("", PATH),
    (
        r#"payload = '{"event": json.decode(payload), "version": 2}'"#,
        "payload.event.customer.email",
    ),
    (
        r#"payload = 'json.flatten(json.decode(payload), "_")'"#,
        "payload.customer_email",
    ),
    ("payload = 'payload.customer'", "payload.email"),
    (
        r#"payload = '{"id": payload.id, "contact": payload.customer.email}'"#,
        "payload.contact",
    ),
    (
        r#"payload = '{"text": "Mail from {payload.customer.email}"}'"#,
        "payload.text",
    ),
];

/// `@` stands for a path.
const HIDINGS: [&str; 8] = [
    "mask = ['@']",
    "hash = ['@']",
    "remove = ['@']",
    "only = ['payload.id']",
    r#"set."@?" = 'sha256(@)'"#,
    r#"set."@?" = 'regex.replace(@, r"\d", "*")'"#,
    r#"set."@?" = '@.substring(0, 2)'"#,
    r#"set."@?" = '"[removed]"'"#,
];

/// These would move the value out of what `remove` or `only` drops, which a user means to do.
const COPIES: [&str; 5] = [
    "set.copy = '@'",
    "set_headers.X-Customer = '@'",
    "set.copy = 'base64.encode(bytes(@))'",
    r#"set.copy = '@.replace("-", "_").lowerAscii()'"#,
    r#"set.copy = '{"to": [coalesce(@, "")]}'"#,
];
const PARENT_COPIES: [&str; 2] = ["set.backup = 'json.decode(payload)'", "set.raw = 'payload'"];
const OTHER_STEPS: [&str; 3] = ["", "set.length = 'size(@)'", "set.region = 'tokens[1]'"];
const SCOPES: [&str; 5] = [
    "",
    "",
    "",
    "subject = 'orders.web'",
    "when = 'subject == \"orders.web\"'",
];

struct Case {
    file: String,
    shows_letters: bool,
}

fn pick<T: Copy>(random: &mut Rng, choices: &[T]) -> T {
    choices[usize::try_from(random.below(choices.len() as u64)).unwrap()]
}

impl Case {
    fn new(random: &mut Rng, scopes: &[&str], key: &Path) -> Self {
        let (reshaping, new_path) = pick(random, &RESHAPINGS);
        let path = pick(random, &[PATH, new_path, new_path]);
        let hiding = pick(random, &HIDINGS);
        let mut steps = [OTHER_STEPS, OTHER_STEPS].concat();
        if !hiding.starts_with("only") {
            steps.extend(PARENT_COPIES);
            steps.extend(COPIES.into_iter().filter(|_| !hiding.starts_with("remove")));
        }
        let step = pick(random, &steps).replace('@', new_path);
        let letters = pick(
            random,
            &[
                "",
                "include_payload = true",
                "include_payload = false",
                "include_payload = false",
            ],
        );
        let file = format!(
            "nats.name = 'test'\nconsumer = {{ stream = 'ORDERS', durable = 'd', mode = 'create_if_missing' }}\n\
             sink = {{ type = 'file', file.directory = 'archive' }}\nlogging.filter = 'info,jetsink=debug'\n\
             [dead_letter]\nsubject = 'dlq.orders'\n{letters}\n\
             [transform]\nhash_key_file = {key:?}\n\
             [[transform.rules]]\n{}\nkeep = 'payload.id > 0'\n{reshaping}\n{step}\n{}\n",
            pick(random, scopes),
            hiding.replace('@', path),
        );
        let shows_letters = letters.ends_with("true");
        Self {
            file,
            shows_letters,
        }
    }
}

fn order(id: Option<u8>) -> String {
    json!({ "id": id, "customer": { "name": "Ann", "email": SECRET } }).to_string()
}

fn shows_secret(text: &str) -> bool {
    text.contains(SECRET) || text.contains(STANDARD.encode(SECRET).trim_end_matches('='))
}

fn key_file() -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "k".repeat(32)).unwrap();
    file
}

#[test]
fn no_rule_that_is_not_refused_lets_the_secret_pass() {
    let (mut random, key) = (Rng::seeded(SEED), key_file());
    let environment = Environment::with([("NATS_URL", "nats://127.0.0.1:1")]);
    let (mut refused, mut held, mut stored) = (0, 0, 0);
    for _ in 0..600 {
        let Case { file, .. } = Case::new(&mut random, &[""], key.path());
        let settings = config::parse(&file, Path::new("t.toml"), &environment)
            .expect(&file)
            .settings;
        if check_file(&settings).is_err() {
            refused += 1;
            continue;
        }
        let message = envelope(1)
            .subject("orders.web")
            .payload(order(Some(1)))
            .build();
        let judgement = Gate::open(settings.gate).unwrap().judge(&message);
        if let Verdict::Rejected(rejection) = judgement.verdict {
            assert!(!shows_secret(&rejection.detail), "{file}");
            held += 1;
            continue;
        }
        let Effect::Changed(content) = judgement.effect else {
            panic!("the message is unchanged: {file}");
        };
        let headers = content.headers.iter().flat_map(|headers| headers.iter());
        let parts = headers
            .map(|(_, value)| value)
            .chain(content.payload.as_ref().or(Some(&message.payload)));
        for part in parts {
            assert!(!shows_secret(&String::from_utf8_lossy(part)), "{file}");
        }
        stored += 1;
    }
    assert!(
        refused > 100 && held > 20 && stored > 100,
        "{refused} {held} {stored}"
    );
}

#[tokio::test]
async fn the_secret_reaches_no_sink_export_preview_log_or_dead_letter() {
    let (mut random, key) = (Rng::seeded(SEED), key_file());
    let cases = Vec::from_iter((0..24).map(|_| Case::new(&mut random, &SCOPES, key.path())));
    let stored = std::cell::Cell::new(0);
    concurrently(cases.iter().map(async |case| {
        let shell = Shell::new(ServerKind::New).await;
        fs::write(shell.path("jetsink.toml"), &case.file).unwrap();
        // The first order gets a dead letter.
        for (subject, id) in [
            ("orders.web", None),
            ("orders.phone", Some(1)),
            ("orders.web", Some(2)),
        ] {
            shell.client.publish(subject, order(id)).await;
        }
        let mut lines = vec![
            "jetsink run --until-end --dlq-init",
            "jetsink run --dry-run",
            "jetsink export -c jetsink.toml",
            "cat archive/*.ndjson",
        ];
        lines.extend((!case.shows_letters).then_some("jetsink dlq show 1"));
        for line in lines {
            let ran = shell.run(line).await;
            assert!(
                !shows_secret(&ran.combined()),
                "{line}: {}\n{}",
                ran.combined(),
                case.file
            );
            let has_stored = line.starts_with("cat") && ran.text().lines().count() == 2;
            stored.set(stored.get() + u32::from(has_stored));
        }
    }))
    .await;
    assert!(stored.get() >= 3, "{}", stored.get());
}
