//! Tries a proposal for an existing table on its sample, before the user sees it. The names of fields
//! and columns can match although their values do not.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::ColumnProposer;
use super::text::Proposal;
use crate::base::text::counted;
use crate::config::Settings;
use crate::diagnostics::Finding;
use crate::jetstream::preflight::DestinationHistory;
use crate::message::expression::RowExpression;
use crate::message::record::Record;
use crate::nats::{Connection, NatsError};
use crate::pipeline::check_sink;

const MAX_NAMED_REFUSALS: usize = 3;

/// What the table would do with the sample.
#[derive(Debug, Default)]
pub(crate) struct ProposalTrial {
    /// The messages that have all required values, so that only a column's type can refuse them.
    messages: u64,
    /// How many messages each cause refuses. A cause names its column.
    refusals: BTreeMap<String, u64>,
    /// A key that the database generates, and the number of rows that have a sampled message's key.
    overwritten: Option<(String, u64)>,
    /// What the sink says of the table.
    pub(crate) findings: Vec<Finding>,
}

impl ColumnProposer {
    /// `proposed` are the settings with the proposal. Writes nothing.
    pub(crate) async fn try_proposal(
        &self,
        proposal: &Proposal,
        connection: &Connection,
        proposed: &Settings,
        messages: u64,
    ) -> Result<ProposalTrial, NatsError> {
        let check = Box::pin(check_sink(proposed)).await.destination;
        let is_new_ledger = check.past == DestinationHistory::New;
        let key = proposal.generated_key().filter(|_| is_new_ledger);
        let mut trial = ProposalTrial::default();
        let mut numbers = Vec::new();
        let add = |record: &Record| {
            if record.looks_like_a_marker()
                || proposed.sink.chosen().refuses_record(record).is_some()
            {
                return;
            }
            trial.messages += 1;
            if let Err(refusal) = check.rows.try_first(record) {
                *trial.refusals.entry(refusal.detail).or_default() += 1;
            } else if let Some((_, value)) = &key {
                let results = self.results(value, record).into_iter();
                numbers
                    .extend(results.filter_map(|json| json.trim_matches('"').parse::<i64>().ok()));
            }
        };
        self.read_records(connection, proposed, messages, add)
            .await?;
        if let Some(((name, _), catalog)) = key
            .zip(self.catalog.as_ref())
            .filter(|_| !numbers.is_empty())
        {
            let rows = catalog.count_rows(&name, &numbers).await.unwrap_or(0);
            trial.overwritten = (rows > 0).then_some((name, rows));
        }
        trial.findings = check.findings;
        Ok(trial)
    }
}

impl Proposal {
    /// The key, with its value, if only its name has given a field to a column that the database numbers.
    fn generated_key(&self) -> Option<(String, RowExpression)> {
        let [name] = self.key.as_slice() else {
            return None;
        };
        let is_generated = self.table.as_ref()?.column(name)?.sql.is_auto_increment;
        let line = self.columns.columns().find(|line| line.name == *name);
        let line =
            line.filter(|_| is_generated && self.ledger.is_some() && !self.has_chosen_key)?;
        Some((name.clone(), RowExpression::parse(&line.from).ok()?))
    }
}

impl ProposalTrial {
    pub(crate) fn refuses_everything(&self) -> bool {
        self.messages > 0 && self.refused() == self.messages
    }

    /// Names the columns that refuse messages. `None` if all messages fit.
    pub(crate) fn describe_refusals(&self) -> Option<String> {
        let mut causes: Vec<_> = self.refusals.iter().collect();
        causes.sort_by_key(|(_, count)| Reverse(**count));
        let named = causes.iter().take(MAX_NAMED_REFUSALS);
        let named: Vec<_> = named
            .map(|(cause, count)| format!("{count} for {cause}"))
            .collect();
        (!named.is_empty()).then(|| {
            format!(
                "the table would refuse {} of {}: {}",
                self.refused(),
                counted(self.messages, "sampled message"),
                named.join("; ")
            )
        })
    }

    /// `None` unless the sample has keys of rows that the database has numbered.
    pub(crate) fn describe_overwrites(&self) -> Option<String> {
        let (key, rows) = self.overwritten.as_ref()?;
        Some(format!(
            "the key {key} is a number that the database can generate, and the sampled messages would overwrite {} with \
             their numbers. If the messages count on their own, give their field to another unique column with --column, \
             and the database generates {key}",
            counted(*rows, "existing row")
        ))
    }

    fn refused(&self) -> u64 {
        self.refusals.values().sum()
    }
}
