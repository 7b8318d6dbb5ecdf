//! The two steps of a redrive or discard: the preview finds the dead letters, and the run works on
//! exactly those.

use std::future::pending;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use jetsink_config::Partitioned;
use jetsink_operations::arguments::parse_publish_subject;
use jetsink_operations::dead_letters::cause::cause_of_error;
use jetsink_operations::dead_letters::durables::CountsByDurable;
use jetsink_operations::dead_letters::frequent::FrequentValues;
use jetsink_operations::dead_letters::letter::Letter;
use jetsink_operations::dead_letters::pipelines::{KnownPipeline, KnownPipelines};
use jetsink_operations::dead_letters::previewed::PreviewedLetters;
use jetsink_operations::dead_letters::reader::LetterReader;
use jetsink_operations::dead_letters::selection::ChosenLetters;
use jetsink_operations::dead_letters::session::DlqSession;
use jetsink_operations::dead_letters::{DlqError, discard};
use jetsink_operations::redrive::{
    self, DryRunCallback, Locking, PayloadEdit, Prediction, PublishOptions, RedriveRoute, Safety,
    SafetyCounts,
};

use super::backend::Backend;
use super::pages::text::{PreviewText, Row, long};
use super::params::{Filter, InputError, Params};

/// Dead letters of one job. It bounds the memory for their sequences.
pub(super) const MAX_LETTERS: u64 = 1_000_000;
/// Dead letters that a preview lists, and again of those that would stay.
const MAX_LISTED: usize = 10;
/// Memory for the distinct causes of a preview.
const CAUSES_BYTES: usize = 1 << 20;
const MAX_BECAUSE_BYTES: usize = 1000;
/// How long a redrive waits for the pipeline, if the operator asks for that.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(60);

/// What to do with the dead letters.
pub(super) enum Action {
    Redrive {
        route: RedriveRoute,
        rate: Option<u32>,
        edit: Option<PayloadEdit>,
    },
    Discard {
        because: String,
    },
}

/// The choice of the form between the routes of a redrive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RouteChoice {
    Publish,
    Pipeline,
}

impl RouteChoice {
    /// The route that `jetsink status` advises, if it does so for a pipeline in the scope and disturbs
    /// no other. A locked directory only keeps its own letters.
    pub(super) async fn recommended(
        backend: &Backend,
        pipelines: &KnownPipelines,
        scope: &Scope,
    ) -> Result<Self, DlqError> {
        let mut concerned = Vec::new();
        if scope.sequences.is_empty() || pipelines.all().len() < 2 {
            let (stream, durable) = (
                scope.filter.value("from-stream"),
                scope.filter.value("consumer"),
            );
            concerned.extend(pipelines.all().iter().filter(|pipeline| {
                let consumer = &pipeline.settings().consumer;
                (stream.is_empty() || consumer.stream == stream)
                    && (durable.is_empty() || consumer.has_durable(durable))
            }));
        } else {
            let mut session = backend.session(backend.recorder()).await?;
            let chosen =
                ChosenLetters::Previewed(Arc::new(PreviewedLetters::named(&scope.sequences)));
            let mut letters = LetterReader::chosen(&chosen, &mut session).await?;
            while let Some((letter, _)) = letters.next(&mut session).await? {
                concerned.extend(
                    pipelines
                        .of_letter(&letter.summary)
                        .map(|(_, pipeline)| pipeline),
                );
            }
        }
        let is_direct = |pipeline: &&KnownPipeline| {
            let settings = pipeline.settings();
            settings.redrives_through_pipeline()
                && settings
                    .partitioned
                    .as_ref()
                    .is_none_or(Partitioned::has_one_sink)
        };
        Ok(
            if concerned.iter().any(is_direct)
                && concerned
                    .iter()
                    .all(|pipeline| is_direct(pipeline) || pipeline.locks_directory())
            {
                Self::Pipeline
            } else {
                Self::Publish
            },
        )
    }
}

