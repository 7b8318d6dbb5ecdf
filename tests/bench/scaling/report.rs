//! Medians, ratios, and how they are shown.

use std::fmt::Write as _;

use crate::cases::Case;
use crate::shared::median;
use crate::track::Figures;

/// The figures of all runs.
#[derive(Debug, Default)]
pub(crate) struct Report {
    runs: Vec<(Case, Vec<Figures>)>,
}

impl Report {
    pub(crate) fn add(&mut self, case: Case, figures: Figures) {
        match self.runs.iter_mut().find(|(own, _)| own.name == case.name) {
            Some((_, runs)) => runs.push(figures),
            None => self.runs.push((case, vec![figures])),
        }
    }

    fn median(&self, name: &str, figure: impl Fn(&Figures) -> f64) -> Option<f64> {
        let (_, runs) = self.runs.iter().find(|(own, _)| own.name == name)?;
        median(runs.iter().map(figure).collect())
    }

    /// The lowest and the highest rate of a case, divided by the median rate of the case that it is compared with.
    fn range(&self, case: &Case) -> Option<(f64, f64)> {
        let against = self.median(case.against, |run| run.messages_per_second)?;
        let (_, runs) = self.runs.iter().find(|(own, _)| own.name == case.name)?;
        let ratios = runs.iter().map(|run| run.messages_per_second / against);
        Some(ratios.fold((f64::INFINITY, 0.0), |(low, high), ratio| {
            (low.min(ratio), high.max(ratio))
        }))
    }

    pub(crate) fn table(&self) -> String {
        let mut text = "medians\n\
                        case              messages/s   ratio   (lowest…highest)   against            µs/message: server  daemons  \
                        processors busy\n"
            .to_owned();
        for (case, _) in &self.runs {
            let of =
                |figure: fn(&Figures) -> f64| self.median(case.name, figure).unwrap_or_default();
            let rate = of(|run| run.messages_per_second);
            let (server, daemons) = (of(|run| run.server), of(|run| run.daemons));
            let busy = of(|run| run.messages_per_second * (run.server + run.daemons) / 1e6);
            let against = self.median(case.against, |run| run.messages_per_second);
            let ratio = against.map_or_else(
                || "-".to_owned(),
                |against| format!("{:.2}", rate / against),
            );
            let range = self
                .range(case)
                .map_or_else(String::new, |(low, high)| format!("({low:.2}…{high:.2})"));
            writeln!(
                text,
                "{:<16} {rate:>11.0} {ratio:>7}   {range:<18} {:<18} {server:>18.1} {daemons:>8.1} {busy:>16.2}",
                case.name, case.against
            )
            .unwrap();
        }
        text.push_str(&self.bounds());
        text
    }

    /// Compares the rates that `max_ack_pending ÷ hold time` allows with the measured rates. The hold time is the round trip and
    /// the daemons' `jetsink_write_seconds`.
    fn bounds(&self) -> String {
        let mut text =
            "\nlimit   round trip    write   bound/s: line only   with write   measured/s   \
                        ÷ line only   ÷ with write   limit filled\n"
                .to_owned();
        for (case, runs) in &self.runs {
            let of = |figure: &dyn Fn(&Figures) -> f64| {
                median(runs.iter().map(figure).collect()).unwrap_or_default()
            };
            let write = of(&|run| run.write_seconds);
            let Some((line, whole)) = case.bound(0.0).zip(case.bound(write)) else {
                continue;
            };
            let rate = of(&|run| run.messages_per_second);
            // Each run is compared with the rate that its own write time allows, since a disk has slow minutes.
            let share = of(&|run| {
                run.messages_per_second / case.bound(run.write_seconds).unwrap_or(f64::NAN)
            });
            writeln!(
                text,
                "{:>5} {:>9} ms {:>5.1} ms {line:>20.0} {whole:>12.0} {rate:>12.0} {:>13.2} {share:>14.2} {:>14.2}",
                case.max_ack_pending,
                case.round_trip.unwrap_or_default().as_millis(),
                write * 1e3,
                rate / line,
                of(&|run| run.filled)
            )
            .unwrap();
        }
        text
    }
}
