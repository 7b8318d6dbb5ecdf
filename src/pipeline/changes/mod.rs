//! Stops a set-up before it loses, repeats or exposes data (docs/guides/changes.md).
//!
//! A durable's metadata has a *record* of the pipeline that last stored a message through it. Every
//! command that writes compares its settings with that record. Each *harm* that it finds has a token,
//! and is refused unless `consumer.accept` lists that token.
//!
//! | file | what it does |
//! |---|---|
//! | `mod.rs` | the reviews of the commands |
//! | `harm` | harms, their tokens, and the refusal |
//! | `record`, `destination`, `mark` | what the server remembers of a pipeline |
//! | `losses`, `gaps` | what settings would lose of a record, and which subjects their rules leave out |
//! | `letters` | what dead letters would show of the hidden values |
//! | `wrong_rows` | the filters that would leave wrong rows in a sink with a key |
//! | `misread` | the settings that cannot mean what was typed |
//! | `lost_deletes` | what would leave a bucket's deleted keys in its mirror |
//! | `review` | reads the state of server and destination |
//! | `new_durable`, `stored_again`, `restored` | what a new durable would repeat |
//! | `hazards` | what the destination's triggers, time zone or stored types would spoil |
//! | `gone` | what has gone from outside, and makes a pipeline hold |
//! | `load_again/` | moves a durable back, unless that would skip or repeat messages |
//! | `start`, `keeper`, `update` | decide on a pipeline's start and reloads, and keep its record |

#[cfg(test)]
mod address_tests;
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

use std::path::Path;

use jetsink_base::subject::SubjectPattern;
use jetsink_config::Settings;
use jetsink_diagnostics::Finding;
use jetsink_jetstream::api::StreamInfo;
use jetsink_nats::{BindMode, Connection, ConsumerSettings, MetadataError};
use jetsink_stages::watch::ReachableSubjects;

use self::gaps::Gaps;
pub use self::gone::LedgerAudit;
pub use self::harm::{Harm, HarmKind, Refusal};
pub(super) use self::keeper::RecordKeeper;
pub use self::load_again::{LoadError, LoadPlan};
pub use self::losses::{describe_hidden, describe_subjects, lost_protection};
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
    let ahead = review.position_ahead(None).await;
    harms.extend(ahead.map(|position| gone::durable_ahead(&settings.consumer, position)));
    // A check on another machine than the daemon's has none of its directories.
    let mount = review.recorded().and_then(|recorded| recorded.target.mount);
    let kind = settings.sink_facts().kind;
    let parent = kind.local_path().and_then(Path::parent);
    let directory = mount.as_deref().map(Path::new).or(parent);
    if directory.is_none_or(|directory| directory.join(".").is_dir()) {
        harms.extend(Box::pin(review.lost_data(Some(audit))).await);
    }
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
            // A proposal has yet to add the columns, and with them the zone.
            harms.retain(|harm| harm.kind != HarmKind::ZoneUndecided);
            Refusal::unless_accepted(harms, &pipeline)?;
        }
    }
    Ok(())
}

/// Reviews a command that writes to the destination itself, as a repair does.
///
/// # Errors
/// The command would lose something of a record, leave a subject unprotected, write below the
/// mount point of a missing disk, or meet a hazard of the destination.
pub async fn check_writer(connection: &Connection, settings: &Settings) -> Result<(), Refusal> {
    for pipeline in settings.pipelines() {
        if let Some(mut review) = look(connection, &pipeline, PipelineRecord::of_writer).await {
            let mut harms = Box::pin(review.losses()).await;
            harms.extend(review.open_gaps());
            harms.extend(review.misreadings());
            harms.extend(review.missing_disk());
            harms.extend(Box::pin(review.unapplied_deletes()).await);
            harms.extend(Box::pin(review.hazards()).await);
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

/// Records these settings for their existing durable at once, and spends the token of a move.
pub async fn record(connection: &Connection, settings: &Settings) -> Result<(), MetadataError> {
    let Some(mut review) = look(connection, settings, PipelineRecord::of).await else {
        return Ok(());
    };
    let harms = Box::pin(review.losses()).await;
    let has_moved = harms
        .iter()
        .any(|harm| harm.kind == HarmKind::DestinationChanged);
    if let Some(recorded) = review.recorded().filter(|_| has_moved) {
        review.current.target.moves = recorded.target.moves.saturating_add(1);
    }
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
