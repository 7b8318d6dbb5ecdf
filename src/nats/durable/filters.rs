//! Whether the filters of an existing durable can change without skipping a message. The server
//! does not tell, so jetsink reads the stream.

use jetsink_base::subject::SubjectPattern;
use jetsink_jetstream::api::ConsumerInfo;

use crate::client::connect::Connection;
use crate::durable::bind::is_before_2_10;
use crate::durable::fields::has_leftover_filter;
use crate::durable::plan::Verdict;
use crate::error::ApiError;
use crate::settings::ConsumerSettings;
use crate::streams::stored::StreamReader;

/// The maximum number of messages that are read for one filter. Those that the old and the new
/// filters both match prove nothing.
const MAX_READS_PER_FILTER: usize = 100;

/// Why the stream does not show whether a message would be skipped.
#[derive(Debug, thiserror::Error)]
pub(super) enum SearchError {
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(
        "{0} shares {MAX_READS_PER_FILTER} or more messages with the other filters; write the difference as filters of its own"
    )]
    Overlap(String),
}

/// The change from the filters of the durable to those of the file.
pub(super) struct FilterChange<'a> {
    connection: &'a Connection,
    settings: &'a ConsumerSettings,
    old_filters: Vec<String>,
}

impl<'a> FilterChange<'a> {
    /// `None` if the durable keeps its filters.
    pub(super) fn of(
        connection: &'a Connection,
        settings: &'a ConsumerSettings,
        durable: &ConsumerInfo,
    ) -> Option<Self> {
        let (old_filters, new_filters) = (durable.config.filters(), &settings.filter_subjects);
        let is_same = old_filters.len() == new_filters.len()
            && new_filters
                .iter()
                .all(|filter| old_filters.contains(filter));
        let is_replaced = !new_filters.is_empty() && !is_same;
        let is_removed = has_leftover_filter(new_filters, &durable.config);
        (is_replaced || is_removed).then_some(Self {
            connection,
            settings,
            old_filters,
        })
    }

    /// Why the change must not be made; `None` if it skips no stored message.
    pub(super) async fn refusal(&self, durable: &ConsumerInfo) -> Option<(Verdict, String)> {
        if let Some(why) = self.old_server_refusal() {
            return Some((Verdict::CannotChange, why));
        }
        let why = self
            .skipped_message_refusal(durable)
            .await
            .unwrap_or_else(|error| {
                Some(format!(
                    "jetsink cannot tell whether messages would be skipped: {error}"
                ))
            });
        why.map(|why| (Verdict::LosesPosition, why))
    }

    /// The sequence of a message of an added subject that the durable may have passed.
    ///
    /// # Errors
    /// The stream cannot be searched.
    pub(super) async fn added_and_passed(
        &self,
        durable: &ConsumerInfo,
    ) -> Result<Option<u64>, SearchError> {
        // While a pull waits, the server moves past messages that do not match, and does not report
        // how far (measured with 2.15). Servers below 2.10 count them as delivered.
        let last = if is_before_2_10(&self.connection.server_version()) {
            durable.delivered.stream_seq
        } else {
            u64::MAX
        };
        let first = durable.config.opt_start_seq.unwrap_or(1);
        self.first_stored(
            (first, last),
            &self.settings.filter_subjects,
            &self.old_filters,
        )
        .await
    }

    async fn skipped_message_refusal(
        &self,
        durable: &ConsumerInfo,
    ) -> Result<Option<String>, SearchError> {
        if let Some(sequence) = self.added_and_passed(durable).await? {
            return Ok(Some(format!(
                "message {sequence} has an added subject, and the durable may have passed it, so it would never be delivered; \
                 create another durable for that subject"
            )));
        }
        // `done_up_to` is the ack floor, or the last delivery if nothing is unsettled.
        let unsettled = (durable.done_up_to().saturating_add(1), u64::MAX);
        let dropped = self
            .first_stored(unsettled, &self.old_filters, &self.settings.filter_subjects)
            .await?;
        Ok(dropped.map(|sequence| {
            format!(
                "message {sequence} has a removed subject and is not settled, so it would be skipped; wait until the durable has \
                 caught up"
            )
        }))
    }

    /// What servers below 2.10 get wrong without an error (measured with 2.9.10).
    fn old_server_refusal(&self) -> Option<String> {
        let (version, new_filters) = (
            self.connection.server_version(),
            &self.settings.filter_subjects,
        );
        let has_wildcard =
            |filters: &[String]| filters.iter().any(|filter| filter.contains(['*', '>']));
        let fault = if !is_before_2_10(&version) {
            return None;
        } else if new_filters.len() > 1 {
            "supports only one filter subject; several need 2.10"
        } else if !self.old_filters.is_empty()
            && !has_wildcard(&self.old_filters)
            && has_wildcard(new_filters)
        {
            "delivers nothing until its restart when a wildcard replaces a plain subject; this change needs 2.10"
        } else {
            return None;
        };
        Some(format!("nats-server {version} {fault}"))
    }

    /// The sequence of a message in the range that `included` matches and `excluded` does not. An
    /// empty list matches everything.
    async fn first_stored(
        &self,
        (first, last): (u64, u64),
        included: &[String],
        excluded: &[String],
    ) -> Result<Option<u64>, SearchError> {
        let or_all = |filters: &[String]| {
            if filters.is_empty() {
                vec![">".into()]
            } else {
                filters.to_vec()
            }
        };
        let pattern = |filter: &String| SubjectPattern::parse(filter).ok();
        let excluded: Vec<_> = or_all(excluded).iter().filter_map(pattern).collect();
        let is_covered =
            |filter: SubjectPattern| excluded.iter().any(|other| other.covers(&filter));
        let reader = StreamReader::new(self.connection, &self.settings.stream);
        'filters: for filter in or_all(included) {
            if pattern(&filter).is_some_and(is_covered) {
                continue;
            }
            let mut next = first;
            for _ in 0..MAX_READS_PER_FILTER {
                let message = match reader.next(next, &filter).await {
                    Ok(message) if message.sequence <= last => message,
                    Ok(_) | Err(ApiError::MessageNotFound) => continue 'filters,
                    Err(error) => return Err(error.into()),
                };
                if !excluded.iter().any(|other| other.matches(&message.subject)) {
                    return Ok(Some(message.sequence));
                }
                next = message.sequence.saturating_add(1);
            }
            return Err(SearchError::Overlap(filter));
        }
        Ok(None)
    }
}