/// Which dead letters the operator has chosen.
pub(super) struct Scope {
    pub(super) filter: Filter,
    /// If there are any, the filter only leads back to the list.
    pub(super) sequences: Vec<u64>,
}

impl Scope {
    /// All dead letters of a filter are chosen only by `all`, and never by an empty selection.
    pub(super) fn of(params: &Params) -> Result<Self, InputError> {
        let sequences = params.numbers("letter")?;
        if sequences.is_empty() && params.get("all").is_none() {
            return Err(InputError::Other("no dead letter is selected"));
        }
        Ok(Self {
            filter: Filter::of(params),
            sequences,
        })
    }
}

/// A redrive or discard as the operator has asked for it.
pub(super) struct Work {
    pub(super) action: Action,
    pub(super) scope: Scope,
    /// The submitted form, which the operator can return to.
    pub(super) form: Params,
    chosen: ChosenLetters,
    limit: u64,
}

/// What a confirmation would do.
pub(super) struct Preview {
    pub(super) letters: PreviewedLetters,
    pub(super) durables: CountsByDurable,
    /// The oldest of the dead letters. For a redrive, with what the configuration would do.
    pub(super) listed: Vec<(Row, Option<PreviewText>)>,
    /// Chosen dead letters that a redrive cannot send.
    pub(super) kept: u64,
    /// The first of these, each with the reason.
    pub(super) kept_listed: Vec<(u64, String)>,
    /// Of a redrive: the messages that no known pipeline has checked.
    pub(super) unchecked: u64,
    /// Of a redrive: the messages of applications, which have no checks.
    pub(super) watched: u64,
    /// Of a redrive: the messages that their pipelines would reject again, and why.
    pub(super) rejected_again: u64,
    pub(super) causes: FrequentValues,
    /// Dead letters that have the same original as an earlier one.
    pub(super) shared_copies: u64,
    /// Of a redrive that can replace values: the letters by their class.
    pub(super) safety: Option<SafetyCounts>,
    /// The run uses the configuration of its preview.
    pub(super) pipelines: KnownPipelines,
}

impl Preview {
    fn new(pipelines: KnownPipelines) -> Self {
        Self {
            letters: PreviewedLetters::default(),
            durables: CountsByDurable::default(),
            listed: Vec::new(),
            kept: 0,
            kept_listed: Vec::new(),
            unchecked: 0,
            watched: 0,
            rejected_again: 0,
            causes: FrequentValues::within(CAUSES_BYTES),
            shared_copies: 0,
            safety: None,
            pipelines,
        }
    }

    fn add(&mut self, letter: &Letter, prediction: Option<&Prediction>) {
        self.letters.insert(letter);
        self.durables.add(&letter.summary);
        if self.listed.len() < MAX_LISTED {
            self.listed
                .push((Row::of(letter), prediction.map(PreviewText::predicted)));
        }
        match prediction {
            Some(Prediction::Unchecked) => self.unchecked += 1,
            Some(Prediction::Rejected(rejection)) => {
                self.rejected_again += 1;
                self.causes.add(&cause_of_error(&rejection.detail));
            }
            Some(Prediction::Watched) => self.watched += 1,
            Some(Prediction::Passes) | None => {}
        }
    }

    fn add_kept(&mut self, letter: &Letter, why: &str) {
        self.kept += 1;
        if self.kept_listed.len() < MAX_LISTED {
            self.kept_listed.push((letter.sequence, long(why)));
        }
    }
}

/// One count of a result.
pub(super) struct Figure {
    pub(super) label: &'static str,
    pub(super) count: u64,
    /// The operator should look into it.
    pub(super) is_problem: bool,
}

/// What a run has done.
#[derive(Default)]
pub(super) struct Figures(pub(super) Vec<Figure>);

impl Figures {
    fn done(&mut self, label: &'static str, count: u64) {
        self.0.push(Figure {
            label,
            count,
            is_problem: false,
        });
    }

