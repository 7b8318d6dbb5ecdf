//! Chooses the remedy that a status shows, from the cause in the detail of a reason.

use crate::base::remedy::for_sink;
use crate::telemetry::NotReady;

/// What an operator can do about `reason`, whose cause `detail` describes.
pub(super) fn for_cause(reason: NotReady, detail: &str) -> &'static str {
    let is_of_sink = matches!(reason, NotReady::SinkDown | NotReady::SinkPlaceDown);
    let specific = for_sink(detail).filter(|_| is_of_sink);
    specific.unwrap_or_else(|| reason.remedy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failure_of_the_sink_gets_a_remedy_for_the_sink() {
        let refused = "Connection refused";
        for reason in [NotReady::SinkDown, NotReady::SinkPlaceDown] {
            assert!(for_cause(reason, refused).contains("[sink]"));
            assert_eq!(for_cause(reason, "no such table"), reason.remedy());
        }
        assert!(for_cause(NotReady::Disconnected, refused).contains("[nats]"));
    }
}
