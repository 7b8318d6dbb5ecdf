//! `jetsink status` and `jetsink top`: ask a running daemon for its state.

use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;

use super::output::{self, Format, on_one_line};
use super::{ConfigFile, Done, EXIT_CONFIG, EXIT_UNAVAILABLE};
use crate::admin::{Pipeline, Status};
use crate::base::text::counted;

/// The daemon answers at once, or it hangs.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const EVERY: Duration = Duration::from_secs(2);
/// The characters of a small chart.
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// The width of a chart.
const COLUMNS: usize = 60;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    target: Target,
    /// How to write the answer
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
}

/// The daemon to ask.
#[derive(Debug, Args)]
pub(super) struct Target {
    /// The configuration of the daemon, which has admin.listen [default: jetsink.toml]
    #[arg(short = 'c', long = "config", value_name = "FILE")]
    config: Option<PathBuf>,
    /// The address of its admin listener, instead of the configuration
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = parse_address)]
    address: Option<SocketAddr>,
}

pub(super) fn show(arguments: &Arguments) -> Done {
    let status = ask(&arguments.target.find()?)?;
    let written = match arguments.format {
        Format::Json => output::json_to_stdout(&status),
        Format::Text => output::to_stdout(&in_lines(&status)),
    };
    Ok(if status.ready {
        written
    } else {
        ExitCode::FAILURE
    })
}

/// Shows the state until somebody ends the command.
pub(super) fn watch(target: &Target) -> Done {
    let found = target.find()?;
    loop {
        let text = match ask(&found) {
            Ok(status) => in_lines(&status),
            Err(_reported) => String::new(),
        };
        // Clears the terminal.
        if output::to_stdout(&format!("\x1b[H\x1b[2J{text}")) != ExitCode::SUCCESS {
            return Ok(ExitCode::FAILURE);
        }
        std::thread::sleep(EVERY);
    }
}

/// Where a daemon answers, and which pipeline it should be.
#[derive(Debug)]
struct Found {
    address: SocketAddr,
    pipeline: Option<Pipeline>,
}

impl Target {
    fn find(&self) -> Result<Found, ExitCode> {
        if let Some(address) = self.address {
            return Ok(Found {
                address,
                pipeline: None,
            });
        }
        let settings = ConfigFile::or_default(self.config.as_deref())
            .load()?
            .settings;
        let destination = settings.sink.chosen().destination();
        let (listen, source) = (settings.admin.listen, settings.consumer);
        let mut address = listen.ok_or_else(|| {
            super::fail(EXIT_CONFIG, "admin.listen is not set, so the daemon tells nobody its state; set it to 127.0.0.1:9464, for instance")
        })?;
        if address.ip().is_unspecified() {
            address.set_ip(match address.ip() {
                IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
                IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
            });
        }
        Ok(Found {
            address,
            pipeline: Some(Pipeline {
                stream: source.stream,
                durable: source.durable,
                destination,
            }),
        })
    }
}

fn parse_address(text: &str) -> Result<SocketAddr, &'static str> {
    crate::base::value::address::parse(text)
        .ok_or("it is not an address and a port, such as 127.0.0.1:9464")
}

fn ask(found: &Found) -> Result<Status, ExitCode> {
    let address = found.address;
    let unavailable = |why: &str| {
        let text = format!(
            "no daemon tells its state at {address}: {why}; if it does not run, the log says why, such as journalctl -u jetsink@NAME"
        );
        super::fail(EXIT_UNAVAILABLE, &text)
    };
    let answer = get(address).map_err(|error| unavailable(&error.to_string()))?;
    let body = answer
        .split_once("\r\n\r\n")
        .map(|(_, body)| body)
        .unwrap_or_default();
    let status: Status = serde_json::from_str(body)
        .map_err(|_| unavailable("another program answers, or another version of jetsink"))?;
    let (
        Pipeline {
            stream,
            durable,
            destination,
        },
        Some(own),
    ) = (&status.pipeline, &found.pipeline)
    else {
        return Ok(status);
    };
    if (&own.stream, &own.durable) != (stream, durable) {
        let other = format!("durable {durable} of stream {stream} answers");
        return Err(unavailable(&format!(
            "{other}; give each pipeline an admin.listen of its own"
        )));
    }
    // The names in the destination can depend on the environment of the daemon.
    if own.destination != *destination {
        output::to_stderr(&format!(
            "jetsink status: the daemon that answers at {address} writes {destination}, and this configuration {}; is it another pipeline?\n",
            own.destination
        ));
    }
    Ok(status)
}