    fn problem(&mut self, label: &'static str, count: u64) {
        if count > 0 {
            self.0.push(Figure {
                label,
                count,
                is_problem: true,
            });
        }
    }
}

impl Work {
    /// `default_route` applies to a redrive whose form does not choose one.
    pub(super) fn of(params: &Params, default_route: RouteChoice) -> Result<Self, InputError> {
        let action = match params.get("action") {
            Some("redrive") => Action::Redrive {
                route: route(params, default_route)?,
                rate: rate(params)?,
                // Browsers send each line break of a text area as CRLF.
                edit: params.verbatim("payload").map(|text| PayloadEdit {
                    payload: text.replace("\r\n", "\n").into(),
                    is_forced: false,
                }),
            },
            Some("discard") => {
                let because = params.get("because");
                let because = because.filter(|because| because.len() <= MAX_BECAUSE_BYTES);
                let because = because.ok_or(InputError::Other(
                    "a discard needs a reason of at most 1000 bytes",
                ))?;
                Action::Discard {
                    because: because.to_owned(),
                }
            }
            Some(_) | None => {
                return Err(InputError::Other("the action must be redrive or discard"));
            }
        };
        let scope = Scope::of(params)?;
        let chosen = if scope.sequences.is_empty() {
            ChosenLetters::Selected(Box::new(scope.filter.selection()?))
        } else {
            ChosenLetters::Previewed(Arc::new(PreviewedLetters::named(&scope.sequences)))
        };
        let limit = params.number("limit")?.unwrap_or(MAX_LETTERS);
        Ok(Self {
            action,
            scope,
            form: params.clone(),
            chosen,
            limit: limit.min(MAX_LETTERS),
        })
    }

    /// A discard works also while the configuration is invalid.
    pub(super) const fn needs_settings(&self) -> bool {
        matches!(self.action, Action::Redrive { .. })
    }

    /// Changes nothing. For a redrive, this is its dry run.
    pub(super) async fn preview(&self, mut session: DlqSession) -> Result<Preview, DlqError> {
        session.require_deletable()?;
        let mut preview = Preview::new(session.pipelines.clone());
        let chosen = self.chosen.clone();
        let tally = match &self.action {
            Action::Redrive { route, rate, edit } => {
                let request = redrive::RedriveRequest {
                    chosen,
                    limit: self.limit,
                    route: route.clone(),
                    accepted: Safety::Safe,
                    edit: edit.clone(),
                    rate: *rate,
                    locking: Locking::WaitForLock,
                    is_dry_run: true,
                };
                let planned: &mut DryRunCallback<'_> = &mut |letter, _, destination| {
                    match destination {
                        Ok(planned) => preview.add(letter, Some(&planned.prediction)),
                        Err(why) => preview.add_kept(letter, &why.0),
                    }
                    Ok(())
                };
                let plan = request.plan(&session).await?;
                let report = Box::pin(plan.run(&mut session, planned)).await?;
                report.ended?;
                preview.shared_copies = report.outcome.shared_copies;
                preview.safety = report.outcome.safety;
                report.tally
            }
            Action::Discard { because } => {
                let request = discard::DiscardRequest {
                    chosen,
                    limit: self.limit,
                    because: because.clone(),
                    audit_file: None,
                };
                let plan = request.plan(&session)?;
                plan.inspect(&mut session, |letter| preview.add(letter, None))
                    .await?
            }
        };
        session.say_all(&tally.remarks(session.pages.stream()));
        Ok(preview)
    }

    /// Works on the dead letters of the preview. The figures are also correct after an error.
    pub(super) async fn run(
        &self,
        preview: &Preview,
        mut session: DlqSession,
        audit_file: Option<&Path>,
        figures: &mut Figures,
    ) -> Result<(), DlqError> {
        session.pipelines = preview.pipelines.clone();
        let chosen = ChosenLetters::Previewed(Arc::new(preview.letters.clone()));
        let handled = match &self.action {
            Action::Redrive { route, rate, edit } => {
                let request = redrive::RedriveRequest {
                    chosen,
                    limit: u64::MAX,
                    route: route.clone(),
                    accepted: Safety::Safe,
                    edit: edit.clone(),
                    rate: *rate,
                    locking: Locking::WaitForLock,
                    is_dry_run: false,
                };
                Box::pin(run_redrive(request, &mut session, figures)).await?
            }
            Action::Discard { because } => {
                let request = discard::DiscardRequest {
                    chosen,
                    limit: u64::MAX,
                    because: because.clone(),
                    audit_file: audit_file.map(Path::to_owned),
                };
                let plan = request.plan(&session)?;
                let discard::DiscardReport { outcome, ended } =
                    plan.run(&mut session, pending::<()>()).await;
                figures.done("discarded", outcome.discarded.letters());
                figures.problem("kept", outcome.kept);
                ended?;
                outcome.discarded.letters() + outcome.kept
            }
        };
        let rest = preview.letters.len().saturating_sub(handled);
        if session.stop.is_cancelled() {
            figures.problem("left after the stop", rest);
        } else {
            figures.problem("gone since the preview", rest);
        }
        Ok(())
    }
}

