//! Plans the streams of `jetsink dlq init` from its flags and the configuration, without I/O.
//!
//! A pipeline needs a stream for its dead letters, and one for *advisories*: the server's notices
//! about messages that it no longer delivers. The pipelines of a directory can share both. A
//! *watcher* is a pipeline without a sink, which only turns advisories into dead letters.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jetsink_base::subject::SubjectPattern;
use jetsink_config::Settings;
use jetsink_nats::{PublisherSettings, advisory_durable_configuration, advisory_subjects};

use super::creation::MIN_DEFAULT_BYTES;
use super::streams::{
    DEAD_LETTERS_NEED, SHARED_BY_PIPELINES, SHARED_BY_WATCHERS, StreamPlan, command,
};
use crate::dead_letters::DlqError;
use crate::dead_letters::pipelines::KnownPipeline;

/// How long a restart of the daemon may take.
const RESTART_TIME: Duration = Duration::from_secs(60);
/// The server's default ack wait.
const DEFAULT_ACK_WAIT: Duration = Duration::from_secs(30);
const MIN_DUPLICATE_WINDOW: Duration = Duration::from_secs(300);

/// The options of `jetsink dlq init`. An option that is not set comes from the configuration or has
/// a default.
#[derive(Clone, Debug, Default)]
pub struct ProvisionRequest {
    pub stream: Option<String>,
    pub subjects: Vec<SubjectPattern>,
    pub replicas: Option<u32>,
    pub max_age: Option<Duration>,
    pub max_bytes: Option<u64>,
    pub duplicate_window: Option<Duration>,
    pub without_advisories: bool,
    /// Whether any stream that captures the dead letters will do, because a daemon checks it next.
    pub accepts_existing: bool,
    /// Whether pipelines share one advisory stream, as the watchers of a directory always do.
    pub share_advisories: bool,
    /// Set by [`Self::for_each`] for a pipeline of a directory.
    pub sharing: Option<SharedStreams>,
}

/// The needs of the other pipelines of a directory, which share streams with this pipeline.
#[derive(Clone, Debug)]
pub struct SharedStreams {
    /// The source streams whose dead letters go to the same stream.
    pub(super) sources: BTreeSet<String>,
    /// The subjects of each shared advisory stream, by its name. Only printed commands need them:
    /// when jetsink creates the streams, each pipeline adds its own subjects.
    advisory_subjects: BTreeMap<String, Vec<String>>,
    /// Whether every file that reads this pipeline's stream is a watcher on the shared advisory
    /// stream.
    has_only_watchers: bool,
}

/// The stream for the advisories of one pipeline.
pub(super) struct AdvisoryPlan<'a> {
    /// The stream that the pipeline reads.
    pub(super) source: &'a str,
    /// The durable of the pipeline, or of each of its partitions.
    pub(super) durables: Vec<String>,
    pub(super) plan: StreamPlan,
    /// The configuration names the stream.
    pub(super) is_named: bool,
    /// Whether the pipeline is a watcher.
    pub(super) watches: bool,
    /// Whether other pipelines use the same stream.
    is_shared: bool,
    /// Whether the stream may capture the advisories of all consumers of the source.
    pub(super) may_use_wildcard: bool,
}

