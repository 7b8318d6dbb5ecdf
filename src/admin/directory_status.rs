//! The state of a directory of pipelines, as `/status` shows it.

use std::collections::BTreeMap;

use jetsink_base::text::counted;
use serde::{Deserialize, Serialize};

use super::status::{Reason, Status};

/// The verdict names at most this many pipelines.
const MAX_NAMED: usize = 5;

/// The response of `/status` when the daemon runs a directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FolderStatus {
    /// Whether all pipelines are ready.
    pub ready: bool,
    /// The state in a sentence.
    pub verdict: String,
    /// The state of each pipeline, by name.
    pub pipelines: BTreeMap<String, Status>,
}

impl FolderStatus {
    pub(super) fn new(pipelines: BTreeMap<String, Status>) -> Self {
        let not_ready = affected(&pipelines, |status| &status.reasons);
        let warned = affected(&pipelines, |status| &status.warnings);
        let all = counted(pipelines.len(), "pipeline");
        let ready = !pipelines.is_empty() && not_ready.is_empty();
        let verdict = if pipelines.is_empty() {
            "Not ready: there is no pipeline.".to_owned()
        } else if !ready {
            let count = not_ready.len();
            format!("Not ready: {count} of {all}: {}.", listed(&not_ready))
        } else if warned.is_empty() {
            format!("Ready: {all}.")
        } else {
            format!("Ready: {all}, with warnings: {}.", listed(&warned))
        };
        Self {
            ready,
            verdict,
            pipelines,
        }
    }
}

/// The pipelines that have such reasons, each with its first.
fn affected(
    pipelines: &BTreeMap<String, Status>,
    reasons_of: fn(&Status) -> &Vec<Reason>,
) -> Vec<String> {
    let describe = |(name, status): (&String, &Status)| {
        Some(format!("{name} ({})", reasons_of(status).first()?.reason))
    };
    pipelines.iter().filter_map(describe).collect()
}

pub(super) fn listed(items: &[String]) -> String {
    match items.split_at_checked(MAX_NAMED) {
        Some((named, rest)) if !rest.is_empty() => {
            format!("{} and {} more", named.join(", "), rest.len())
        }
        Some(_) | None => items.join(", "),
    }
}
