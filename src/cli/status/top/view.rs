//! What `jetsink top` knows: the last response, and the selected pipeline.

use jetsink_admin::Status;
use tokio::time::Instant;

use crate::status::client::{ClientError, Report};

/// The state of the screen.
#[derive(Debug)]
pub(super) struct View {
    pub(super) address: String,
    /// The last report. It stays while the daemon does not respond.
    report: Option<Report>,
    /// Why the daemon does not respond, and since when.
    pub(super) failure: Option<(ClientError, Instant)>,
    /// A name, since pipelines come and go.
    selected: String,
}

impl View {
    pub(super) fn new(address: &str) -> Self {
        Self {
            address: address.to_owned(),
            report: None,
            failure: None,
            selected: String::new(),
        }
    }

    pub(super) fn update(&mut self, response: Result<Report, ClientError>) {
        let earlier = self.failure.take();
        match response {
            Ok(report) => self.report = Some(report),
            Err(error) => {
                let since = earlier.map_or_else(Instant::now, |(_, since)| since);
                self.failure = Some((error, since));
            }
        }
    }

    pub(super) fn pipelines(&self) -> Vec<(&str, &Status)> {
        self.report.iter().flat_map(Report::pipelines).collect()
    }

    /// The index of the selected pipeline; the first one if that is gone.
    pub(super) fn selected(&self) -> usize {
        let is_selected = |(name, _): &(&str, &Status)| *name == self.selected;
        self.pipelines().iter().position(is_selected).unwrap_or(0)
    }

    /// Moves the selection by `step` rows, and no further than the ends.
    pub(super) fn select(&mut self, step: isize) {
        let index = self.selected().saturating_add_signed(step);
        let pipelines = self.pipelines();
        let row = pipelines.get(index).or_else(|| pipelines.last());
        self.selected = row.map(|(name, _)| (*name).to_owned()).unwrap_or_default();
    }
}