impl ProvisionRequest {
    /// One request for each pipeline. Pipelines whose dead-letter streams would have the same name
    /// get one stream for all their subjects, since a stream is never changed once it exists.
    pub fn for_each<'a>(
        &self,
        pipelines: impl Iterator<Item = &'a KnownPipeline>,
    ) -> Result<Vec<(&'a KnownPipeline, Self)>, DlqError> {
        let mut planned: Vec<(&KnownPipeline, StreamPlan)> = Vec::new();
        for pipeline in pipelines {
            let mut earlier = planned.iter().map(|(_, plan)| plan);
            let mut plan = self.dead_letters(Some(pipeline.settings()), None, 1)?;
            if self.name(Some(pipeline.settings())).is_none()
                && let Some(shared) = earlier.find(|earlier| earlier.subjects == plan.subjects)
            {
                plan.name.clone_from(&shared.name);
            }
            planned.push((pipeline, plan));
        }
        // Builds a pipeline's request, with the subjects of all pipelines that use the stream
        // `name`.
        let request_for = |pipeline: &KnownPipeline, name: &str| {
            let sharing = planned.iter().filter(|(_, plan)| plan.name == name);
            let sources = sharing
                .clone()
                .map(|(other, _)| other.settings().consumer.stream.clone());
            let subjects: BTreeSet<_> = sharing.flat_map(|(_, plan)| &plan.subjects).collect();
            let subjects = subjects
                .into_iter()
                .filter_map(|subject| SubjectPattern::parse(subject).ok());
            let source = &pipeline.settings().consumer.stream;
            let has_only_watchers = planned
                .iter()
                .map(|(other, _)| other.settings())
                .filter(|other| other.consumer.stream == *source)
                .all(|other| other.consumer.watches() && advisory_stream_name(other).is_none());
            Self {
                subjects: subjects.collect(),
                sharing: pipeline.name.as_ref().map(|_| SharedStreams {
                    sources: sources.collect(),
                    advisory_subjects: BTreeMap::new(),
                    has_only_watchers,
                }),
                ..self.clone()
            }
        };
        let requests = planned
            .iter()
            .map(|(pipeline, plan)| (*pipeline, request_for(pipeline, &plan.name)));
        Ok(requests.collect())
    }

    /// Returns the [`commands`](Self::commands) of all pipelines, with a shared stream only once.
    pub fn commands_for_all<'a>(
        &self,
        pipelines: impl Iterator<Item = &'a KnownPipeline>,
    ) -> Result<String, DlqError> {
        let mut commands = Vec::new();
        let mut captured = BTreeSet::new();
        let requests = self.for_each(pipelines)?;
        let advisories = requests
            .iter()
            .filter_map(|(pipeline, request)| request.advisories(Some(pipeline.settings()), 1));
        let mut shared = BTreeMap::<_, Vec<_>>::new();
        for AdvisoryPlan { plan, .. } in advisories.filter(|advisories| advisories.is_shared) {
            shared.entry(plan.name).or_default().extend(plan.subjects);
        }
        for (pipeline, mut request) in requests {
            if let Some(sharing) = &mut request.sharing {
                sharing.advisory_subjects.clone_from(&shared);
            }
            let subjects: Vec<_> = request.subjects.iter().map(ToString::to_string).collect();
            let settings = Some(pipeline.settings());
            let of_letters = request.dead_letter_command(settings)?;
            commands.extend(captured.insert(subjects).then_some(of_letters));
            commands.extend(request.advisory_commands(settings));
        }
        let mut printed = BTreeSet::new();
        commands.retain(|command| printed.insert(command.clone()));
        Ok(commands.concat())
    }

    /// The `nats` commands that create the same streams, one on each line.
    pub fn commands(&self, settings: Option<&Settings>) -> Result<String, DlqError> {
        Ok(self.dead_letter_command(settings)? + &self.advisory_commands(settings).concat())
    }

    fn dead_letter_command(&self, settings: Option<&Settings>) -> Result<String, DlqError> {
        let plan = self.dead_letters(settings, None, self.replicas.unwrap_or(1))?;
        Ok(command("stream", &plan.name, &plan.config()))
    }

    /// The commands for the advisory stream and its durables.
    fn advisory_commands(&self, settings: Option<&Settings>) -> Vec<String> {
        let Some(advisories) = self.advisories(settings, self.replicas.unwrap_or(1)) else {
            return Vec::new();
        };
        let plan = &advisories.plan;
        let mut commands = vec![command("stream", &plan.name, &plan.config())];
        for durable in &advisories.durables {
            let durable =
                advisory_durable_configuration(advisories.source, durable, advisories.watches);
            commands.push(command("consumer", &plan.name, &durable));
        }
        commands
    }

    /// Plans the advisory stream. Returns `None` with `--without-advisories`, or without a
    /// `[dead_letter]` section.
    pub(super) fn advisories<'a>(
        &self,
        settings: Option<&'a Settings>,
        replicas: u32,
    ) -> Option<AdvisoryPlan<'a>> {
        if self.without_advisories {
            return None;
        }
        let settings = settings?;
        let name = settings.dead_letter.as_ref()?.advisories.stream.clone();
        let source = settings.consumer.stream.as_str();
        let partitions = settings.pipelines().into_iter();
        let durables: Vec<_> = partitions
            .map(|partition| partition.consumer.durable)
            .collect();
        let subjects = durables
            .iter()
            .flat_map(|durable| advisory_subjects(source, durable));
        let is_named = name.is_some();
        let watches = settings.consumer.watches();
        let mut plan = StreamPlan {
            subjects: subjects.collect(),
            ..StreamPlan::advisories(name, source, &settings.consumer.durable, replicas)
        };
        let is_shared = !is_named && (self.share_advisories || (watches && self.sharing.is_some()));
        let sharing = self.sharing.as_ref();
        if is_shared {
            let (name, description) = if watches {
                SHARED_BY_WATCHERS
            } else {
                SHARED_BY_PIPELINES
            };
            plan.name = name.into();
            plan.description = description;
            if let Some(subjects) = sharing.and_then(|sharing| sharing.advisory_subjects.get(name))
            {
                plan.subjects.clone_from(subjects);
            }
        }
        Some(AdvisoryPlan {
            source,
            durables,
            plan,
            is_named,
            watches,
            is_shared,
            may_use_wildcard: is_shared && sharing.is_some_and(|sharing| sharing.has_only_watchers),
        })
    }

    /// The name of the dead-letter stream in the request or in the configuration.
    pub(super) fn name(&self, settings: Option<&Settings>) -> Option<String> {
        let configured = || settings?.dead_letter.as_ref()?.stream.clone();
        self.stream.clone().or_else(configured)
    }

    /// Plans the dead-letter stream. `existing` names a stream that already captures its subjects.
    ///
    /// A full stream refuses new dead letters rather than removing old letters. The rejected
    /// messages then wait in the source stream.
    pub(super) fn dead_letters(
        &self,
        settings: Option<&Settings>,
        existing: Option<String>,
        replicas: u32,
    ) -> Result<StreamPlan, DlqError> {
        let usual = || settings.map(usual_stream_name);
        let name = self
            .name(settings)
            .or(existing)
            .or_else(usual)
            .ok_or_else(|| {
                DlqError::refused(
                    "which stream? Name it with --stream, or pass the configuration with -c",
                )
            })?;
        let mut subjects: Vec<_> = self.subjects.iter().map(ToString::to_string).collect();
        if subjects.is_empty() {
            subjects.extend(
                settings
                    .and_then(|settings| settings.dead_letter.as_ref())
                    .map(PublisherSettings::captured_subjects),
            );
        }
        if subjects.is_empty() {
            return Err(DlqError::refused(
                "which subject? Name it with --subject, or pass the configuration with -c",
            ));
        }
        let ack_wait = settings
            .and_then(|settings| settings.consumer.ack_wait)
            .unwrap_or(DEFAULT_ACK_WAIT);
        let max_age = self.max_age.unwrap_or_default();
        let max_window = if max_age.is_zero() {
            Duration::MAX
        } else {
            max_age
        };
        // A message that is redelivered after a crash makes the same dead letter again. The
        // duplicate window must last until then.
        let default_window = (2 * ack_wait + RESTART_TIME)
            .max(MIN_DUPLICATE_WINDOW)
            .min(max_window);
        let window = self.duplicate_window.unwrap_or(default_window);
        if window > max_window {
            return Err(DlqError::refused(
                "--duplicate-window must not be longer than --max-age",
            ));
        }
        Ok(StreamPlan {
            name,
            description: "Dead letters of jetsink",
            subjects,
            replicas,
            discard: "new",
            max_age,
            max_bytes: self.max_bytes,
            has_chosen_size: self.max_bytes.is_some(),
            min_default_bytes: MIN_DEFAULT_BYTES,
            duplicate_window: window,
            has_chosen_window: self.duplicate_window.is_some(),
            allow_direct: true,
            needed: &DEAD_LETTERS_NEED,
            no_room_advice: "make room for it, or name an existing stream with --stream",
        })
    }
}

/// The name of a pipeline's new dead-letter stream, unless the user chooses one.
pub fn usual_stream_name(settings: &Settings) -> String {
    format!("{}_DLQ", settings.consumer.stream)
}

fn advisory_stream_name(settings: &Settings) -> Option<&String> {
    settings.dead_letter.as_ref()?.advisories.stream.as_ref()
}
