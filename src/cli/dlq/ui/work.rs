//! The two steps of a redrive or discard: the preview finds the dead letters, and the run works on
//! exactly those.

use std::future::pending;
use std::path::Path;

use super::pages::text::{Outlook, Row, long};
use super::params::{Filter, Params, parse_flags};
use crate::cli::dlq::Failure;
use crate::cli::dlq::discard::{self, Discard};
use crate::cli::dlq::durables::Durables;
use crate::cli::dlq::letters::{Letter, Letters, at};
use crate::cli::dlq::original::Originals;
use crate::cli::dlq::previewed::Previewed;
use crate::cli::dlq::redrive::{Forecast, Options, Planned};
use crate::cli::dlq::selection::Selection;
use crate::cli::dlq::session::Session;
use crate::config::Settings;

/// Dead letters of one job. It bounds the memory for their sequences.
pub(super) const MAX_LETTERS: u64 = 1_000_000;
/// Dead letters that a preview lists, and again of those that would stay.
const LISTED: usize = 10;
const MAX_BECAUSE_BYTES: usize = 1000;

/// What to do with the dead letters.
pub(super) enum Action {
    Redrive(Box<Options>),
    Discard { because: String },
}

/// Which dead letters the operator has chosen.
pub(super) struct Scope {
    pub(super) filter: Filter,
    /// If there are any, the filter does not apply.
    pub(super) sequences: Vec<u64>,
}

impl Scope {
    pub(super) fn of(params: &Params) -> Result<Self, String> {
        Ok(Self {
            filter: Filter::of(params),
            sequences: params.numbers("letter")?,
        })
    }
}

/// A redrive or discard as the operator has asked for it.
pub(super) struct Work {
    pub(super) action: Action,
    pub(super) scope: Scope,
    selection: Selection,
    limit: u64,
}

/// What a confirmation would do.
#[derive(Default)]
pub(super) struct Preview {
    pub(super) letters: Previewed,
    pub(super) durables: Durables,
    /// The oldest of the dead letters. For a redrive, with what the configuration would do.
    pub(super) listed: Vec<(Row, Option<Outlook>)>,
    /// Chosen dead letters that a redrive cannot send.
    pub(super) kept: u64,
    /// The first of these, each with the reason.
    pub(super) kept_listed: Vec<(u64, String)>,
    /// The run uses the configuration of its preview.
    settings: Option<Settings>,
}

impl Preview {
    fn add(&mut self, letter: &Letter) {
        self.letters.insert(letter);
        self.durables.add(&letter.summary);
        if self.listed.len() < LISTED {
            self.listed.push((Row::of(letter), None));
        }
    }

