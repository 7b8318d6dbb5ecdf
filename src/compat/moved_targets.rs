//! Log targets of earlier releases. A filter that names one also applies to the modules that log those
//! lines now.

/// Each earlier target below `jetsink::`, with the present ones.
const MOVED: &[(&str, &[&str])] = &[
    ("app", &["daemon", "pipeline"]),
    (
        "app::binding_loop",
        &["pipeline::binding_loop", "pipeline::binder"],
    ),
    ("app::open_sink", &["pipeline::open_sink"]),
    ("app::preflight", &["pipeline::preflight"]),
    ("app::signals", &["daemon::reload", "daemon::systemd"]),
    ("app::stream_watch", &["pipeline::stream_watch"]),
    ("app::traces", &["daemon::traces"]),
    ("daemon", &["telemetry::health::causes"]),
    ("daemon::folder", &["daemon::directory"]),
    (
        "daemon::folder::supervisor",
        &["daemon::directory::supervisor"],
    ),
    ("daemon::reload", &["telemetry::health::causes"]),
    ("pipeline", &["telemetry::health::causes"]),
    ("pipeline::comparison", &["telemetry::health::causes"]),
    ("pipeline::interest_watch", &["telemetry::health::causes"]),
    ("pipeline::rule_watch", &["telemetry::health::causes"]),
    ("runner::abandon", &["runner::retry::wait_report"]),
    ("runner::binding", &["runner::limits", "runner::event_loop"]),
    ("runner::blame", &["runner::retry::failure_attribution"]),
    ("runner::breaker", &["runner::retry::rejection_breaker"]),
    (
        "runner::dead_letters",
        &["runner::retry::rejection_breaker"],
    ),
    ("runner::drain", &["runner::unfinished"]),
    ("runner::experiment", &["runner::retry::scheduler"]),
    ("runner::hold", &["runner::retry::hold"]),
    ("runner::notices", &["runner::dead_letters::notices"]),
    (
        "runner::intake::suspicion",
        &["runner::intake::crash_loop_guard"],
    ),
    ("runner::output", &["runner::retry"]),
    (
        "runner::output::blame",
        &["runner::retry::failure_attribution"],
    ),
    ("runner::output::experiment", &["runner::retry::scheduler"]),
    ("runner::output::hold", &["runner::retry::hold"]),
    ("runner::output::refusals", &["runner::retry::refusals"]),
    ("runner::output::verdicts", &["runner::retry::verdicts"]),
    (
        "runner::output::wait_report",
        &["runner::retry::wait_report"],
    ),
    (
        "runner::publish_queue",
        &["runner::dead_letters::publish_queue"],
    ),
    (
        "runner::pulling",
        &["runner::flow_control", "runner::monitor"],
    ),
    ("runner::refusals", &["runner::retry::refusals"]),
    (
        "runner::retry::breaker",
        &["runner::retry::rejection_breaker"],
    ),
    ("runner::settle", &["runner::settlement"]),
    ("runner::suspicion", &["runner::intake"]),
    ("runner::waiting", &["runner::retry::wait_report"]),
    ("nats::client::trouble", &["nats::client::connect_error"]),
    ("nats::pulls::meaning", &["nats::pulls::status_handler"]),
    ("sinks::file::memory", &["sinks::file::dedup"]),
    (
        "sinks::object_store::memory",
        &["sinks::object_store::dedup"],
    ),
    ("sinks::file::mend", &["sinks::file::recovery::segment"]),
    ("sinks::file::strays", &["sinks::file::recovery::unindexed"]),
    ("sinks::file::repair", &["sinks::file::recovery"]),
];

/// The directives that give today's targets the level of this directive.
pub(crate) fn directives_for(directive: &str) -> Vec<String> {
    let Some((target, level)) = directive
        .strip_prefix("jetsink::")
        .and_then(|rest| rest.split_once('='))
    else {
        return Vec::new();
    };
    let moved = MOVED.iter().filter(|(earlier, _)| *earlier == target);
    let present = moved.flat_map(|(_, present)| present.iter());
    present
        .map(|target| format!("jetsink::{target}={level}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn an_earlier_target_leads_to_modules_that_exist() {
        assert_eq!(
            directives_for("jetsink::app=debug"),
            ["jetsink::daemon=debug", "jetsink::pipeline=debug"]
        );
        assert_eq!(directives_for("jetsink::nats=debug"), [""; 0]);
        for target in MOVED.iter().flat_map(|(_, present)| present.iter()) {
            let path = Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("src")
                .join(target.replace("::", "/"));
            assert!(
                path.is_dir() || path.with_extension("rs").is_file(),
                "{target}"
            );
        }
    }
}
