//! `--to stream:NAME/SUBJECT`: another stream of the same servers. `nats://HOST/NAME/SUBJECT` also names
//! its server.

use jetsink_base::value::InvalidValue;
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};

use super::settings::NatsSettings;

impl Shorthand for NatsSettings {
    fn forms(&self) -> Forms {
        Forms {
            formats: Forms::ONLY_TEXT,
            ..Forms::new(
                "stream:NAME/SUBJECT, nats://HOST/STREAM/SUBJECT",
                &["stream", "nats", "tls"],
            )
        }
    }

    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue> {
        if address.text.starts_with("stream:") {
            return of_stream(address.rest()).ok_or_else(|| {
                InvalidValue::new(
                    "names no subject for the copies",
                    "write it like 'stream:ARCHIVE/archive.{subject}'",
                )
            });
        }
        let (_, path) = address.rest().split_once('/').unwrap_or_default();
        // Otherwise the rest of a password with a slash would become the name of the stream.
        let destination = of_stream(path).filter(|_| !path.contains('@'));
        let server = address.text.strip_suffix(&format!("/{path}"));
        let (destination, server) = destination.zip(server).ok_or_else(|| {
        InvalidValue::new(
            "needs the stream and the subject for the copies after its server",
            "write it like 'nats://hub:4222/ARCHIVE/archive.{subject}'; for a login, add a setting such as \
             --set sink.nats.credentials_file=FILE",
        )
    })?;
        Ok(destination.with_setting("servers", server))
    }
}

/// Reads `NAME/SUBJECT`.
fn of_stream(path: &str) -> Option<Destination> {
    let (stream, subject) = path.split_once('/')?;
    Some(
        Destination::new(path.to_owned())
            .with("stream", stream)
            .with("subject", subject),
    )
}
