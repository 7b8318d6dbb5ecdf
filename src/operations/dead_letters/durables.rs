//! Counts dead letters by the durable consumer that they come from. Several pipelines can share one
//! dead-letter stream, so a command tells the operator whose letters it affects.

use std::collections::BTreeMap;
use std::fmt;

use jetsink_base::text::on_one_line;
use jetsink_dead_letter::Summary;

use super::session::DlqSession;

/// The most durables that are counted separately. All further durables share one count.
const MAX_NAMED: usize = 10;

/// How many dead letters each durable has.
#[derive(Clone, Debug, Default)]
pub struct CountsByDurable {
    /// By durable and stream.
    named: BTreeMap<(String, String), u64>,
    others: u64,
}

impl CountsByDurable {
    pub fn add(&mut self, letter: &Summary) {
        let name = |name: &Option<String>| name.as_deref().unwrap_or("-").to_owned();
        let key = (name(&letter.consumer), name(&letter.stream));
        if self.named.len() < MAX_NAMED || self.named.contains_key(&key) {
            *self.named.entry(key).or_default() += 1;
        } else {
            self.others += 1;
        }
    }

    /// Returns the total number of dead letters.
    pub fn letters(&self) -> u64 {
        self.named.values().sum::<u64>() + self.others
    }

    /// Whether a letter belongs to a durable that the configuration does not have.
    fn has_foreign(&self, session: &DlqSession) -> bool {
        let pipelines = session.pipelines.all();
        let is_own = |(durable, stream): &(String, String)| {
            pipelines
                .iter()
                .any(|pipeline| pipeline.has_durable(stream, durable))
        };
        !pipelines.is_empty() && !self.named.keys().all(is_own)
    }

    /// Lists the counts. `title_of` gets a stream and a durable, and can give them another name.
    pub fn listed(&self, title_of: impl Fn(&str, &str) -> Option<String>) -> String {
        let named =
            self.named.iter().map(
                |((durable, stream), count)| match title_of(stream, durable) {
                    Some(title) => format!("{title} ({count})"),
                    None => format!("{durable} on {stream} ({count})"),
                },
            );
        let others = (self.others > 0).then(|| format!("others ({})", self.others));
        on_one_line(&named.chain(others).collect::<Vec<_>>().join(", "))
    }

    /// Shows the counts to the operator if there are several durables, or one that is not
    /// configured.
    pub fn report(&self, session: &DlqSession) {
        if self.named.len() > 1 || self.has_foreign(session) {
            session
                .reporter
                .say(&format!("dead letters by durable: {self}"));
        }
    }
}

/// `archive on ORDERS (3), billing on ORDERS (1)`
impl fmt::Display for CountsByDurable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.listed(|_, _| None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_durables_are_named_and_the_rest_is_counted() {
        let mut durables = CountsByDurable::default();
        for number in (0..12).chain([0]) {
            durables.add(&Summary {
                stream: Some("S".into()),
                consumer: Some(format!("d{number}")),
                ..Summary::default()
            });
        }
        let text = durables.to_string();
        assert!(
            text.starts_with("d0 on S (2), d1 on S (1), ")
                && text.ends_with("d9 on S (1), others (2)"),
            "{text}"
        );
        assert_eq!(durables.letters(), 13);
    }
}
