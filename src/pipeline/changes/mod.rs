//! Stops a set-up before it loses, repeats or exposes data (docs/guides/changes.md).
//!
//! A durable's metadata has a *record* of the pipeline that last stored a message through it. Every
//! command that writes compares its settings with that record. Each *harm* that it finds is refused,
//! unless an *entry* of `consumer.accept` names it.
//!
//! | file | what it does |
//! |---|---|
//! | `mod.rs` | the reviews of the commands |
//! | `harm`, `acceptance` | harms and the refusal; the entries that accept them |
//! | `record`, `destination`, `mark` | what the server remembers of a pipeline |
//! | `losses`, `gaps` | what settings would lose of a record, and which subjects their rules leave out |
//! | `moved` | when a durable would go on at another destination |
//! | `letters` | what dead letters would show or lose |
//! | `wrong_rows` | the filters that would leave wrong rows in a sink with a key |
//! | `misread` | the settings that cannot mean what was typed |
//! | `lost_deletes` | what would leave a bucket's deleted keys in its mirror |
//! | `review` | reads the state of server and destination |
//! | `new_durable`, `stored_again`, `restored`, `continuation` | what a new durable would repeat, and how to avoid that |
//! | `hazards` | what the destination's triggers, time zone, columns or storage would spoil |
//! | `gone` | what has gone from outside, and makes a pipeline hold |
//! | `load_again/` | moves a durable back, unless that would skip or repeat messages |
//! | `start`, `keeper`, `update` | decide on a pipeline's start and reloads, and keep its record |

mod acceptance;
#[cfg(test)]
mod address_tests;
mod continuation;
mod destination;
mod gaps;
mod gone;
mod harm;
mod hazards;
mod keeper;
mod letters;
mod load_again;
mod losses;
mod lost_deletes;
mod mark;
mod misread;
mod moved;
mod new_durable;
mod record;
mod restored;
mod review;
mod start;
mod stored_again;
#[cfg(test)]
mod tests;
mod update;
mod wrong_rows;

use jetsink_base::subject::SubjectPattern;
use jetsink_config::Settings;
use jetsink_diagnostics::Finding;
use jetsink_jetstream::api::{StreamConfig, StreamInfo};
use jetsink_nats::{BindMode, Connection, ConsumerSettings, MetadataError};
use jetsink_stages::watch::ReachableSubjects;

pub use self::acceptance::Scope;
use self::gaps::Gaps;
pub use self::gone::LedgerAudit;
pub use self::harm::{Harm, HarmKind, Refusal};
pub(super) use self::keeper::RecordKeeper;
pub use self::load_again::{LoadError, LoadPlan};
pub use self::losses::{
    describe_hidden, describe_subjects, hidden_scope, lost_protection, unapplied_protection,
};
use self::record::Departure;
pub use self::record::PipelineRecord;
pub use self::review::DestinationState;
use self::review::Review;
pub(super) use self::start::Verdict;

/// What would refuse or hold a start of this one pipeline, now or at some message. `destination` is
/// `None` if it is down.
pub async fn findings(
    connection: &Connection,
    settings: &Settings,
    destination: Option<DestinationState>,
    audit: LedgerAudit,
) -> Vec<Finding> {
    let Some(mut review) = look(connection, settings, PipelineRecord::of).await else {
        return Vec::new();
    };
    review.destination = Some(destination);
    let mut harms = Box::pin(review.changes()).await;
    if !review.is_new() {
        harms.extend(review.open_gaps());
    }
    harms.extend(review.skipped_messages().await);
    harms.extend(Box::pin(review.lost_data(Some(audit))).await);
    let refusal = Refusal::unless_accepted(harms, settings).err();
    refusal.map_or_else(Vec::new, |refusal| refusal.findings())
}

/// Reviews settings that are about to be applied to their durables, or saved for them.
///
/// # Errors
/// A start with these settings would be refused.
pub async fn check_settings(connection: &Connection, settings: &Settings) -> Result<(), Refusal> {
    for mut pipeline in settings.pipelines() {
        // The command can create a durable that the daemon may only bind.
        pipeline.consumer.mode = BindMode::CreateIfMissing;
        if let Some(mut review) = look(connection, &pipeline, PipelineRecord::of).await {
            let mut harms = Box::pin(review.changes()).await;
            // A proposal has yet to add the columns, and with them the zone and the handling of deletes.
            harms.retain(|harm| {
                !matches!(
                    harm.kind,
                    HarmKind::ZoneUndecided | HarmKind::DeletesUnmarked
                )
            });
            Refusal::unless_accepted(harms, &pipeline)?;
        }
    }
    Ok(())
}

/// A command that writes to the destination itself. It obeys each hold that does not name it as the repair.
#[derive(Clone, Copy, Debug)]
pub enum Writer {
    /// `audit --repair`, which mends a ledger that is behind.
    Repair,
    /// `restore --through-pipeline`, which fills a lost destination if the stream cannot.
    Restore(LedgerAudit),
    Other(LedgerAudit),
}

