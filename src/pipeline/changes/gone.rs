//! What has gone from outside: a disk, a destination, commits of a database, or messages of the
//! stream. No setting is wrong, so the pipeline holds until somebody repairs it.

use std::path::Path;

use jetsink_base::mount::is_mount_point;
use jetsink_base::subject::without_partition;
use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_delivery::BoxFuture;
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo};
use jetsink_jetstream::preflight::refill_advice;
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_message::record::Record;
use jetsink_nats::{Connection, ConsumerSettings};
use jetsink_sinks_contract::DestinationKind;
use jetsink_sinks_kit::disk::is_unused;
use jetsink_stages::Gate;

use super::acceptance::Scope;
use super::harm::{Harm, HarmKind};
use super::review::Review;
use super::{Writer, mark};

/// Finds out whether a ledger lacks acknowledged messages. The daemon supplies it, since audits
/// belong to a higher layer.
pub type LedgerAudit = for<'a> fn(
    &'a Settings,
    &'a Connection,
    &'a StreamInfo,
    &'a ConsumerInfo,
) -> BoxFuture<'a, Option<Harm>>;

impl Review<'_> {
    /// What is gone of the destination. Each check needs what the one before it has found in place.
    pub(super) async fn lost_data(&mut self, audit: Option<LedgerAudit>) -> Option<Harm> {
        let recorded = self.recorded();
        if recorded.is_some_and(|recorded| !self.sees_destination_of(&recorded)) {
            return None;
        }
        if let Some(harm) = self.missing_disk() {
            return Some(harm);
        }
        if let Some(harm) = self.vanished_destination().await {
            return Some(harm);
        }
        let audit = audit.filter(|_| self.settings.sink_facts().has_ledger() && !self.is_new())?;
        self.destination().await.filter(|state| !state.is_missing)?;
        let (stream, durable) = self.stream.as_ref().zip(self.durable.as_ref())?;
        audit(self.settings, self.connection, stream, durable).await
    }

    pub(super) async fn hold_for(&mut self, writer: Writer) -> Option<Harm> {
        let stream = self.stream.as_ref();
        let can_load = stream.is_none_or(|stream| stream.config.keeps_what_is_settled());
        match writer {
            Writer::Repair => self.lost_data(None).await,
            Writer::Restore(audit) if !can_load => {
                let harm = self.lost_data(Some(audit)).await;
                harm.filter(|harm| harm.kind != HarmKind::DestinationGone)
            }
            Writer::Restore(audit) | Writer::Other(audit) => self.lost_data(Some(audit)).await,
        }
    }

    /// Files that are written below a mount point are hidden as soon as the disk is there.
    pub(super) fn missing_disk(&self) -> Option<Harm> {
        let recorded = self.recorded()?.target;
        let position = self.durable.as_ref()?.delivered.stream_seq;
        let mount = Path::new(recorded.mount.as_ref()?);
        let path = std::path::absolute(self.settings.sink_facts().kind.local_path()?).ok()?;
        // A link can lead there from a path that does not show the mount point.
        let is_below = path.starts_with(mount) || self.current.target.is_shared_with(&recorded);
        let is_gone =
            is_below && !is_mount_point(mount) && is_unused_path(&self.settings.sink_facts().kind);
        is_gone.then(|| Harm {
            kind: HarmKind::DiskMissing,
            scope: Scope::sequence(position),
            seen: format!(
                "nothing is mounted at {} any more, and {} has none of the stored messages",
                on_one_line(&mount.to_string_lossy()),
                path.display()
            ),
            remedy: "mount the disk".to_owned(),
        })
    }

    /// The harm, if the sink would begin its table, index or topic again.
    pub(super) async fn vanished_destination(&mut self) -> Option<Harm> {
        let durable = self
            .durable
            .as_ref()
            .filter(|durable| durable.has_settled())?;
        let position = durable.delivered.stream_seq;
        // Without a record, another program can have settled the messages of a foreign durable.
        let recorded = self.recorded().map(|recorded| recorded.target);
        let recorded =
            recorded.or_else(|| durable.config.is_of_pipeline().then(Default::default))?;
        let has_existed = self.settings.sink.abilities().notices_loss
            && self.current.target.continues(&recorded)
            && (recorded.has_published || !self.settings.sink_facts().has_lasting_effects);
        if !has_existed {
            return None;
        }
        let state = self.destination().await?;
        // Other tables of the setting `tables` are missing because they are new.
        let mut missing = state.missing_tables.iter();
        let lost_table = missing.find(|name| recorded.has_written_table(name));
        let is_gone = lost_table.is_some() || (state.is_missing && state.is_new());
        let sink = self.settings.sink_facts();
        let lost = match (lost_table, sink.ledger) {
            (Some(name), _) => format!("into table {name}"),
            (None, Some(name)) if state.missing_tables.is_empty() => format!("into ledger {name}"),
            (None, _) => sink.destination,
        };
        (is_gone && self.second_destination().await.is_none()).then(|| Harm {
            kind: HarmKind::DestinationGone,
            scope: Scope::sequence(position),
            seen: format!(
                "the pipeline has written {lost}, which is gone, and durable {} does not deliver those messages again",
                self.settings.consumer.durable
            ),
            remedy: format!(
                "bring the destination back, or {}",
                refill_advice(self.stream.as_ref())
            ),
        })
    }

    /// The hold of a durable that is, or has been, ahead of its stream.
    pub(super) async fn skipped_messages(&self) -> Option<Harm> {
        let position = self.position_ahead(None).await?;
        Some(durable_ahead(&self.settings.consumer, position))
    }

    /// The position at which the durable is, or has been, ahead of its stream. A stream that has grown
    /// since then has given the skipped sequences to new messages. `noticed`: by this process.
    pub(super) async fn position_ahead(&self, noticed: Option<u64>) -> Option<u64> {
        let (stream, durable) = self.stream.as_ref().zip(self.durable.as_ref())?;
        let position = durable.delivered.stream_seq;
        let known = [noticed, self.holder().and_then(mark::ahead_at)];
        if known.contains(&Some(position)) && !self.is_new() {
            return Some(position);
        }
        let behind = self.connection.stream_behind(durable, stream).await;
        behind.found().map(|_| position)
    }

    /// The message at which a gap of the rules has stopped the pipeline. Reading it, unlike pulling it,
    /// raises no delivery count. `noticed` is such a message that this process has seen.
    pub(super) async fn unprotected_message(
        &self,
        noticed: Option<Envelope>,
        gate: &Gate,
    ) -> Vec<Harm> {
        let durable = self.durable.as_ref();
        let has_pending = durable.is_some_and(|durable| durable.num_ack_pending > 0);
        if !has_pending || !self.gaps.can_stop_a_message(gate) {
            return Vec::new();
        }
        let message = match noticed {
            Some(message) => Some(message),
            None => self.first_unsettled_envelope().await,
        };
        message.map_or_else(Vec::new, |message| {
            let record = Record::new(message);
            self.gaps.of_message(&record, gate, || self.reach())
        })
    }

    async fn first_unsettled_envelope(&self) -> Option<Envelope> {
        let consumer = &self.settings.consumer;
        let mut message = self.first_unsettled_message().await?;
        message.subject = without_partition(message.subject, consumer.partition);
        let source = SourceNames::shared(&consumer.stream, &consumer.durable);
        Some(message.into_envelope(&source, 1))
    }
}

pub(super) fn durable_ahead(consumer: &ConsumerSettings, position: u64) -> Harm {
    let ConsumerSettings {
        stream, durable, ..
    } = consumer;
    Harm {
        kind: HarmKind::DurableAhead,
        scope: Scope::sequence(position),
        seen: format!(
            "stream {stream} has lost messages that durable {durable} had passed, so the server skips new \
             messages with sequences up to {position}"
        ),
        remedy: "create the durable again with a start time before the loss \
                 (docs/guides/troubleshooting.md#the-durable-is-ahead-of-its-stream)"
            .to_owned(),
    }
}

/// Whether nothing was ever written at the local path.
fn is_unused_path(destination: &DestinationKind) -> bool {
    match destination.directory() {
        Some(directory) => is_unused(directory),
        None => destination.local_path().is_some_and(|file| !file.exists()),
    }
}
