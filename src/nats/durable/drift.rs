//! Compares an existing durable with the configuration.

use jetsink_jetstream::api::ConsumerConfig;

use crate::durable::fields::{Field, PINNED_CLIENT, compare};
use crate::settings::{ConsumerSettings, HeadersOnly};

/// All differences between the durable and the file, as `field: the server has …, the configuration says …`.
pub(crate) fn differences(settings: &ConsumerSettings, config: &ConsumerConfig) -> Vec<String> {
    if settings.watches() {
        return Vec::new();
    }
    let unusable = unusable(settings, config).into_iter();
    let mut problems: Vec<_> = unusable
        .map(|(field, why)| format!("{field}: {why}"))
        .collect();
    for compared in compare(settings, config) {
        // The durable has as many replicas as its stream, and that number is not known here.
        let is_unknown = compared.field == Field::Replicas && config.num_replicas == 0;
        // The file has no key for an inactive threshold. The preflight warns about it.
        if let Some(file) = compared.file.filter(|file| *file != compared.server)
            && !is_unknown
            && compared.field != Field::InactiveThreshold
        {
            problems.push(format!(
                "{}: the server has {}, the configuration says {file}",
                compared.name, compared.server
            ));
        }
    }
    problems
}

/// The fields because of which no configuration can use this durable, each with the reason.
pub(super) fn unusable(
    settings: &ConsumerSettings,
    config: &ConsumerConfig,
) -> Vec<(&'static str, String)> {
    let mut problems = Vec::new();
    if config
        .deliver_subject
        .as_deref()
        .is_some_and(|subject| !subject.is_empty())
    {
        let why = "the durable is a push consumer, and jetsink needs a pull consumer";
        problems.push(("deliver_subject", why.into()));
    }
    if config.ack_policy != settings.ack_policy.as_str() {
        let (server, file) = (&config.ack_policy, settings.ack_policy.as_str());
        let why = format!(
            "the server has {server}, the configuration says {file}, and it cannot be changed: create another durable"
        );
        problems.push(("ack_policy", why));
    }
    match (
        config.headers_only,
        settings.headers_only == HeadersOnly::Expected,
    ) {
        (true, false) => {
            let why = "the server delivers no payloads; set consumer.headers_only = \"expected\" to \
                       store records without payloads";
            problems.push(("headers_only", why.into()));
        }
        (false, true) => {
            let why = "the server delivers payloads, the configuration expects none";
            problems.push(("headers_only", why.into()));
        }
        (true, true) | (false, false) => {}
    }
    match (config.priority_groups.first(), &settings.priority_group) {
        (Some(_), _) if config.priority_policy != PINNED_CLIENT => {
            let policy = &config.priority_policy;
            let why = format!("the server has {policy}, only {PINNED_CLIENT} is supported");
            problems.push(("priority_policy", why));
        }
        (Some(group), None) => {
            let why = format!("pulls must name a group; set consumer.priority_group = {group:?}");
            problems.push(("priority_groups", why));
        }
        (None, Some(_)) => {
            let why = "the durable has none, and a group cannot be added later: create another durable \
                       with consumer.priority_group (nats-server 2.11 or later), or remove the key";
            problems.push(("priority_groups", why.into()));
        }
        (Some(_), Some(_)) | (None, None) => {}
    }
    problems
}
