//! Tries a proposal for an existing table on its sample, before the user sees it. The names of fields
//! and columns can match although their values do not.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use jetsink_base::text::counted;
use jetsink_config::Settings;
use jetsink_diagnostics::Finding;
use jetsink_message::record::Record;
use jetsink_nats::{Connection, NatsError};
use jetsink_pipeline::check_sink;

use super::ColumnProposer;
use super::generated_key::OverwrittenRows;
use super::setting::Setting;
use super::text::Proposal;

const MAX_NAMED_REFUSALS: usize = 3;

/// What the table would do with the sample.
#[derive(Debug, Default)]
pub struct ProposalTrial {
    /// The messages that have all required values, so that only a column's type can refuse them.
    messages: u64,
    /// How many messages each cause refuses. A cause names its column.
    refusals: BTreeMap<String, u64>,
    pub overwritten: Option<OverwrittenRows>,
    /// The setting `time_zone`, if the table needs it.
    pub time_zone: Option<Setting>,
    /// What the sink says of the table.
    pub findings: Vec<Finding>,
}

impl ColumnProposer {
    /// `proposed` are the settings with the proposal. Writes nothing.
    pub async fn try_proposal(
        &self,
        proposal: &Proposal,
        connection: &Connection,
        proposed: &Settings,
        messages: u64,
    ) -> Result<ProposalTrial, NatsError> {
        let check = Box::pin(check_sink(proposed)).await;
        let mut trial = ProposalTrial::default();
        let add = |record: &Record| {
            if record.looks_like_a_marker() || proposed.sink.chosen().refuses(record).is_some() {
                return;
            }
            trial.messages += 1;
            if let Err(refusal) = check.rows.try_first(record) {
                *trial.refusals.entry(refusal.detail).or_default() += 1;
            }
        };
        self.read_records(connection, proposed, messages, add)
            .await?;
        let overwritten = self.overwritten_rows(proposal, connection, proposed, messages);
        trial.overwritten = Box::pin(overwritten).await?;
        trial.time_zone = Self::time_zone(proposed).await;
        trial.findings = check.findings;
        Ok(trial)
    }
}

impl ProposalTrial {
    pub fn refuses_everything(&self) -> bool {
        self.messages > 0 && self.refused() == self.messages
    }

    /// Names the columns that refuse messages. `None` if all messages fit.
    pub fn describe_refusals(&self) -> Option<String> {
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

    fn refused(&self) -> u64 {
        self.refusals.values().sum()
    }
}
