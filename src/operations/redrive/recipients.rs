//! Checks that the durable which rejected a message can receive the *copy* that a redrive
//! publishes. Otherwise deleting the dead letter would lose the message.

use std::collections::BTreeMap;
use std::time::Duration;

use jetsink_base::reason::ReasonCode;
use jetsink_dead_letter::Summary;
use jetsink_jetstream::api::ConsumerInfo;
use jetsink_jetstream::preflight::FetchResult;
use jetsink_nats::FactsReader;
use tokio::time::Instant;

use super::Safety;
use crate::dead_letters::session::DlqSession;

/// A durable is read again after this time, since an application can delete it during a redrive.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
const MAX_CACHED: usize = 4096;
pub(super) const PIPELINE_FILE: &str =
    "that pipeline's file (-c FILE), which jetsink init can write from the flags of run";

/// Why a durable would not receive a copy.
#[derive(Debug, thiserror::Error)]
pub(super) enum MissReason {
    #[error("does not exist")]
    Absent,
    #[error("has a filter that excludes the subject")]
    Filtered,
    #[error("was created after this redrive began")]
    TooNew,
    #[error("cannot be read ({0})")]
    Unseen(String),
}

/// A cache of the durables that the dead letters name.
#[derive(Debug)]
pub(super) struct Recipients {
    reader: FactsReader,
    /// Each response with its time, by stream and durable.
    cached: BTreeMap<(String, String), (Instant, FetchResult<ConsumerInfo>)>,
}

impl Recipients {
    pub(super) fn new(session: &DlqSession) -> Self {
        Self {
            reader: FactsReader::new(&session.connection, session.request_timeout),
            cached: BTreeMap::new(),
        }
    }

    /// The durable, if it delivers this subject.
    pub(super) async fn find(
        &mut self,
        stream: &str,
        durable: &str,
        subject: &str,
    ) -> Result<&ConsumerInfo, MissReason> {
        // Anybody who may publish a dead letter can make up a name, which goes into a subject.
        if durable.is_empty()
            || durable.contains(|sign: char| ".*>".contains(sign) || sign.is_whitespace())
        {
            return Err(MissReason::Absent);
        }
        let key = (stream.to_owned(), durable.to_owned());
        if self
            .cached
            .get(&key)
            .is_none_or(|(read_at, _)| read_at.elapsed() >= REFRESH_INTERVAL)
        {
            if self.cached.len() >= MAX_CACHED {
                self.cached.clear();
            }
            let response = self.read(stream, durable).await;
            self.cached.insert(key.clone(), (Instant::now(), response));
        }
        let info = match self.cached.get(&key).map(|(_, response)| response) {
            Some(FetchResult::Found(info)) => info,
            Some(FetchResult::Unseen(why)) => return Err(MissReason::Unseen(why.clone())),
            Some(FetchResult::Missing | FetchResult::NotAsked) | None => {
                return Err(MissReason::Absent);
            }
        };
        let in_partition = super::partition_of_durable(durable)
            .is_some_and(|partition| info.config.delivers(&format!("{partition}.{subject}")));
        if info.config.delivers(subject) || in_partition {
            Ok(info)
        } else {
            Err(MissReason::Filtered)
        }
    }

    /// Reads a durable directly, or else from the list of consumers. A NATS user may have the
    /// permission for only one of the two requests.
    async fn read(&self, stream: &str, durable: &str) -> FetchResult<ConsumerInfo> {
        let response = self.reader.consumer(stream, durable).await;
        if matches!(response, FetchResult::Unseen(_))
            && let FetchResult::Found(all) = self.reader.consumers(stream).await
        {
            let found = all.into_iter().find(|info| info.name == durable);
            return found.map_or(FetchResult::Missing, FetchResult::Found);
        }
        response
    }
}

/// Whether the letter comes from a *watcher*: a pipeline without a sink, which makes dead letters
/// for an application's durable. If the pipeline is not known, the letter's reason code decides.
pub(super) fn is_from_watcher(session: &DlqSession, letter: &Summary) -> bool {
    let reasons = [
        ReasonCode::DeliveriesExhausted,
        ReasonCode::TerminatedElsewhere,
    ];
    match session.pipelines.of_letter(letter) {
        Ok((_, pipeline)) => pipeline.settings().consumer.watches(),
        Err(_) => reasons
            .iter()
            .any(|reason| letter.reason.as_deref() == Some(reason.as_str())),
    }
}

/// When a redrive can write a letter into the sink of its pipeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DirectRedrive {
    BesideDaemon,
    AfterStop,
}

impl DirectRedrive {
    /// `None` without the pipeline's file, and for a watcher.
    pub(super) fn of(session: &DlqSession, letter: &Summary) -> Option<Self> {
        let (_, pipeline) = session.pipelines.of_letter(letter).ok()?;
        let settings = pipeline.settings();
        if settings.consumer.watches() {
            None
        } else if settings.redrives_through_pipeline() {
            Some(Self::BesideDaemon)
        } else {
            Some(Self::AfterStop)
        }
    }
}

/// Returns the advice to use `--through-pipeline`, or `None` for a watcher.
pub(super) fn direct_advice(session: &DlqSession, letter: &Summary) -> Option<String> {
    const DIRECT: &str = "--through-pipeline writes it only into the sink of its own pipeline";
    match DirectRedrive::of(session, letter) {
        Some(DirectRedrive::BesideDaemon) => Some(DIRECT.to_owned()),
        Some(DirectRedrive::AfterStop) => Some(format!("{DIRECT}; stop that pipeline first")),
        None if is_from_watcher(session, letter) => None,
        None => Some(format!("{DIRECT}, and needs {PIPELINE_FILE}")),
    }
}

/// Returns the advice for a letter that stays because its copy could replace a newer value
/// elsewhere.
pub(super) fn advice_against_copy(
    session: &DlqSession,
    letter: &Summary,
    safety: Safety,
) -> String {
    direct_advice(session, letter).unwrap_or_else(|| safety.override_advice().to_owned())
}
