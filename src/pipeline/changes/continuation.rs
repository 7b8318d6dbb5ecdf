//! Words the one setting with which a new durable's pipeline continues an earlier one.

use jetsink_base::text::on_one_line;
use jetsink_config::ConsumerSetting;

use super::harm::accepting;
use super::moved;
use super::new_durable::{Neighbour, without_partition_number};
use super::review::Review;

const MAX_NAMED: usize = 5;

impl Review<'_> {
    /// The remedy that continues after one of the `earlier` durables, which are sorted with the
    /// furthest first. If they belong to several jobs, only the user knows which one is replaced.
    pub(super) fn continuation(&self, earlier: &[&Neighbour]) -> String {
        let mut candidates = earlier.to_vec();
        narrow(&mut candidates, |other| {
            !self.current.target.has_left(&other.record.target)
        });
        narrow(&mut candidates, |other| self.has_subjects_of(other));
        let Some(furthest) = candidates.first() else {
            return String::new();
        };
        let is_same_job =
            |other: &&Neighbour| other.record.target.is_shared_with(&furthest.record.target);
        let condition = "that is right for a second job. If this one replaces";
        if candidates.iter().skip(1).all(is_same_job) {
            let (settings, caveat) = self.settings_after(furthest);
            return format!(
                "{condition} {}, continue at the old position{caveat}, with:\n  {}",
                describe(furthest),
                self.advice(settings, furthest)
            );
        }
        let list = candidates.iter().take(MAX_NAMED);
        let list = String::from_iter(list.map(|other| format!("\n  {}", describe(other))));
        let named = ConsumerSetting::Durable("NAME".to_owned());
        format!(
            "{condition} one of these:{list}\ncontinue at its position, with its name in:\n  {}",
            self.advice(named, furthest)
        )
    }

    fn has_subjects_of(&self, other: &Neighbour) -> bool {
        let (own, others) = (
            &self.settings.consumer.filter_subjects,
            other.durable.config.filters(),
        );
        others.len() == own.len() && others.iter().all(|filter| own.contains(filter))
    }

    /// A durable keeps its subjects, so a pipeline with others starts after it.
    fn settings_after(&self, other: &Neighbour) -> (ConsumerSetting, &'static str) {
        if self.has_subjects_of(other) {
            let name = without_partition_number(&other.durable.name, &self.settings.consumer);
            return (ConsumerSetting::Durable(name.to_owned()), "");
        }
        let next = other.durable.ack_floor.stream_seq + 1;
        let caveat = ", which skips the older messages of all subjects";
        (ConsumerSetting::Start(Some(next)), caveat)
    }

    /// Adds the acceptance that the durable of `other` needs for this pipeline's destination.
    fn advice(&self, setting: ConsumerSetting, other: &Neighbour) -> String {
        let is_move = matches!(setting, ConsumerSetting::Durable(_))
            && self.settings.sink_facts().has_lasting_effects
            && self.current.target.has_left(&other.record.target);
        let mut settings = vec![setting];
        let accepted = &self.settings.consumer.accept;
        settings.extend(is_move.then(|| accepting(&[moved::harm("", self.settings)], accepted)));
        self.settings.location.advice(&settings)
    }
}

/// Keeps the candidates that fit, unless none does.
fn narrow(candidates: &mut Vec<&Neighbour>, fits: impl Fn(&Neighbour) -> bool) {
    if candidates.iter().any(|other| fits(other)) {
        candidates.retain(|other| fits(other));
    }
}

fn describe(other: &Neighbour) -> String {
    let destination = other.record.target.destination.as_deref();
    let destination = destination.map(|text| format!(", writing {}", on_one_line(text)));
    format!(
        "durable {} (at sequence {}{})",
        other.durable.name,
        other.durable.delivered.stream_seq,
        destination.unwrap_or_default()
    )
}