/// # Errors
/// The command would lose something of a record, leave a subject unprotected, meet a hazard of the
/// destination, or write during a hold.
pub async fn check_writer(
    connection: &Connection,
    settings: &Settings,
    writer: Writer,
) -> Result<(), Refusal> {
    for pipeline in settings.pipelines() {
        if let Some(mut review) = look(connection, &pipeline, PipelineRecord::of_writer).await {
            let mut harms = Box::pin(review.losses()).await;
            harms.extend(Box::pin(review.exposure_of_writer()).await);
            harms.extend(review.open_gaps());
            harms.extend(review.misreadings());
            harms.extend(Box::pin(review.unapplied_deletes()).await);
            harms.extend(Box::pin(review.hazards()).await);
            harms.extend(review.skipped_messages().await);
            harms.extend(Box::pin(review.hold_for(writer)).await);
            Refusal::unless_accepted(harms, &pipeline)
                .map_err(|refusal| refusal.with_notes(["Nothing was written.".to_owned()]))?;
        }
    }
    Ok(())
}

/// The harms of a start that need no server.
///
/// # Errors
/// As [`check_rules`] and [`check_letters`], or a sink with a key would get wrong rows.
pub fn check_file(settings: &Settings) -> Result<(), Refusal> {
    let mut harms = losses::of_rules(settings);
    harms.extend(letters::harms(settings));
    harms.extend(wrong_rows::harms(settings));
    harms.extend(lost_deletes::of_file(settings));
    Refusal::unless_accepted(harms, settings)
}

/// With a server, [`findings`] says more.
///
/// # Errors
/// The settings cannot mean what was typed.
pub fn check_meaning(settings: &Settings) -> Result<(), Refusal> {
    Refusal::unless_accepted(misread::harms(settings, None), settings)
}

/// # Errors
/// A rule skips the masks of a later one, or a section replaces masks or encryption of a shared file.
pub fn check_rules(settings: &Settings) -> Result<(), Refusal> {
    Refusal::unless_accepted(losses::of_rules(settings), settings)
}

/// # Errors
/// The flag `--set` drops protection of the `written` file from the `subjects` of an export.
pub fn check_overrides(
    written: &Settings,
    actual: &Settings,
    subjects: &[SubjectPattern],
) -> Result<(), Refusal> {
    let harms = losses::of_overrides(written, actual, &export_reach(actual, None, subjects));
    Refusal::unless_accepted(harms, actual).map_err(|refusal| refusal.for_one_command(actual))
}

/// # Errors
/// The rules protect only some of the `subjects` of an export.
pub fn check_export(
    settings: &Settings,
    stream: &StreamInfo,
    subjects: &[SubjectPattern],
) -> Result<(), Refusal> {
    let harms = Gaps::of(settings).within(&export_reach(settings, Some(stream), subjects));
    Refusal::unless_accepted(harms, settings).map_err(|refusal| refusal.for_one_command(settings))
}

/// The subjects that an export names, or else those of its pipeline.
fn export_reach(
    settings: &Settings,
    stream: Option<&StreamInfo>,
    subjects: &[SubjectPattern],
) -> ReachableSubjects {
    if subjects.is_empty() {
        return super::reach(settings, stream, None);
    }
    let filters = Vec::from_iter(subjects.iter().map(ToString::to_string));
    let is_partitioned = settings.consumer.partitions.count.is_some();
    ReachableSubjects::new(
        stream.map(|stream| &stream.config),
        &filters,
        is_partitioned,
    )
}

/// # Errors
/// Dead letters would show what the configuration hides.
pub fn check_letters(settings: &Settings) -> Result<(), Refusal> {
    Refusal::unless_accepted(letters::harms(settings), settings)
}

/// Reviews a pipeline whose dead-letter stream is in memory.
///
/// # Errors
/// Its `source` stream is on disk.
pub fn check_letters_in_memory(settings: &Settings, source: &StreamConfig) -> Result<(), Refusal> {
    Refusal::unless_accepted(
        Vec::from_iter(letters::in_memory(settings, source)),
        settings,
    )
}

/// `None` for a watcher, and if the server does not tell.
async fn look<'a>(
    connection: &'a Connection,
    settings: &'a Settings,
    record_of: fn(&Settings) -> PipelineRecord,
) -> Option<Review<'a>> {
    if settings.consumer.watches() {
        return None;
    }
    let review = Review::read(
        connection,
        settings,
        record_of(settings),
        Gaps::of(settings),
    );
    Box::pin(review).await.ok()
}

/// Records these settings for their existing durable at once.
pub async fn record(connection: &Connection, settings: &Settings) -> Result<(), MetadataError> {
    let Some(mut review) = look(connection, settings, PipelineRecord::of).await else {
        return Ok(());
    };
    let moved = Box::pin(review.second_destination()).await;
    review.current.departure = moved.map(|_| Departure::Accepted);
    match &review.durable {
        Some(durable) => update::store_record(connection, settings, &review.current, durable).await,
        None => Ok(()),
    }
}

/// The settings of the durable, with the record that it gets if it is created.
pub fn with_record(settings: &Settings) -> ConsumerSettings {
    ConsumerSettings {
        record: Some(PipelineRecord::of(settings).encode()),
        ..settings.consumer.clone()
    }
}
