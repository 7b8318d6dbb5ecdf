//! Which entries of `consumer.accept` permit a harm (docs/reference/refusals.md#acceptances). Does no I/O.
//!
//! An entry is the harm's name, and after a colon what the user accepts of it. Users keep entries in
//! their files, so their meaning must never change.

use std::ops::RangeInclusive;

use jetsink_base::subject::SubjectPattern;
use jetsink_base::text::{names_match, on_one_line};
use jetsink_sinks_contract::DestinationName;

/// What an entry must name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// No entry helps, since the settings must be corrected or completed.
    Unacceptable,
    /// A lasting property. The bare name accepts it, whatever follows a colon.
    Lasting,
    /// Each of these needs an entry.
    Names(Vec<String>),
    /// Each of these needs an entry that covers it.
    Subjects(Vec<SubjectPattern>),
    /// An entry has the beginning of this name.
    Place(DestinationName),
    /// Something that happens once. jetsink prints the last of these stream sequences, and takes any.
    Sequences(RangeInclusive<u64>),
}

impl Scope {
    pub const fn sequence(sequence: u64) -> Self {
        Self::Sequences(sequence..=sequence)
    }

    pub fn name(name: impl Into<String>) -> Self {
        Self::Names(vec![name.into()])
    }

    /// The entries for the harm `name` that `accepted` lacks.
    pub(super) fn missing_entries(&self, name: &str, accepted: &[String]) -> Vec<String> {
        let has = |fits: &dyn Fn(&str) -> bool| values(name, accepted).any(fits);
        let missing: Vec<_> = match self {
            Self::Unacceptable => Vec::new(),
            Self::Lasting if is_listed(name, accepted) => Vec::new(),
            Self::Lasting => return vec![name.to_owned()],
            Self::Names(names) => names
                .iter()
                // Whoever may change the durable can write its record.
                .map(|lost| on_one_line(lost))
                .filter(|lost| !has(&|value| names_match(lost, value)))
                .collect(),
            Self::Subjects(exposed) => exposed
                .iter()
                .filter(|lost| !subjects(name, accepted).any(|pattern| pattern.covers(lost)))
                .map(|lost| on_one_line(lost.as_str()))
                .collect(),
            Self::Place(place) if has(&|value| place.begins_with(value)) => Vec::new(),
            Self::Place(place) => vec![place.to_string()],
            Self::Sequences(range) if has(&|value| is_in(value, range)) => Vec::new(),
            Self::Sequences(range) => vec![range.end().to_string()],
        };
        Vec::from_iter(missing.iter().map(|value| format!("{name}:{value}")))
    }
}

/// Whether an entry has this name, with or without a value.
pub(super) fn is_listed(name: &str, accepted: &[String]) -> bool {
    accepted.iter().any(|entry| has_name(entry, name))
}

pub(super) fn has_name(entry: &str, name: &str) -> bool {
    entry.split(':').next() == Some(name)
}

fn values<'a>(name: &'a str, accepted: &'a [String]) -> impl Iterator<Item = &'a str> {
    let rests = accepted
        .iter()
        .filter_map(move |entry| entry.strip_prefix(name));
    rests.filter_map(|rest| rest.strip_prefix(':'))
}

/// The subjects that the entries of this name list.
pub(super) fn subjects<'a>(
    name: &'a str,
    accepted: &'a [String],
) -> impl Iterator<Item = SubjectPattern> {
    values(name, accepted).filter_map(|value| SubjectPattern::parse(value).ok())
}

fn is_in(sequence: &str, range: &RangeInclusive<u64>) -> bool {
    sequence
        .parse()
        .is_ok_and(|sequence| range.contains(&sequence))
}

#[cfg(test)]
mod tests {
    use jetsink_base::text::digested_name;

    use super::*;

    #[test]
    fn an_entry_accepts_what_it_names_and_nothing_else() {
        let names = Scope::Names(vec!["payload.a".into(), "payload.b".into()]);
        let digested = Scope::name(digested_name("payload.a"));
        let subjects = Scope::Subjects(vec![SubjectPattern::parse("a.*").unwrap()]);
        let place = Scope::Place(DestinationName::new("/data/days", "monday"));
        let once = Scope::Sequences(7..=9);
        for (scope, accepted, missing) in [
            (&Scope::Lasting, "", "h"),
            (&Scope::Lasting, "h", ""),
            (&Scope::Lasting, "h:1a2b3c", ""),
            (&Scope::Lasting, "hh other", "h"),
            (&names, "h h:1a2b3c", "h:payload.a h:payload.b"),
            (&names, "h:payload.b other:payload.a", "h:payload.a"),
            (&names, "h:payload.b h:payload.a", ""),
            (&names, "h:payload", "h:payload.a h:payload.b"),
            (&digested, "h:payload.a", ""),
            (&subjects, "h h:a.b", "h:a.*"),
            (&subjects, "h:a.>", ""),
            (&place, "h h: h:/data/day", "h:/data/days/monday"),
            (&place, "h:/data/days", ""),
            (&once, "h h:6 h:10", "h:9"),
            (&once, "h:7", ""),
        ] {
            let entries = Vec::from_iter(accepted.split(' ').map(str::to_owned));
            let found = scope.missing_entries("h", &entries).join(" ");
            assert_eq!(found, missing, "{scope:?} with {accepted}");
        }
    }
}
