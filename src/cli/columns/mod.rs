//! `jetsink columns`: samples the stream without consuming it, and proposes `columns` with types.

mod proposal;
mod shape;
#[cfg(test)]
mod tests;
mod transform;

use std::sync::Arc;
use std::time::Duration;

use clap::Args;

use self::proposal::Sample;
use self::transform::SampleTransform;
use super::{ConfigFile, Done, EXIT_CONFIG, EXIT_UNAVAILABLE, block_on, connect, fail, output};
use crate::base::error::chain;
use crate::base::subject::{partition_of, without_partition};
use crate::base::text::counted;
use crate::config::Settings;
use crate::nats::{ApiError, Connection, NatsError, StreamPages, StreamReader};

const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// If the newest sequences have too few messages, an earlier range is this many times longer.
const WIDENING: u64 = 8;

#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    file: ConfigFile,
    /// How many messages to read
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..))]
    messages: u64,
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let loaded = arguments.file.load()?;
    let mut settings = loaded.settings;
    let section = format!("sink.{}", settings.sink.name());
    let table = format!("{section}.table");
    if !loaded
        .effective
        .entries()
        .iter()
        .any(|entry| entry.path == table)
    {
        let name = settings.sink.name();
        let text = format!("the {name} sink has no table; choose a database as sink.type");
        return Err(fail(EXIT_CONFIG, &text));
    }
    let encryption = &settings.gate.encryption;
    if let Some(index) = encryption.rule_within(&settings.consumer.filter_subjects) {
        let text = format!(
            "encryption.rules[{index}] encrypts bodies of this durable, so no column can read them; columns can take the subject and headers"
        );
        return Err(fail(EXIT_CONFIG, &text));
    }
    let transform =
        SampleTransform::open(&settings).map_err(|error| fail(EXIT_CONFIG, &chain(&error)))?;
    let sample = block_on(async {
        let connection = connect(&mut settings, "columns", Arc::new(())).await?;
        let sample = read(&connection, &settings, &transform, arguments.messages).await;
        connection.close(CLOSE_TIMEOUT).await;
        sample
    })?;
    let sample = sample.map_err(|error| fail(EXIT_UNAVAILABLE, &chain(&error)))?;
    let stream = &settings.consumer.stream;
    if sample.messages() == 0 {
        let remedy = if transform.is_off() {
            "; publish some first"
        } else {
            " that passes the transform; jetsink explain shows what it does with a message"
        };
        let text = format!("stream {stream} has no message with a body for this durable{remedy}");
        return Err(fail(EXIT_UNAVAILABLE, &text));
    }
    Ok(output::to_stdout(&format!(
        "\n# From {} of stream {stream}. Check the types before jetsink creates the table.\n[{section}.columns]\n{}",
        counted(sample.messages(), "message"),
        sample.proposal()
    )))
}

/// Reads recent messages. Each filter subject of the durable gets the same share.
async fn read(
    connection: &Connection,
    settings: &Settings,
    transform: &SampleTransform,
    messages: u64,
) -> Result<Sample, NatsError> {
    let stream = &settings.consumer.stream;
    let (_, state) = StreamPages::open(connection, stream).await?;
    let reader = StreamReader::new(connection, stream);
    let mut filters = settings.consumer.filter_subjects.clone();
    if filters.is_empty() {
        filters.push(">".into());
    }
    let is_partitioned = settings.partitioned.is_some();
    if is_partitioned {
        filters
            .iter_mut()
            .for_each(|filter| filter.insert_str(0, "*."));
    }
    let share = messages.div_ceil(filters.len().try_into().unwrap_or(u64::MAX));
    let mut sample = Sample::default();
    for filter in filters {
        let mut wanted = share;
        let mut length = share;
        let mut end = state.last.saturating_add(1);
        while wanted > 0 && end > state.first {
            let start = end.saturating_sub(length).max(state.first);
            let mut next = start;
            while wanted > 0 {
                let mut message = match reader.next(next, &filter).await {
                    Ok(message) if message.sequence < end => message,
                    Ok(_) | Err(ApiError::MessageNotFound) => break,
                    Err(error) => return Err(error.into()),
                };
                next = message.sequence + 1;
                if is_partitioned {
                    let partition = partition_of(&message.subject);
                    message.subject = without_partition(message.subject, partition);
                }
                let stored_at = message.stored_at;
                if let Some(body) = transform.body(message) {
                    sample.add(&body, stored_at);
                }
                wanted -= 1;
            }
            end = start;
            length = length.saturating_mul(WIDENING);
        }
    }
    Ok(sample)
}
