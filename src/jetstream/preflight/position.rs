//! Whether the position of the durable fits its stream and its destination.

use jetsink_diagnostics::{Code, Finding};

use super::facts::Facts;
use super::plan::Plan;
use crate::api::{ConsumerInfo, StreamInfo};

pub(super) fn assess(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let Some(durable) = facts.durable.found() else {
        return;
    };
    let names = plan.new_destinations.iter();
    findings.extend(names.filter_map(|name| new_destination(name, durable, facts.stream.found())));
}

/// Whether the durable stands after the last message of the stream. Any delivery between the two
/// requests has this effect too, unless the stream was read after the durable.
pub fn is_ahead(durable: &ConsumerInfo, stream: &StreamInfo) -> bool {
    let position = durable.delivered.stream_seq;
    // Somebody can create a durable that starts at a future sequence on purpose.
    let start = durable.config.opt_start_seq;
    let awaits_its_start = start.is_some_and(|start| position < start);
    position > stream.state.last_seq && !awaits_its_start
}

/// The finding for a destination that is new, such as `table orders`, if the durable is not.
pub fn new_destination(
    name: &str,
    durable: &ConsumerInfo,
    stream: Option<&StreamInfo>,
) -> Option<Finding> {
    // The stream sequence of the ack floor is above 0 also if the durable only started late.
    (durable.ack_floor.consumer_seq > 0).then(|| {
        let seen = format!(
            "{name} is new, but durable {} has already settled its messages up to stream sequence \
             {}, and does not deliver them again",
            durable.name, durable.ack_floor.stream_seq
        );
        let remedy = format!("unless it is new on purpose, {}", refill_advice(stream));
        Finding::warning(Code::DestinationNew, seen, remedy)
    })
}

/// How to get the settled messages into a destination that has lost them.
pub fn refill_advice(stream: Option<&StreamInfo>) -> &'static str {
    if stream.is_none_or(|stream| stream.config.keeps_what_is_settled()) {
        "fill it again: stop the pipeline's daemons, and add --load-again to one jetsink run"
    } else {
        "fill it from an archive with jetsink restore --through-pipeline, since the stream deletes settled messages"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_position_after_the_end_of_the_stream_is_ahead() {
        for (case, position, start, first, last, expected) in [
            ("new", 0, None, 0, 0, false),
            ("at the end", 110, None, 1, 110, false),
            ("purged", 110, None, 111, 110, false),
            ("future start", 499, Some(500), 1, 110, false),
            ("lost tail", 111, None, 1, 110, true),
            ("lost everything", 510, None, 0, 0, true),
            ("lost tail after its start", 510, Some(500), 1, 110, true),
        ] {
            let mut stream = StreamInfo::default();
            stream.state.first_seq = first;
            stream.state.last_seq = last;
            let mut durable = ConsumerInfo::default();
            durable.delivered.stream_seq = position;
            durable.config.opt_start_seq = start;
            assert_eq!(is_ahead(&durable, &stream), expected, "{case}");
        }
    }

    #[test]
    fn a_durable_that_only_started_late_has_settled_nothing() {
        let mut durable = ConsumerInfo::default();
        durable.ack_floor.stream_seq = 70;
        assert_eq!(new_destination("table t", &durable, None), None);
        durable.ack_floor.consumer_seq = 1;
        let finding = new_destination("table t", &durable, None).unwrap();
        assert!(finding.seen.contains("sequence 70"), "{finding}");
    }
}
