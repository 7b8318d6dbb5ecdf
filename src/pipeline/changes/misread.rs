//! Refuses a line or a file that cannot mean what was typed, and tells how the corrected one keeps the
//! position. No entry accepts these harms. Does no I/O, apart from reading a URL from its secret.

use jetsink_base::derived_durable::position_advice;
use jetsink_base::text::on_one_line;
use jetsink_config::{ConsumerSetting, Settings};
use jetsink_sinks_contract::DestinationName;
use jetsink_sinks_contract::misreading::{Corrected, KeyValue, Misreading};
use jetsink_stages::watch::ReachableSubjects;

use super::acceptance::Scope;
use super::harm::{Harm, HarmKind, accepting};
use super::losses::compact;
use super::record::PipelineRecord;
use super::review::Review;

/// The harms for a caller that knows nothing of the durable. `reach` is `None` if it does not know
/// the stream either.
pub(super) fn harms(settings: &Settings, reach: Option<&ReachableSubjects>) -> Vec<Harm> {
    let mut harms = find(settings, reach);
    if let Some(last) = harms.last_mut().filter(|_| derives_durable(settings)) {
        let durable = &settings.consumer.durable;
        last.remedy.push_str(&position_advice(durable));
    }
    harms
}

impl Review<'_> {
    /// The last harm names the settings with which the corrected pipeline continues at the position.
    pub(super) fn misreadings(&self) -> Vec<Harm> {
        let reach = self.reach();
        let mut harms = find(self.settings, self.stream.as_ref().map(|_| &reach));
        if let Some(last) = harms.last_mut()
            && let Some(settings) = self.settings_that_keep_position()
        {
            let advice = format!(". To keep the position, add:\n  {settings}");
            last.remedy.push_str(&advice);
        }
        harms
    }

    fn settings_that_keep_position(&self) -> Option<String> {
        let (consumer, location) = (&self.settings.consumer, &self.settings.location);
        // A refused start creates the durable of an interest stream.
        let is_interest =
            (self.stream.as_ref()).is_some_and(|stream| stream.config.retention == "interest");
        let mut settings = Vec::new();
        if derives_durable(self.settings) && (self.durable.is_some() || is_interest) {
            settings.push(ConsumerSetting::Durable(consumer.durable.clone()));
        }
        let harms = self.harms_of_correction();
        if !harms.is_empty() {
            settings.push(accepting(&harms, &consumer.accept));
        }
        (!settings.is_empty()).then(|| location.advice(&settings))
    }

    /// What the review of the corrected pipeline will refuse.
    fn harms_of_correction(&self) -> Vec<Harm> {
        let settings = self.settings;
        // If the mistake is new, its correction can be the recorded pipeline.
        let has_mistake = |recorded: &PipelineRecord| {
            !recorded.target.has_other_address(&self.current.target)
                && recorded.sink_settings == self.current.sink_settings
        };
        if !self.recorded().as_ref().is_some_and(has_mistake) {
            return Vec::new();
        }
        let sink = settings.sink_facts();
        let harm_of = |misreading: Misreading| {
            let (kind, scope) = match misreading.corrects {
                Corrected::Address => (
                    HarmKind::DestinationChanged,
                    Scope::Place(sink.address.name.of_server()),
                ),
                Corrected::Program(name) => (
                    HarmKind::DestinationChanged,
                    Scope::Place(DestinationName::new(name, "")),
                ),
                Corrected::Setting(setting) => {
                    (HarmKind::SettingLost, Scope::name(compact(&setting)))
                }
            };
            Harm {
                kind,
                scope,
                seen: misreading.seen,
                remedy: misreading.remedy,
            }
        };
        sink.misreadings.into_iter().map(harm_of).collect()
    }
}

fn derives_durable(settings: &Settings) -> bool {
    let flags = settings.location.flags.as_deref();
    flags.is_some_and(|flags| flags.derives_durable)
}

fn find(settings: &Settings, reach: Option<&ReachableSubjects>) -> Vec<Harm> {
    let literal = settings.sink_facts().misreadings.into_iter();
    let literal = literal.map(|Misreading { seen, remedy, .. }| harm(seen, remedy));
    let values = settings.sink_facts().key_values;
    let masked = values
        .iter()
        .filter_map(|value| masked_key(value, settings, reach));
    let unescaped = unescaped_texts(settings);
    literal.chain(masked).chain(unescaped).collect()
}

fn unescaped_texts(settings: &Settings) -> impl Iterator<Item = Harm> {
    let sink = &settings.sink;
    settings.gate.transform.text_rules().filter_map(|rule| {
        let syntax = sink.chosen().syntax_of_text(rule.media_type.as_deref())?;
        Some(harm(
            format!(
                "transform.rules[{}].payload has placeholders and is sent as {syntax}, so a message's text could become syntax",
                rule.index
            ),
            format!("move the string to sink.{}.body, which escapes each value", sink.name()),
        ))
    })
}

fn masked_key(
    KeyValue { setting, path }: &KeyValue,
    settings: &Settings,
    reach: Option<&ReachableSubjects>,
) -> Option<Harm> {
    let subjects = reach.map_or_else(
        || crate::reach(settings, None, None).patterns(),
        ReachableSubjects::patterns,
    );
    let rules = settings.gate.transform.rules_masking(path, &subjects);
    // A rule of a shared file can be meant for another stream.
    let (index, _) = rules
        .into_iter()
        .find(|(_, own)| reach.is_some() || subjects.iter().any(|subject| own.covers(subject)))?;
    Some(harm(
        on_one_line(&format!(
            "{setting} reads {path}, which transform.rules[{index}] masks, so different values would become one key"
        )),
        "hide the value with hash and transform.hash_key_file instead, which keeps different values apart".to_owned(),
    ))
}

const fn harm(seen: String, remedy: String) -> Harm {
    Harm {
        kind: HarmKind::Misread,
        scope: Scope::Unacceptable,
        seen,
        remedy,
    }
}

#[cfg(feature = "_full-tests")]
#[cfg(test)]
mod tests;
