//! The cases of `jetsink plugin test`. They see what a plug-in responds, but not what it stores.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jetsink_base::value::duration;
use jetsink_delivery::Guarantee;
use jetsink_message::envelope::{Envelope, Identity, SourceNames};
use jetsink_message::record::{PayloadMode, RecordContent, RecordEncoder};
use jetsink_sinks_kit::conformance::{REDELIVERIES, Redelivery, large_message, message, messages};
use tokio::time::timeout;

use super::error::{PluginError, StartError};
use super::process::Process;
use super::protocol::{FailureKind, Response};
use super::settings::ExecSettings;
use super::stderr::LineBudget;

/// Each case has a stream of its own, whose name begins with this.
pub const STREAM_PREFIX: &str = "JETSINK_TEST_";
/// The default `max_payload` of a NATS server.
const LARGE_BODY: usize = 1 << 20;

/// The plug-in and the messages to test it with.
pub struct Plan {
    pub command: Vec<String>,
    /// Names with a value, and without one for those of this process.
    pub variables: Vec<(String, Option<String>)>,
    /// For the greeting, each response and the exit.
    pub timeout: Duration,
    /// A body that the plug-in stores, in place of `{"n":7}`.
    pub payload: Option<Bytes>,
    /// A body that the plug-in must refuse.
    pub refused: Option<Bytes>,
}

/// How one case has ended.
#[derive(Debug)]
pub enum Outcome {
    Passed,
    Failed(String),
    Skipped(&'static str),
}

/// What the destination must hold after the test.
#[derive(Debug)]
pub struct Expectation {
    pub guarantee: Guarantee,
    /// The distinct messages that the plug-in has reported as stored.
    pub messages: usize,
}

#[derive(Clone, Copy)]
enum Case {
    Probe,
    Redelivery(&'static Redelivery),
    Refusal,
    LargeMessage,
    UnusualMessages,
    Restart,
    IncompleteBatch,
    Exit,
}

#[derive(Debug, thiserror::Error)]
enum CaseError {
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Plugin(#[from] PluginError),
    #[error("no response within {}; the plug-in must flush standard output after each line", duration::format(*.0))]
    NoResponse(Duration),
    #[error("{0}")]
    NotStored(String),
    #[error("{0}; if the plug-in needs a particular payload, pass an example with --payload")]
    GoodMessageRefused(String),
    #[error("the plug-in stored the payload of --refused")]
    BadMessageStored,
    #[error("the plug-in reported records of an incomplete batch as stored")]
    IncompleteBatchStored,
}

impl Case {
    fn all() -> impl Iterator<Item = Self> {
        let redeliveries = REDELIVERIES.iter().map(Self::Redelivery);
        [Self::Probe].into_iter().chain(redeliveries).chain([
            Self::Refusal,
            Self::LargeMessage,
            Self::UnusualMessages,
            Self::Restart,
            Self::IncompleteBatch,
            Self::Exit,
        ])
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Probe => "greeting and probe",
            Self::Redelivery(case) => case.name,
            Self::Refusal => "a refused record among good ones",
            Self::LargeMessage => "a message of 1 MiB",
            Self::UnusualMessages => "binary, empty and non-ASCII messages",
            Self::Restart => "the same batch after a kill",
            Self::IncompleteBatch => "input that ends within a batch",
            Self::Exit => "exit at the end of the input",
        }
    }
}

/// Runs each case with a new process, and reports it when it has ended. Returns `None` after a
/// failure.
pub async fn run(
    plan: &Plan,
    mut report: impl FnMut(&str, &Outcome) + Send,
) -> Option<Expectation> {
    let mut tester = Tester::new(plan);
    let mut has_failed = false;
    for (case, number) in Case::all().zip(1..) {
        tester.source = SourceNames::shared(format!("{STREAM_PREFIX}{number}"), "test");
        let outcome = tester.run(case).await;
        let outcome = outcome.unwrap_or_else(|error| Outcome::Failed(error.to_string()));
        report(case.name(), &outcome);
        has_failed |= matches!(outcome, Outcome::Failed(_));
        // Every other case would fail for the same reason.
        if has_failed && matches!(case, Case::Probe) {
            break;
        }
    }
    (!has_failed).then_some(Expectation {
        guarantee: tester.guarantee,
        messages: tester.stored.len(),
    })
}

struct Tester<'a> {
    plan: &'a Plan,
    settings: ExecSettings,
    budget: Arc<LineBudget>,
    /// The stream of the current case.
    source: Arc<SourceNames>,
    guarantee: Guarantee,
    stored: BTreeSet<(String, Identity)>,
}

impl<'a> Tester<'a> {
    fn new(plan: &'a Plan) -> Self {
        let mut settings = ExecSettings {
            command: plan.command.clone(),
            start_timeout: plan.timeout,
            ..ExecSettings::default()
        };
        for (name, value) in plan.variables.clone() {
            match value {
                Some(value) => drop(settings.environment.insert(name, value)),
                None => settings.pass_environment.push(name),
            }
        }
        Self {
            plan,
            settings,
            budget: Arc::default(),
            source: SourceNames::shared(STREAM_PREFIX, "test"),
            guarantee: Guarantee::AtLeastOnce,
            stored: BTreeSet::new(),
        }
    }

