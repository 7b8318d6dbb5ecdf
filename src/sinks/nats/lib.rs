//! The nats sink: publishes each message to another stream, of the same NATS servers or of others.
//!
//! A message counts as stored when the stream has confirmed its copy. A message that comes again has the same `Nats-Msg-Id`, so the
//! stream drops the second copy while its duplicate window lasts (docs/guides/nats-sink.md).
//!
//! Start at `settings.rs`; `copy.rs` makes the copy of a message, and `target.rs` checks its stream.

mod bucket_keys;
mod copy;
mod restore_target;
mod settings;
mod shorthand;
mod target;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::{BoxFuture, Guarantee, Sink, SinkProfile, Turn, WriteBatch, WriteReport};
use jetsink_diagnostics::Detail;
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::record::{BrokerRecord, Record, Template};
use jetsink_nats::{
    Answer, ApiError, Connection, LastTrouble, NatsError, Refused, Requests, SendError, Stored,
    Ticket,
};
use jetsink_sinks_kit::driver::{self, Call, Grouping, Writer};
use parking_lot::Mutex;

use self::copy::{Copies, Copy};
use self::target::Target;
pub use copy::Copy as StreamCopy;
pub use restore_target::RestoreTarget;
pub use settings::NatsSettings;

/// The most copies without a confirmation. With 4,000 the same server stored fewer messages a second (docs/internals/architecture.md#publishing).
const MAX_IN_FLIGHT: usize = 500;
/// When no confirmation comes for this long, the stream counts as down.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);
/// jetsink reads the stream again after this time: somebody can change it so that it confirms messages and stores none.
const STREAM_REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// `err_code` where the body or the headers exceed a limit of the stream or the server.
const TOO_LARGE: [u64; 2] = [10_054, 10_097];
/// `err_code` where a limit of the account, the server or the stream is reached, or the disk is full.
const FULL: [u64; 3] = [10_002, 10_023, 10_077];
/// `err_code` where the stream gets messages faster than it stores them.
const TOO_MANY_REQUESTS: u64 = 10_167;

/// Publishes messages to a stream.
pub(crate) struct NatsSink {
    connection: Connection,
    last_error: Arc<LastTrouble>,
    subject: Template,
    record: BrokerRecord,
    /// Matches every subject of the copies.
    pattern: String,
    stream: String,
    /// The stream as it was read last.
    target: Mutex<Option<Arc<Target>>>,
}

impl NatsSink {
    fn new(connection: Connection, last_error: Arc<LastTrouble>, settings: &NatsSettings) -> Self {
        Self {
            connection,
            last_error,
            subject: settings.subject.clone(),
            record: settings.record,
            pattern: settings.pattern(),
            stream: settings.stream.clone(),
            target: Mutex::default(),
        }
    }

    /// Reads the stream, and checks whether it accepts messages.
    async fn read_target(&self) -> Result<Arc<Target>, Detail> {
        if !self.connection.is_connected() {
            return Err(self.last_error.text());
        }
        let stream = match self.connection.stream(&self.stream).await {
            Ok(stream) => stream,
            Err(ApiError::StreamNotFound) => return Err(target::missing(&self.stream).into()),
            Err(error) => {
                self.connection.renew_inbox().await;
                return Err(format!("stream {} cannot be read: {error}", self.stream).into());
            }
        };
        if let Some(why) = target::why_unwritable(&stream) {
            return Err(why.into());
        }
        let target = Arc::new(Target::new(&stream));
        if !target.captures_some(&self.pattern) {
            return Err(format!(
                "stream {} captures no subject of {}: add these subjects to the stream",
                self.stream, self.pattern
            )
            .into());
        }
        *self.target.lock() = Some(Arc::clone(&target));
        Ok(target)
    }

    /// The stream for a batch with these copies. It is read again if that was long ago, or if it did not capture a subject.
    async fn target_for(&self, copies: &[Copy]) -> Result<Arc<Target>, Detail> {
        let known = self.target.lock().clone();
        match known {
            Some(target)
                if self.connection.is_connected()
                    && target.read_at.elapsed() < STREAM_REFRESH_INTERVAL
                    && copies.iter().all(|copy| target.captures(&copy.subject)) =>
            {
                Ok(target)
            }
            Some(_) | None => self.read_target().await,
        }
    }

