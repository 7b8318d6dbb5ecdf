//! Counts what a redrive is going to send.

use std::collections::BTreeSet;
use std::sync::Arc;

use roaring::RoaringTreemap;

use super::room::Amount;
use crate::operations::dead_letters::DlqError;
use crate::operations::dead_letters::previewed::Previewed;
use crate::operations::dead_letters::reader::Letters;
use crate::operations::dead_letters::redrive::Request;
use crate::operations::dead_letters::selection::{Chosen, Selection};
use crate::operations::dead_letters::session::Session;

/// An estimate for the subject and the headers of a copy.
const HEADER_BYTES: u64 = 400;

/// The remaining dead letters of one source stream.
#[derive(Debug, Default)]
pub(super) struct Demand {
    pub(super) copies: Amount,
    /// The durables whose dead letters the copies replace.
    pub(super) durables: BTreeSet<String>,
}

impl Demand {
    pub(super) async fn count(
        session: &mut Session,
        request: &Request,
        source: Option<&String>,
        has_several_consumers: bool,
    ) -> Result<Self, DlqError> {
        let chosen = match &request.chosen {
            // The redrive may have deleted some of them already.
            Chosen::Sequences(named) => {
                Chosen::Previewed(Arc::new(Previewed::named(&Vec::from_iter(named.clone()))))
            }
            chosen @ (Chosen::Selected(_) | Chosen::Previewed(_)) => chosen.clone(),
        };
        let mut demand = Self::default();
        let mut originals = RoaringTreemap::new();
        let mut letters = Letters::chosen(&chosen, session).await?;
        while demand.copies.messages < request.limit
            && let Some((letter, _)) = letters.next(session).await?
        {
            let summary = letter.summary;
            if summary.stream.as_ref() != source {
                continue;
            }
            demand.durables.extend(summary.consumer);
            if summary
                .stream_sequence
                .is_none_or(|sequence| originals.insert(sequence))
            {
                let bytes = summary.body_bytes.unwrap_or(0).saturating_add(HEADER_BYTES);
                demand.copies.messages += 1;
                demand.copies.bytes = demand.copies.bytes.saturating_add(bytes);
            }
        }
        if has_several_consumers && request.replaces_unselected() {
            let mut letters = Letters::selected(&Selection::default(), session).await?;
            while let Some((letter, _)) = letters.next(session).await? {
                let summary = letter.summary;
                if summary.stream.as_ref() == source
                    && summary
                        .stream_sequence
                        .is_some_and(|sequence| originals.contains(sequence))
                {
                    demand.durables.extend(summary.consumer);
                }
            }
        }
        Ok(demand)
    }
}
