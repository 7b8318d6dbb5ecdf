//! Logs on standard error, as text or as JSON lines.

use std::any::Any;
use std::io::{Stderr, Write as _};
use std::panic::PanicHookInfo;

use jetsink_base::terminal::Colours;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use super::log_writer::LogWriter;
use super::pipeline_field::{InJson, InText};
use super::settings::{LogFormat, LoggingSettings};
use super::{Counter, TerminalView};

/// The log target of the NATS client.
const CLIENT: &str = "async_nats";

/// Why logging could not be set up.
#[derive(Debug, thiserror::Error)]
pub enum LogsError {
    /// The filter is not valid.
    #[error("logging.filter: {0}")]
    Filter(String),
    /// Logging was set up before.
    #[error("logs are set up already")]
    AlreadySetUp,
}

/// Sets up logging for the whole program, and a panic hook that does not log data. Lines that nobody reads are dropped and
/// counted.
///
/// # Errors
/// See [`LogsError`].
pub fn init(settings: &LoggingSettings, left_out: Counter) -> Result<(), LogsError> {
    let writer = LogWriter::new(std::io::stderr(), left_out);
    let is_for_terminal = settings.is_for_terminal();
    if is_for_terminal {
        writer.erase_progress();
    }
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter(&settings.filter)?)
        .with_writer(writer.clone())
        // Otherwise the subscriber reports a failed write with a macro that panics if standard error is closed.
        .log_internal_errors(false);
    let done = match settings.format {
        LogFormat::Text => builder
            .with_ansi(Colours::of(&std::io::stderr()).are_used)
            .with_target(!is_for_terminal)
            .map_fmt_fields(InText)
            .try_init(),
        LogFormat::Json => builder
            .json()
            .flatten_event(true)
            .map_event_format(InJson)
            .try_init(),
    };
    done.map_err(|_| LogsError::AlreadySetUp)?;
    std::panic::set_hook(Box::new(move |panic| log_panic(panic, writer.clone())));
    Ok(())
}

/// As [`init`], but `view` gets the events and decides what a person sees of them.
pub fn init_for_terminal(view: &TerminalView, left_out: Counter) -> Result<(), LogsError> {
    let writer = LogWriter::new(std::io::stderr(), left_out);
    view.write_to(writer.clone());
    tracing_subscriber::registry()
        .with(filter(&LoggingSettings::default().filter)?)
        .with(view.clone())
        .try_init()
        .map_err(|_| LogsError::AlreadySetUp)?;
    std::panic::set_hook(Box::new(move |panic| log_panic(panic, writer.clone())));
    Ok(())
}

/// Checks a filter without setting anything up.
///
/// # Errors
/// [`LogsError::Filter`], with an explanation for the operator.
pub(crate) fn check_filter(text: &str) -> Result<(), LogsError> {
    filter(text).map(|_| ())
}

/// A word that is not a level would count as a target and silence everything else, so it is refused.
fn filter(text: &str) -> Result<EnvFilter, LogsError> {
    let directives: Vec<_> = text
        .split(',')
        .map(str::trim)
        .map(with_short_level)
        .collect();
    for directive in &directives {
        let level = directive
            .rsplit_once('=')
            .map_or(*directive, |(_, level)| level);
        if level.parse::<LevelFilter>().is_err() || level.is_empty() {
            return Err(LogsError::Filter(format!(
                "'{level}' is not a level (off, error, warn, info, debug, trace); write a level or target=level"
            )));
        }
        if directive.contains(['[', '{', '"', '/']) {
            return Err(LogsError::Filter(format!(
                "'{directive}' is not of the form target=level"
            )));
        }
    }
    // Of two directives for one target the later one counts, so those that are written come last.
    let all: Vec<_> = quiet_client(&directives)
        .into_iter()
        .chain(without_client_trace(&directives))
        .map(|directive| with_crate_name(&directive))
        .collect();
    EnvFilter::builder()
        .parse(all.join(","))
        .map_err(|error| LogsError::Filter(error.to_string()))
}

/// A filter names a part of jetsink by its directory, as in `jetsink::nats`. The targets of that part
/// begin with the name of its crate, `jetsink_nats`.
fn with_crate_name(directive: &str) -> String {
    match directive.strip_prefix("jetsink::") {
        Some(part) => match part.strip_prefix("sinks::") {
            Some(sink) => format!("jetsink_sinks_{sink}"),
            None => format!("jetsink_{part}"),
        },
        None => directive.to_owned(),
    }
}

/// Other programs call the level `warn` `warning`.
fn with_short_level(directive: &str) -> &str {
    let level = directive.rsplit('=').next().unwrap_or(directive);
    let extra = if level.eq_ignore_ascii_case("warning") {
        "ing".len()
    } else {
        0
    };
    directive
        .get(..directive.len() - extra)
        .unwrap_or(directive)
}

