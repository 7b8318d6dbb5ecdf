//! Keeps a durable that has settled a message from going on at another destination, which would divide
//! its messages between the two.

use std::path::Path;

use jetsink_base::text::{on_one_line, short_digest};
use jetsink_config::{self as config, ConsumerSetting, Environment, Settings};
use jetsink_sinks_contract::UnrecognizedContents;

use super::acceptance::Scope;
use super::destination::agree;
use super::harm::{DESTINATION_ROTATES, Harm, HarmKind};
use super::new_durable::without_partition_number;
use super::record::PipelineRecord;
use super::review::Review;

const SUFFIX_BYTES: usize = 2;

impl Review<'_> {
    pub(super) async fn second_destination(&mut self) -> Option<Harm> {
        let recorded = PipelineRecord::read(self.holder()?)?;
        let seen = describe_move(&recorded, &self.current, self.settings)?;
        let former = recorded.former.as_deref();
        let former = former.filter(|former| !self.current.target.has_left(&former.target));
        let is_revert = former.is_some_and(|former| agree(&former.file, &self.current.file));
        if is_revert || !self.sees_destination_of(&recorded) {
            return None;
        }
        let durable = self.durable.as_ref()?;
        // A mistyped destination, which has taken no message, may be corrected.
        let is_copy = self.current.is_beside_file_of(&recorded);
        let is_divided = if is_copy {
            durable.has_settled() || durable.num_waiting > 0
        } else {
            durable.has_settled() && (former.is_some() || self.lacks_data(&recorded).await)
        };
        let mut harm = is_divided.then(|| harm(&seen, self.settings))?;
        if is_copy && is_accepted_only_by_copied_entry(&harm, &recorded, self.settings) {
            harm.scope = Scope::Unacceptable;
            harm.remedy = format!(
                "an entry that both files have does not count, so remove the other file if this one replaces it, or {}",
                harm.remedy
            );
        }
        Some(harm)
    }

    /// A check can run on another machine than the daemon, or in another directory. So it judges a local
    /// path only where that leads to the `recorded` place.
    pub(super) fn sees_destination_of(&self, recorded: &PipelineRecord) -> bool {
        let kind = self.settings.sink_facts().kind;
        let Some(path) = kind.local_path().filter(|_| !self.current.is_of_writer) else {
            return true;
        };
        let mount = recorded.target.mount.as_deref().map(Path::new);
        let directory = mount.or_else(|| path.parent());
        !self.current.target.leads_elsewhere_than(&recorded.target)
            && directory.is_none_or(|directory| directory.join(".").is_dir())
    }

    /// Whether the destination lacks what the `recorded` pipeline has written, or cannot show it.
    pub(super) async fn lacks_data(&mut self, recorded: &PipelineRecord) -> bool {
        let sink = self.settings.sink_facts();
        // Anybody can have published to another topic, but the same topic can have a new address.
        let can_show = if sink.has_lasting_effects {
            self.settings.sink.abilities().notices_loss
                && !self.current.target.has_other_name(&recorded.target)
        } else {
            !sink.writes_to_stdout() && !recorded.target.is_other_format_of(&sink)
        };
        if !can_show {
            return true;
        }
        // A directory also looks new if its segments were moved without the hidden index.
        self.destination().await.is_some_and(|state| state.is_new())
            && !matches!(
                self.unrecognized_contents().await,
                Some(UnrecognizedContents::Segments { .. })
            )
    }
}

pub(super) fn harm(seen: &str, settings: &Settings) -> Harm {
    let durable = &settings.consumer.durable;
    let own = without_partition_number(durable, &settings.consumer);
    // Each destination gets another name, so that the advice names no durable of a third pipeline.
    let address = settings.sink_facts().address;
    let suffix = short_digest(&address.whole().unwrap_or_default(), SUFFIX_BYTES);
    let own = ConsumerSetting::Durable(format!("{own}-{suffix}"));
    Harm {
        kind: HarmKind::DestinationChanged,
        scope: Scope::Place(address.name),
        seen: format!(
            "{seen}, so each of two destinations would get only some messages of durable {durable}"
        ),
        remedy: format!(
            "correct the destination, or accept {DESTINATION_ROTATES} if each run has its own. A second pipeline needs \
             another durable, such as:\n  {}",
            settings.location.advice(&[own])
        ),
    }
}

/// `None` if the `current` pipeline has the `recorded` destination.
pub(super) fn describe_move(
    recorded: &PipelineRecord,
    current: &PipelineRecord,
    settings: &Settings,
) -> Option<String> {
    // Whoever may change the durable can write its record.
    let origin = recorded.file.as_deref().map(on_one_line);
    let origin = origin.unwrap_or_else(|| "the last run".to_owned());
    let is_copy = current.is_beside_file_of(recorded);
    if is_copy && has_other_unknown_sink(recorded, settings) {
        return Some(format!(
            "this file has other settings in sink.{} than {origin}, which has the same durable and still exists",
            settings.sink.name()
        ));
    }
    // A copy with another secret is no rotation.
    let has_moved = current.target.has_left(&recorded.target)
        || (is_copy && current.target.has_other_route(&recorded.target));
    let earlier = on_one_line(recorded.target.destination.as_deref().unwrap_or_default());
    let present = current.target.destination.as_deref().unwrap_or_default();
    has_moved.then(|| match current.target.leads_elsewhere_than(&recorded.target) {
        _ if earlier != present => format!("the pipeline writes {present}, but {origin} wrote {earlier}"),
        true => format!("the pipeline writes {present}, which leads to another place than it did for {origin}"),
        false => format!(
            "the pipeline writes {present}, but with another server, path, query, topic, format, argument or \
             variable than {origin}"
        ),
    })
}

/// An entry covers each path of its host, so one that came with a copied file would admit a second webhook.
fn is_accepted_only_by_copied_entry(
    harm: &Harm,
    recorded: &PipelineRecord,
    settings: &Settings,
) -> bool {
    let accepts = |entries: &[String]| harm.missing_entries(entries).is_empty();
    let mut own = settings.consumer.accept.clone();
    if !accepts(&own) {
        return false;
    }
    let original = load_original(recorded);
    own.retain(|entry| {
        original
            .as_ref()
            .is_some_and(|original| !original.consumer.accept.contains(entry))
    });
    !accepts(&own)
}

/// For a sink whose address is unknown: whether the recorded file has other settings of the sink.
fn has_other_unknown_sink(recorded: &PipelineRecord, settings: &Settings) -> bool {
    let has_same_sink = |original: Settings| {
        let pipelines = original.pipelines();
        pipelines
            .iter()
            .any(|pipeline| pipeline.sink == settings.sink)
    };
    settings.sink_facts().address.is_unknown && !load_original(recorded).is_some_and(has_same_sink)
}

/// The present settings of the recorded file.
fn load_original(recorded: &PipelineRecord) -> Option<Settings> {
    // Whoever may change the durable can write its record, and so could name a device or a pipe.
    let file = Path::new(recorded.file.as_ref()?);
    let loaded = file
        .is_file()
        .then(|| config::load(file, &Environment::of_process()));
    Some(loaded?.ok()?.settings)
}
