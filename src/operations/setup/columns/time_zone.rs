//! Chooses the setting `time_zone` of a proposal for a table in MySQL.

use jetsink_config::Settings;
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_pipeline::check_sink;
use jetsink_sinks_contract::hazard::Hazard;

use super::{ColumnProposer, Setting};

impl ColumnProposer {
    /// Returns the setting `time_zone`, if the `proposed` settings need the server's zone and
    /// that is surely right. Otherwise the first start makes the user choose, as where jetsink's earlier
    /// rows can be in UTC.
    pub(crate) async fn time_zone(proposed: &Settings) -> Option<Setting> {
        let stream = &proposed.consumer.stream;
        let hazards = Box::pin(proposed.sink.hazards(stream, true)).await?;
        let [
            Hazard::TwoZones {
                zone,
                needs_utc: false,
                ..
            },
        ] = &hazards[..]
        else {
            return None;
        };
        let past = Box::pin(check_sink(proposed)).await.past;
        let setting = Setting::new("time_zone", zone.as_str())
            .with_remark("the server's zone, for the columns that it fills with the current time");
        (past == DestinationHistory::New).then_some(setting)
    }
}