/// At `info` the NATS client repeats what jetsink logs about the connection. A filter that names
/// the client still gets these lines.
fn quiet_client(directives: &[&str]) -> Option<String> {
    let is_info = |directive: &&str| directive.eq_ignore_ascii_case("info");
    directives
        .iter()
        .any(is_info)
        .then(|| format!("{CLIENT}=warn"))
}

/// At `trace` the NATS client logs whole messages. So jetsink lowers its level to `debug` if the filter asks for more.
fn without_client_trace(directives: &[&str]) -> Vec<String> {
    let mut changed: Vec<_> = directives
        .iter()
        .map(|directive| (*directive).to_owned())
        .collect();
    let names_client = directives
        .iter()
        .any(|directive| directive.starts_with("async_nats="));
    for (index, directive) in directives.iter().enumerate() {
        let (target, level) = directive.rsplit_once('=').unwrap_or(("", directive));
        if level
            .parse::<LevelFilter>()
            .is_ok_and(|level| level == LevelFilter::TRACE)
        {
            if target.starts_with(CLIENT) {
                if let Some(directive) = changed.get_mut(index) {
                    *directive = format!("{target}=debug");
                }
            } else if CLIENT.starts_with(target) && !names_client {
                changed.push(format!("{CLIENT}=debug"));
            }
        }
    }
    changed
}

/// A panic message can quote data. Only messages that were fixed at build time are logged.
fn log_panic(panic: &PanicHookInfo<'_>, mut writer: LogWriter<Stderr>) {
    let message = fixed_text(panic.payload());
    let place = panic
        .location()
        .map_or_else(|| String::from("unknown"), ToString::to_string);
    let thread = std::thread::current();
    let thread = thread.name().unwrap_or("unnamed");
    if tracing::enabled!(tracing::Level::ERROR) {
        let backtrace = std::backtrace::Backtrace::capture();
        if backtrace.status() == std::backtrace::BacktraceStatus::Captured {
            tracing::error!(place, thread, %backtrace, "panic: {message}");
        } else {
            tracing::error!(place, thread, "panic: {message}");
        }
    } else {
        // jetsink reports a panic even if logging is off. If standard error is closed, the report is lost.
        let line = format!("panic at {place} in thread {thread}: {message}\n");
        let _written = writer.write_all(line.as_bytes());
    }
}

fn fixed_text(payload: &dyn Any) -> &'static str {
    payload
        .downcast_ref::<&'static str>()
        .copied()
        .unwrap_or("[text withheld]")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_and_targets_are_understood() {
        for text in [
            "info",
            "WARN",
            "Warning",
            "info,jetsink=warning",
            "off",
            "info,jetsink::nats=debug",
            "info, async_nats=warn",
        ] {
            check_filter(text).unwrap();
        }
    }

    #[test]
    fn a_filter_names_a_part_by_its_directory_or_its_crate() {
        for (written, read) in [
            ("jetsink::nats=debug", "jetsink_nats=debug"),
            (
                "jetsink::runner::batch_log=debug",
                "jetsink_runner::batch_log=debug",
            ),
            ("jetsink::sinks=debug", "jetsink_sinks=debug"),
            (
                "jetsink::sinks::http::url=warn",
                "jetsink_sinks_http::url=warn",
            ),
            ("jetsink_nats=debug", "jetsink_nats=debug"),
            ("jetsink=trace", "jetsink=trace"),
        ] {
            assert_eq!(filter(written).unwrap().to_string(), read);
        }
    }

    #[test]
    fn the_nats_client_never_logs_messages() {
        let cases = [
            ("trace", vec!["trace", "async_nats=debug"]),
            (
                "info,async_nats::connection=TRACE",
                vec!["info", "async_nats::connection=debug"],
            ),
            ("trace,async_nats=warn", vec!["trace", "async_nats=warn"]),
            ("info,jetsink=trace", vec!["info", "jetsink=trace"]),
        ];
        for (text, expected) in cases {
            let directives: Vec<_> = text.split(',').collect();
            assert_eq!(without_client_trace(&directives), expected);
        }
    }

    #[test]
    fn filter_that_silences_the_logs_is_refused() {
        for text in [
            "",
            "inof",
            "info,",
            "jetsink",
            "jetsink=",
            "jetsink=loud",
            "info,[span{a=b}]=debug",
        ] {
            let error = check_filter(text).unwrap_err();
            assert!(
                error.to_string().contains("logging.filter"),
                "{text}: {error}"
            );
        }
    }

    #[test]
    fn a_panic_shows_no_text_that_was_made_at_run_time() {
        assert_eq!(
            fixed_text(&String::from("CANARY is bad")),
            "[text withheld]"
        );
        assert_eq!(fixed_text(&"a broken invariant"), "a broken invariant");
    }
}