    /// Publishes the copies of a call, [`MAX_IN_FLIGHT`] at a time, and reports the response to each.
    ///
    /// # Errors
    /// The sink is down.
    async fn publish(&self, copies: &[Copy], call: &Call<'_>) -> Result<(), Fault> {
        let target = self.target_for(copies).await.map_err(Fault::sink_down)?;
        let mut requests = Requests::open(&self.connection)
            .await
            .map_err(|error| down(&error))?;
        let mut unsent = call.positions().zip(copies);
        let mut in_flight: BTreeMap<Ticket, (usize, &str)> = BTreeMap::new();
        loop {
            while requests.waiting() < MAX_IN_FLIGHT
                && let Some((
                    position,
                    Copy {
                        subject,
                        headers,
                        body,
                    },
                )) = unsent.next()
            {
                // A message for another subject would reach whoever listens there.
                if !target.captures(subject) {
                    let detail = format!(
                        "stream {} does not capture subject {subject}: add it to the stream",
                        self.stream
                    );
                    call.report(position, Err(Fault::Refused(Refusal::by_sink(detail))));
                    continue;
                }
                match requests.publish(subject, headers, body.clone()).await {
                    Ok(ticket) => drop(in_flight.insert(ticket, (position, subject))),
                    Err(SendError::Dead) => {
                        return Err(Fault::sink_down(
                            "the nats sink is not connected to its server",
                        ));
                    }
                    Err(error @ (SendError::TooLarge | SendError::Header(_))) => {
                        call.report(
                            position,
                            Err(Fault::Refused(Refusal::by_sink(error.to_string()))),
                        );
                    }
                }
            }
            let Some((ticket, response)) = requests
                .next(CONFIRMATION_TIMEOUT)
                .await
                .map_err(|error| down(&error))?
            else {
                return if in_flight.is_empty() {
                    Ok(())
                } else {
                    Err(Fault::transient(
                        "the target stream did not confirm a copy in time",
                    ))
                };
            };
            let Answer::Published(response) = response else {
                continue;
            };
            let Some((position, subject)) = in_flight.remove(&ticket) else {
                continue;
            };
            match self.classify(&target, subject, response) {
                Err(fault @ Fault::SinkDown { .. }) => return Err(fault),
                result => call.report(position, result),
            }
        }
    }

    /// What a response means for its message.
    fn classify(
        &self,
        target: &Target,
        subject: &str,
        response: Result<Stored, Refused>,
    ) -> Result<(), Fault> {
        let expected = &self.stream;
        let refused = match response {
            Ok(stored) => {
                return target.stream.verify(stored).map(drop).map_err(|wrong| {
                    place_down(
                        subject,
                        format!("{wrong}; check sink.nats.subject and sink.nats.domain"),
                    )
                });
            }
            Err(refused) => refused,
        };
        Err(match refused {
            Refused::Server { code, .. } if TOO_LARGE.contains(&code) => Fault::Refused(
                Refusal::by_sink(format!("stream {expected} refuses the message: {refused}")),
            ),
            Refused::Denied => place_down(subject, refused.to_string()),
            Refused::NobodyAnswers => {
                Fault::sink_down(format!("stream {expected} does not respond"))
            }
            // The stream can be read all the same, so a probe would pass. Other streams of the account can be the cause.
            Refused::Server { code, .. } if FULL.contains(&code) => Fault::PlaceDown {
                place: format!("stream {expected}"),
                detail: format!("stream {expected} accepts no more messages: {refused}").into(),
            },
            Refused::Server {
                code: TOO_MANY_REQUESTS,
                ..
            } => Fault::throttled(format!("stream {expected} is busy: {refused}")),
            Refused::Server { .. } | Refused::Malformed => Fault::transient(format!(
                "stream {expected} did not store the message: {refused}"
            )),
        })
    }
}

/// The sink as the driver uses it.
struct Publisher<'a>(&'a NatsSink);

impl Writer for Publisher<'_> {
    type Request = Vec<Copy>;

    fn grouping(&self) -> Grouping {
        Grouping::Pipeline
    }

    fn concurrency(&self) -> usize {
        usize::MAX
    }

    fn begin(&self, messages: &[&Record]) -> Self::Request {
        Vec::with_capacity(messages.len())
    }

    fn encode(&self, copies: &mut Self::Request, record: &Record) -> Result<Destination, Refusal> {
        copies.push(Copies::new(&self.0.subject, &self.0.stream).copy(record, self.0.record)?);
        Ok(Destination::default())
    }

    fn store<'a>(
        &'a self,
        copies: &'a mut Self::Request,
        call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(
            self.0
                .publish(copies.get(call.positions()).unwrap_or_default(), call),
        )
    }
}

fn down(error: &NatsError) -> Fault {
    Fault::sink_down(error.to_string())
}

/// Messages with other subjects can still be published.
fn place_down(subject: &str, detail: String) -> Fault {
    Fault::PlaceDown {
        place: format!("subject {subject}"),
        detail: detail.into(),
    }
}

impl Sink for NatsSink {
    fn profile(&self) -> SinkProfile {
        SinkProfile::new("nats", Guarantee::EffectivelyOnce)
    }

    fn order_key(&self, record: &Record) -> Option<u64> {
        let mut subject = String::new();
        self.subject.fill(record, &mut subject).ok()?;
        Destination::named(&subject).as_order_key()
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(async move { driver::write(&Publisher(self), batch, turn).await })
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move { self.read_target().await.map(drop).map_err(Fault::sink_down) })
    }

    fn close(&self, deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(async move {
            self.connection.clone().close(deadline).await;
            Ok(())
        })
    }
}

impl fmt::Debug for NatsSink {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("NatsSink")
            .field("stream", &self.stream)
            .finish_non_exhaustive()
    }
}