fn get(address: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&address, REQUEST_TIMEOUT)?;
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    // With HTTP 1.0 the body ends with the connection.
    stream.write_all(format!("GET /status HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

/// The state for people. Subjects and errors come from strangers.
fn in_lines(status: &Status) -> String {
    let mut text = format!("{}\n", on_one_line(&status.verdict));
    for reason in status.reasons.iter().chain(&status.warnings) {
        let detail = if reason.detail.is_empty() {
            String::new()
        } else {
            format!(": {}", on_one_line(&reason.detail))
        };
        text.push_str(&format!(
            "  {} since {}{detail}\n    -> {}\n",
            reason.reason, reason.since, reason.remedy
        ));
    }
    let (flow, stream, pipeline) = (&status.flow, &status.stream, &status.pipeline);
    let or_never =
        |time: &Option<String>| time.clone().unwrap_or_else(|| "not since the start".into());
    let mut row =
        |name: &str, value: String| text.push_str(&format!("{name:<14}{}\n", on_one_line(&value)));
    row(
        "pipeline",
        format!(
            "durable {} of stream {} {}",
            pipeline.durable, pipeline.stream, pipeline.destination
        ),
    );
    row(
        "stored",
        format!(
            "{}/s, last {}",
            flow.stored_per_second,
            or_never(&flow.last_stored)
        ),
    );
    row("published", format!("{}/s", flow.published_per_second));
    row(
        "waiting",
        if status.knows_waiting() {
            flow.waiting.to_string()
        } else {
            "not known now".into()
        },
    );
    row(
        "stream",
        format!(
            "{}, {} bytes, {}, read {}",
            counted(stream.messages, "message"),
            stream.bytes,
            counted(stream.consumers, "consumer"),
            or_never(&stream.read)
        ),
    );
    let rejected: Vec<_> = status
        .dead_letters
        .last_hour
        .iter()
        .map(|(reason, count)| format!("{count} {reason}"))
        .collect();
    let rejected = if rejected.is_empty() {
        "none in the last hour".into()
    } else {
        format!(
            "{} in the last hour; {} wait for the dead-letter stream, and jetsink dlq ls shows the others",
            rejected.join(", "),
            status.dead_letters.waiting
        )
    };
    row("rejected", rejected);
    row("version", status.version.clone());
    if !status.history.stored.is_empty() {
        row("stored, 1 h", chart(&status.history.stored));
        row("waiting, 1 h", chart(&status.history.waiting));
    }
    for change in status.changes.iter().take(10) {
        text.push_str(&format!("{}  {}\n", change.at, on_one_line(&change.what)));
    }
    text
}

/// A chart in one line, with the highest value behind it.
fn chart(values: &[u64]) -> String {
    let most = values.iter().copied().max().unwrap_or(0);
    let group = values.len().div_ceil(COLUMNS).max(1);
    let bar = |values: &[u64]| {
        let value = values.iter().copied().max().unwrap_or(0);
        let height = usize::try_from(value.saturating_mul(7) / most.max(1)).unwrap_or(0);
        BARS.get(height).copied().unwrap_or(' ')
    };
    format!(
        "{} up to {most}",
        values.chunks(group).map(bar).collect::<String>()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chart_has_one_line_whatever_its_length() {
        assert_eq!(chart(&[0, 7, 14]), "▁▄█ up to 14");
        assert_eq!(chart(&[]), " up to 0");
        assert_eq!(
            chart(&vec![5; 360]).chars().count(),
            COLUMNS + " up to 5".len()
        );
    }
}