    async fn run(&mut self, case: Case) -> Result<Outcome, CaseError> {
        let mut process = self.start().await?;
        let process = &mut process;
        match case {
            Case::Probe => self.store(process, Vec::new()).await?,
            Case::Redelivery(case) => {
                for batch in (case.batches)() {
                    self.store(process, batch).await?;
                }
            }
            Case::Refusal => match &self.plan.refused {
                Some(body) => self.refusal(process, body.clone()).await?,
                None => {
                    return Ok(Outcome::Skipped(
                        "pass a payload that the plug-in must refuse with --refused",
                    ));
                }
            },
            Case::LargeMessage => {
                let batch = [large_message(1, LARGE_BODY)];
                self.settle(process, &batch).await?;
            }
            Case::UnusualMessages => drop(self.settle(process, &unusual_messages()).await?),
            Case::Restart => {
                self.store(process, messages(1..=10)).await?;
                process.kill().await;
                *process = self.start().await?;
                self.store(process, messages(1..=20)).await?;
            }
            Case::IncompleteBatch => self.incomplete_batch(process).await?,
            Case::Exit => {
                self.store(process, messages(1..=3)).await?;
                process.check_idle()?;
                process.stop(self.plan.timeout).await?;
            }
        }
        Ok(Outcome::Passed)
    }

    async fn start(&mut self) -> Result<Process, CaseError> {
        let mut process = Process::start(&self.settings, &self.budget)?;
        self.guarantee = process.greeting().await?;
        Ok(process)
    }

    async fn refusal(&mut self, process: &mut Process, payload: Bytes) -> Result<(), CaseError> {
        let mut batch = self.with_good_bodies(messages([1, 2, 4, 5]));
        let bad = Envelope {
            payload,
            ..message(3)
        };
        batch.insert(2, bad);
        let refusals = self.settle(process, &batch).await?;
        if let Some((_, why)) = refusals.iter().find(|(sequence, _)| *sequence != 3) {
            return Err(CaseError::GoodMessageRefused(why.clone()));
        }
        if refusals.is_empty() {
            return Err(CaseError::BadMessageStored);
        }
        Ok(())
    }

    async fn incomplete_batch(&self, process: &mut Process) -> Result<(), CaseError> {
        let batch = self.with_good_bodies(messages(1..=3));
        let mut lines = self.encode(&batch);
        lines.truncate(lines.len() / 2);
        let claimed = process.claims_incomplete_batch(batch.len(), &lines);
        match timeout(self.plan.timeout, claimed).await {
            Ok(false) => Ok(()),
            Ok(true) => Err(CaseError::IncompleteBatchStored),
            Err(_elapsed) => Err(PluginError::DoesNotExit(self.plan.timeout).into()),
        }
    }

    /// Writes good messages, which must all be stored.
    async fn store(
        &mut self,
        process: &mut Process,
        batch: Vec<Envelope>,
    ) -> Result<(), CaseError> {
        let batch = self.with_good_bodies(batch);
        match self.settle(process, &batch).await?.into_iter().next() {
            Some((_, why)) => Err(CaseError::GoodMessageRefused(why)),
            None => Ok(()),
        }
    }

    /// Writes until each message is stored or refused. Returns the refused sequences and reasons.
    async fn settle(
        &mut self,
        process: &mut Process,
        batch: &[Envelope],
    ) -> Result<Vec<(u64, String)>, CaseError> {
        let mut refusals = Vec::new();
        let mut pending = vec![batch];
        while let Some(batch) = pending.pop() {
            let lines = self.encode(batch);
            let response = timeout(self.plan.timeout, process.request(batch.len(), &lines)).await;
            let response = response.map_err(|_| CaseError::NoResponse(self.plan.timeout))??;
            let verdicts = match response {
                Response::Results(verdicts) => verdicts,
                Response::Failed(failure)
                    if failure.kind != FailureKind::Refused || batch.is_empty() =>
                {
                    return Err(CaseError::NotStored(failure.explanation().to_string()));
                }
                Response::Failed(failure) if batch.len() == 1 => vec![Some(Box::new(failure))],
                Response::Failed(_) => {
                    pending.extend(batch.chunks(1).rev());
                    continue;
                }
            };
            for (message, verdict) in batch.iter().zip(verdicts) {
                match verdict {
                    None => {
                        let stream = self.source.stream.clone();
                        self.stored.insert((stream, message.identity()));
                    }
                    Some(failure) if failure.kind == FailureKind::Refused => {
                        refusals.push((message.stream_sequence, failure.explanation().to_string()));
                    }
                    Some(failure) => {
                        return Err(CaseError::NotStored(failure.explanation().to_string()));
                    }
                }
            }
        }
        Ok(refusals)
    }

    fn with_good_bodies(&self, mut batch: Vec<Envelope>) -> Vec<Envelope> {
        if let Some(payload) = &self.plan.payload {
            for message in &mut batch {
                message.payload = payload.clone();
            }
        }
        batch
    }

    fn encode(&self, batch: &[Envelope]) -> Vec<u8> {
        let mut encoder = RecordEncoder::new(RecordContent::Full, PayloadMode::JsonOrEnvelope);
        let mut lines = Vec::new();
        for message in batch {
            let message = Envelope {
                source: Arc::clone(&self.source),
                ..message.clone()
            };
            // This payload mode takes every body.
            drop(encoder.write_line(&message, &mut lines));
        }
        lines
    }
}

/// Messages that a plug-in may refuse, but must survive.
fn unusual_messages() -> Vec<Envelope> {
    let bodies: [&[u8]; 6] = [
        b"",
        b"\xff\xfe\x00",
        b"plain text\nin two lines",
        b"null",
        b"[18446744073709551615,1e308]",
        "{\"text\":\"gr\u{f6}\u{df}e \u{6ce8}\u{6587} \u{1f600} \u{2028} \\u0000 '\"}".as_bytes(),
    ];
    let unusual = |(body, sequence)| {
        let mut message = message(sequence);
        message.payload = Bytes::from_static(body);
        message.headers.append("Repeated", "one");
        message.headers.append("Repeated", "two");
        message
    };
    bodies.into_iter().zip(1..).map(unusual).collect()
}