    fn add_kept(&mut self, letter: &Letter, why: &str) {
        self.kept += 1;
        if self.kept_listed.len() < LISTED {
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
    pub(super) fn of(params: &Params) -> Result<Self, String> {
        let action = match params.get("action") {
            Some("redrive") => Action::Redrive(Box::new(redrive_options(params)?)),
            Some("discard") => {
                let because = params.get("because");
                let because = because.filter(|because| because.len() <= MAX_BECAUSE_BYTES);
                let because = because.ok_or_else(|| {
                    format!("a discard needs a reason of at most {MAX_BECAUSE_BYTES} bytes")
                })?;
                Action::Discard {
                    because: because.to_owned(),
                }
            }
            Some(_) | None => return Err("the action must be redrive or discard".into()),
        };
        let scope = Scope::of(params)?;
        let selection = if scope.sequences.is_empty() {
            scope.filter.selection()?
        } else {
            Selection::default()
        };
        let limit = params.number("limit")?.unwrap_or(MAX_LETTERS);
        Ok(Self {
            action,
            scope,
            selection,
            limit: limit.min(MAX_LETTERS),
        })
    }

    /// A discard works also while the configuration is invalid.
    pub(super) const fn needs_settings(&self) -> bool {
        matches!(self.action, Action::Redrive(_))
    }

    /// Changes nothing. For a redrive, this is its dry run.
    pub(super) async fn preview(&self, mut session: Session) -> Result<Preview, Failure> {
        session.can_delete()?;
        let named = Previewed::named(&self.scope.sequences);
        let mut letters = if self.scope.sequences.is_empty() {
            Letters::selected(&self.selection, &mut session).await?
        } else {
            Letters::only(&named, &self.selection, &session)
        };
        let mut preview = Preview {
            settings: session.settings.clone(),
            ..Preview::default()
        };
        match &self.action {
            Action::Redrive(options) => {
                let dry_run = options.as_dry_run();
                let way = dry_run.open(&session).await?;
                let planned: &mut Planned<'_> = &mut |_, letter, destination| {
                    match destination {
                        Ok(_) => preview.add(letter),
                        Err(why) => preview.add_kept(letter, why),
                    }
                    Ok(())
                };
                let report =
                    Box::pin(dry_run.run(session, way, &mut letters, self.limit, planned)).await?;
                report.ended?;
                session = report.session;
                add_outlooks(&mut preview, &mut session).await;
            }
            Action::Discard { .. } => {
                letters.report_as("counting", self.limit, &mut session);
                while preview.letters.len() < self.limit
                    && let Some((letter, _)) = letters.next(&mut session).await?
                {
                    preview.add(&letter);
                }
            }
        }
        let remarks = letters.tally().remarks(session.pages.stream());
        session.reporter.say(&remarks);
        Ok(preview)
    }

    /// Works on the dead letters of the preview. The figures are also correct after an error.
    pub(super) async fn run(
        &self,
        preview: &Preview,
        mut session: Session,
        audit_file: Option<&Path>,
        figures: &mut Figures,
    ) -> Result<(), Failure> {
        session.can_delete()?;
        session.settings = preview.settings.clone();
        let stop = session.stop.clone();
        let everything = Selection::default();
        let letters = Letters::only(&preview.letters, &everything, &session);
        let handled = match &self.action {
            Action::Redrive(options) => {
                Box::pin(redrive(options, session, letters, figures)).await?
            }
            Action::Discard { because } => {
                let discard = Discard {
                    because,
                    audit_file,
                    limit: u64::MAX,
                };
                let mut outcome = discard::Outcome::default();
                let ended = discard
                    .run(&mut session, letters, pending::<()>(), &mut outcome)
                    .await;
                figures.done("discarded", outcome.discarded.letters());
                figures.problem("kept", outcome.kept);
                ended?;
                outcome.discarded.letters() + outcome.kept
            }
        };
        let rest = preview.letters.len().saturating_sub(handled);
        if stop.is_cancelled() {
            figures.problem("left after the stop", rest);
        } else {
            figures.problem("gone since the preview", rest);
        }
        Ok(())
    }
}

fn redrive_options(params: &Params) -> Result<Options, String> {
    let way = match params.get("way") {
        Some("pipeline") => Some("--through-pipeline"),
        Some("publish") | None => params.get("wait").map(|_| "--wait"),
        Some(_) => return Err("the way must be publish or pipeline".into()),
    };
    let rate = params.get("rate").map(|rate| format!("--rate={rate}"));
    parse_flags(way.map(str::to_owned).into_iter().chain(rate))
}

/// Returns how many dead letters it has handled.
async fn redrive(
    options: &Options,
    session: Session,
    letters: Letters<'_>,
    figures: &mut Figures,
) -> Result<u64, Failure> {
    let way = options.open(&session).await?;
    let mut letters = letters.at_rate(options.rate);
    let report =
        Box::pin(options.run(session, way, &mut letters, u64::MAX, &mut |_, _, _| Ok(()))).await?;
    let outcome = report.outcome;
    figures.done("redriven", outcome.redriven);
    if outcome.already_there > 0 {
        figures.done("were there already", outcome.already_there);
    }
    if let Some(verdicts) = outcome.verdicts {
        figures.done("accepted", verdicts.accepted);
        figures.problem("rejected again", verdicts.rejected_again);
        figures.problem("undecided", verdicts.undecided);
    }
    figures.problem("kept", outcome.kept);
    figures.problem("sent and not deleted", outcome.not_deleted);
    report.ended?;
    Ok(outcome.redriven + outcome.kept + outcome.not_deleted)
}

/// A dead letter that cannot be read again just has no outlook: the run reports what is wrong.
async fn add_outlooks(preview: &mut Preview, session: &mut Session) {
    let Some(settings) = &preview.settings else {
        return;
    };
    let mut originals = Originals::new(&session.connection);
    for (row, outlook) in &mut preview.listed {
        if let Ok((letter, message)) = at(session, row.sequence).await
            && let Ok(recovered) = letter.original(session, message).await
        {
            let forecast = Forecast::of(&recovered, &mut originals, settings).await;
            *outlook = Some(Outlook::of(&forecast, settings));
        }
    }
}
