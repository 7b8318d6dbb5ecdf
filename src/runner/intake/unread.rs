//! Settles the messages that must be neither checked nor written, because they may crash the
//! process or the server has given up on them. Each gets a dead letter, unless the sink already has
//! it.

use std::sync::Arc;

use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_delivery::{Recalled, Received, Rejection, Sink};
use jetsink_message::envelope::Body;
use tracing::warn;

use crate::batch_log;
use crate::context::RunnerContext;
use crate::dead_letters::{Parking, RejectionEvent};
use crate::settlement::Settler;

/// Decides about messages by asking the sink, without reading them.
pub(crate) struct UnreadSettler {
    sink: Arc<dyn Sink>,
    context: Arc<RunnerContext>,
    settler: Arc<Settler>,
    parking: Arc<Parking>,
}

impl UnreadSettler {
    pub(crate) fn new(
        sink: &Arc<dyn Sink>,
        context: &Arc<RunnerContext>,
        settler: &Arc<Settler>,
        parking: &Arc<Parking>,
    ) -> Self {
        Self {
            sink: Arc::clone(sink),
            context: Arc::clone(context),
            settler: Arc::clone(settler),
            parking: Arc::clone(parking),
        }
    }

    pub(super) fn sink_takes_markers(&self) -> bool {
        self.sink.profile().takes_markers
    }

    /// Settles a message without reading it, since it has reached the crash limit, the server gave
    /// up on it, or another client terminated it. If the sink has the message, jetsink acknowledges
    /// it: a server or a daemon that is killed between commit and ack also raises the count.
    /// Otherwise the message is dead-lettered.
    ///
    /// # Errors
    /// Returns the message if a clean stop of another daemon has brought it below the crash limit,
    /// or if the sink does not say in time whether it has the message.
    pub(super) async fn settle(&self, mut received: Received) -> Result<(), Box<Received>> {
        let clean_stops = &self.context.clean_stops;
        if received.verdict().is_none() && clean_stops.excuse_again(&mut received).await {
            return Err(Box::new(received));
        }
        let timeout = self.context.settings.write_timeout;
        let received = match received.recall(&*self.sink, timeout).await {
            Recalled::Stored(committed) => {
                batch_log::found_in_sink(&committed);
                self.settler.acknowledge(vec![committed]).await;
                return Ok(());
            }
            Recalled::Unknown(received) => received,
            Recalled::NoAnswer(received) => return Err(received),
        };
        match received.into_rejected() {
            Ok(rejected) => {
                self.context
                    .metrics
                    .messages_lost
                    .add(usize::from(rejected.envelope().body == Body::Lost));
                self.parking
                    .log_and_reject(RejectionEvent::GivenUp, rejected);
            }
            Err(received) => {
                let deliveries = received.envelope().delivery_count;
                warn!(
                    stream_sequence = received.identity().sequence,
                    subject = received.envelope().subject,
                    deliveries,
                    "the message has reached delivery.crash_limit and perhaps crashes jetsink, so it gets a dead letter without being read"
                );
                self.parking.reject(received.reject_unread(Rejection {
                    stage: Stage::Delivery,
                    reason: ReasonCode::SuspectedCrash,
                    error_type: ErrorType::UndeliverableMessage,
                    detail: format!(
                        "delivered {deliveries} times and never settled; dead-lettered unread. Crashes cause \
                         this, and so do restarts that jetsink cannot note in the durable"
                    ),
                    quote: None,
                    position: None,
                }));
            }
        }
        Ok(())
    }
}
