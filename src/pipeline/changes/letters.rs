//! What dead letters would show, although the configuration hides it, and how they would be lost.
//! Does no I/O.
//!
//! A letter with the payload shows what the transform hides, and one without it can lose the only
//! copy of a message. So neither is a default.

use jetsink_config::Settings;
use jetsink_jetstream::api::StreamConfig;
use jetsink_stages::protection::Protection;

use super::acceptance::Scope;
use super::gaps::Gaps;
use super::harm::{Harm, HarmKind};
use super::losses::{clause, describe_hidden, of_dropped_rules};

/// These harms concern only a command that publishes dead letters.
pub(super) fn harms(settings: &Settings) -> Vec<Harm> {
    if settings.dead_letter.is_none() && settings.awaited_dead_letter.is_none() {
        return Vec::new();
    }
    let dropped = settings.dropped_rules.iter();
    let dropped = dropped.filter(|dropped| dropped.section == "dead_letter");
    let harms = dropped.map(of_dropped_rules);
    harms.chain(undecided_payload(settings)).collect()
}

/// The harm of a dead-letter stream in memory. A watcher settles nothing for its letters.
pub(super) fn in_memory(settings: &Settings, source: &StreamConfig) -> Option<Harm> {
    (!source.is_in_memory() && !settings.consumer.watches()).then(|| Harm {
        kind: HarmKind::LettersInMemory,
        scope: Scope::Lasting,
        seen: format!(
            "the dead-letter stream is in memory, so a restart of its servers would lose the letters of messages that \
             are settled in stream {}, which is on disk",
            source.name
        ),
        remedy: "use a dead-letter stream with file storage".to_owned(),
    })
}

fn undecided_payload(settings: &Settings) -> Option<Harm> {
    if settings.has_payload_choice || settings.consumer.watches() {
        return None;
    }
    // The stream's subjects do not count, so that a check without a server agrees with the start.
    let reach = crate::reach(settings, None, None);
    let needs_encryption_rule = Gaps::of(settings).needs_encryption_rule(&reach);
    let shown =
        Protection::of(&settings.gate).hidden_in_plain_payloads(&reach, needs_encryption_rule);
    if shown.hidden.is_empty() {
        return None;
    }
    let setting = match settings.location.flags {
        Some(_) => "add --set dead_letter.include_payload=false",
        None => "set dead_letter.include_payload = false",
    };
    Some(Harm {
        kind: HarmKind::PayloadUndecided,
        scope: Scope::Unacceptable,
        seen: clause(
            "dead letters would show what the transform hides",
            describe_hidden(&shown),
        ),
        remedy: format!(
            "{setting} to leave their payload out, or set it to true if only the right people can read their stream"
        ),
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use jetsink_config::{self as config, Environment};

    use super::super::check_letters;

    const MASK: &str = "transform.rules = [{ mask = ['payload.email'] }]";
    const MASK_EU: &str = "transform.rules = [{ subject = 'a.eu', mask = ['payload.email'] }, {}]";
    const KEY: &str = "recipients = [{ key_id = 'k', public_key_file = 'k.pub' }]";

    fn refusal(lines: &str) -> Option<String> {
        let text = format!(
            "nats.servers = ['nats://127.0.0.1:1']
             consumer.stream = 'S'
             consumer.durable = 'd'
             sink.type = 'stdout'
             dead_letter.subject = 'dlq'
             {lines}"
        );
        let loaded = config::parse(&text, Path::new("t.toml"), &Environment::with([])).unwrap();
        let refusal = check_letters(&loaded.settings).err();
        refusal.as_ref().map(ToString::to_string)
    }

    #[test]
    fn a_pipeline_that_hides_values_must_choose_and_cannot_accept() {
        for lines in [
            MASK.to_owned(),
            "transform.rules = [{ only = ['payload.id'] }]".to_owned(),
            "transform.rules = [{ set.'payload.email?' = '\"none\"' }]".to_owned(),
            format!(
                "{MASK_EU}\nencryption.rules = [{{ subject = 'a.eu', enabled = false }}, {{ {KEY} }}]"
            ),
        ] {
            let text = refusal(&lines).expect(&lines);
            assert!(
                text.contains("dead_letter.include_payload = false"),
                "{text}"
            );
            assert!(!text.contains("accept"), "{text}");
        }
    }

    #[test]
    fn a_choice_encryption_and_rules_that_hide_no_payload_pass() {
        for lines in [
            format!("{MASK}\ndead_letter.include_payload = true"),
            format!("{MASK}\ndead_letter.include_payload = false"),
            format!("{MASK}\nencryption.rules = [{{ subject = 'a.>', {KEY} }}]"),
            format!(
                "{MASK_EU}\nencryption.rules = [{{ subject = 'a.eu', {KEY} }}, {{ enabled = false }}]"
            ),
            format!("{MASK_EU}\nconsumer.filter_subjects = ['a.us']"),
            "transform.rules = [{ remove = ['headers.User'] }]".to_owned(),
            "transform.rules = [{ set.b = 'payload.a', remove = ['payload.a'] }]".to_owned(),
            "transform.rules = [{ payload = 'payload.order' }]".to_owned(),
        ] {
            assert_eq!(refusal(&lines), None, "{lines}");
        }
    }
}