fn route(params: &Params, default_route: RouteChoice) -> Result<RedriveRoute, InputError> {
    let chosen = match params.get("way") {
        Some("pipeline") => RouteChoice::Pipeline,
        Some("publish") => RouteChoice::Publish,
        Some(_) => return Err(InputError::Other("the way must be publish or pipeline")),
        None => default_route,
    };
    Ok(match chosen {
        RouteChoice::Pipeline => RedriveRoute::ThroughPipeline,
        RouteChoice::Publish => RedriveRoute::Publish {
            options: PublishOptions {
                to: params
                    .get("to")
                    .map(parse_publish_subject)
                    .transpose()
                    .map_err(|cause| InputError::Filter {
                        label: "Another subject",
                        cause,
                    })?,
                keep_message_id: params.get("keep-message-id").is_some(),
                allow_repeats: params.get("allow-repeats").is_some(),
                ..PublishOptions::default()
            },
            wait: params.get("wait").map(|_| VERDICT_TIMEOUT),
        },
    })
}

fn rate(params: &Params) -> Result<Option<u32>, InputError> {
    match params.number("rate")? {
        Some(0) => Err(InputError::Other("the rate must be at least 1")),
        rate => Ok(rate.map(|rate| u32::try_from(rate).unwrap_or(u32::MAX))),
    }
}

/// Returns how many dead letters it has handled.
async fn run_redrive(
    request: redrive::RedriveRequest,
    session: &mut DlqSession,
    figures: &mut Figures,
) -> Result<u64, DlqError> {
    let plan = request.plan(session).await?;
    let report = Box::pin(plan.run(session, &mut |_, _, _| Ok(()))).await?;
    let outcome = report.outcome;
    figures.done("redriven", outcome.redriven);
    if outcome.already_there > 0 {
        figures.done("were there already", outcome.already_there);
    }
    if outcome.shared_copies > 0 {
        figures.done("shared a copy", outcome.shared_copies);
    }
    if outcome.replaced > 0 {
        figures.done("others replaced", outcome.replaced);
    }
    if let Some(verdicts) = outcome.verdicts {
        figures.done("accepted", verdicts.accepted);
        figures.problem("rejected again", verdicts.rejected_again);
        figures.problem("undecided", verdicts.undecided);
    }
    figures.problem("kept", outcome.kept);
    figures.problem("may have replaced a newer value", outcome.raced);
    figures.problem("sent and not deleted", outcome.not_deleted);
    session.say_all(&report.failures.remarks());
    report.ended?;
    Ok(outcome.redriven + outcome.kept + outcome.not_deleted)
}
