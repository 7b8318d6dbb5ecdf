//! The problems of several pipelines as text. One outage hits many pipelines, and is told once.

use jetsink_admin::{Reason, Status};
use jetsink_diagnostics::Warning;

/// A pipeline with its first problem.
#[derive(Clone, Copy)]
struct Affected<'a> {
    name: &'a str,
    status: &'a Status,
    problem: &'a Reason,
}

/// A paragraph for each code and remedy, with a line for each cause.
pub(super) fn lines(pipelines: &[(&str, &Status)]) -> Vec<String> {
    let affected = pipelines.iter().filter_map(|&(name, status)| {
        let &(_, problem) = status.problems().first()?;
        Some(Affected {
            name,
            status,
            problem,
        })
    });
    let mut lines = Vec::new();
    for ((_, remedy), paragraph) in
        grouped(affected, |one| (&one.problem.reason, &one.problem.remedy))
    {
        lines.push(String::new());
        let causes = grouped(paragraph.iter().copied(), |one| &one.problem.detail);
        lines.extend(causes.iter().filter_map(|(_, group)| cause(group)));
        lines.push(format!("    -> {remedy}"));
        lines.extend(paragraph.iter().filter_map(continuing_loss));
    }
    lines
}

/// The groups with equal keys, in the order of their first members.
fn grouped<'a, Key: PartialEq>(
    affected: impl Iterator<Item = Affected<'a>>,
    key_of: impl Fn(Affected<'a>) -> Key,
) -> Vec<(Key, Vec<Affected<'a>>)> {
    let mut groups: Vec<(Key, Vec<Affected<'a>>)> = Vec::new();
    for one in affected {
        let key = key_of(one);
        match groups.iter_mut().find(|(known, _)| *known == key) {
            Some((_, group)) => group.push(one),
            None => groups.push((key, vec![one])),
        }
    }
    groups
}

/// The line of the pipelines that share a cause. Their backlogs are in the table.
fn cause(group: &[Affected<'_>]) -> Option<String> {
    if let [only] = group {
        return Some(format!("{}: {}", only.name, only.status.verdict));
    }
    let first = group.iter().min_by_key(|one| &one.problem.since)?;
    let Reason {
        reason,
        since,
        detail,
        ..
    } = first.problem;
    let names: Vec<_> = group.iter().map(|one| one.name).collect();
    let mut line = format!(
        "{}: {reason} for {}",
        names.join(", "),
        first.status.age(since)
    );
    if !detail.is_empty() {
        line += &format!(": {detail}");
    }
    Some(line)
}

/// Another problem must not hide a continuing loss, and the command that ends it.
fn continuing_loss(one: &Affected<'_>) -> Option<String> {
    let mut others = one.status.problems().into_iter().skip(1);
    let (_, loss) = others.find(|(_, other)| other.reason == Warning::PublishesVanish.as_str())?;
    Some(format!("  {}: {}: {}", one.name, loss.reason, loss.detail))
}
