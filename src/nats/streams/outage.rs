//! Repeats a read while the server restarts, or while a stream elects its leader.

use std::time::Duration;

use jetsink_base::backoff::{Backoff, Rng};
use tokio::time::{Instant, sleep};

use crate::error::{ApiError, NatsError};

const BACKOFF: Backoff = Backoff::between(Duration::from_millis(500), Duration::from_secs(1));
/// A server that is stopping or starting can deny for a moment that it has the stream.
const MAX_NOT_FOUND_RESPONSES: u32 = 5;

/// A callback that shows a sentence to the operator.
pub(super) type Notify<'a> = dyn Fn(&str) + Send + Sync + 'a;

/// A retry policy: how long an outage may last, and whom to notify.
pub(super) struct Outages<'a> {
    timeout: Duration,
    notify: &'a Notify<'a>,
}

impl<'a> Outages<'a> {
    pub(super) const fn lasting(timeout: Duration, notify: &'a Notify<'a>) -> Self {
        Self { timeout, notify }
    }

    pub(super) async fn retry<T, Response>(
        &self,
        request: impl Fn() -> Response + Send,
    ) -> Result<T, NatsError>
    where
        T: Send,
        Response: Future<Output = Result<T, NatsError>> + Send,
    {
        let began = Instant::now();
        let mut failures = 0;
        let mut not_found_responses = 0;
        loop {
            let response = request();
            let error = match response.await {
                Err(NatsError::Api(error)) => error,
                result => return result,
            };
            failures += 1;
            let is_transient = if let ApiError::StreamNotFound = error {
                not_found_responses += 1;
                not_found_responses < MAX_NOT_FOUND_RESPONSES
            } else {
                error.is_transient()
            };
            if !is_transient || began.elapsed() >= self.timeout {
                return Err(error.into());
            }
            if failures == not_found_responses + 1 && error.is_transient() {
                let seconds = self.timeout.as_secs();
                (self.notify)(&format!(
                    "The server does not respond; trying again for {seconds} s."
                ));
            }
            sleep(BACKOFF.delay(failures, &mut Rng::random())).await;
        }
    }
}
