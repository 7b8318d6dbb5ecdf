//! The append sink: one line for each message, in one file.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::value::{Checks, is_not_set};
use jetsink_delivery::{BoxFuture, Guarantee, Sink, SinkProfile, Turn, WriteBatch, WriteReport};
use jetsink_disposition::{Destination, Fault, PartialOutages, Refusal};
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::{PayloadMode, Record, RecordContent, RecordEncoder};
use jetsink_sinks_contract::deletes::DeleteHandling;
use jetsink_sinks_contract::{
    DeliveryNeeds, DestinationKind, FactsContext, KeyOrder, LateWrite, OpenError, Sharing,
    SinkAddress, SinkFacts, SinkSettings,
};
use jetsink_sinks_kit::driver::{self, Call, Grouping, Writer};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::fs::File;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::Mutex;

/// `[sink.append]`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AppendSettings {
    /// The file. Required.
    #[serde(skip_serializing_if = "is_not_set")]
    pub path: PathBuf,
}

impl SinkSettings for AppendSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        checks.path(
            "path",
            &mut self.path,
            "write the file that gets the messages",
        );
    }

    fn facts(&self, _pipeline: &FactsContext<'_>) -> SinkFacts {
        SinkFacts {
            destination: format!("into {}", self.path.display()),
            address: SinkAddress::of_path("append", &self.path, None),
            kind: DestinationKind::Plain,
            sharing: Sharing::OneWriter,
            // It does not recognize a message that it has stored.
            has_lasting_effects: true,
            key: None,
            ledger: None,
            key_order: KeyOrder::Ignored,
            late_write: LateWrite::Harmless,
            deletes: DeleteHandling::STORED,
            decisive_settings: Vec::new(),
            keys_reading_body: Vec::new(),
            key_values: Vec::new(),
            misreadings: Vec::new(),
            partial_outages: PartialOutages::default(),
            delivery: DeliveryNeeds::default(),
        }
    }

    fn open<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        Box::pin(async move {
            let opened = File::options()
                .create(true)
                .append(true)
                .open(&self.path)
                .await;
            let file = opened.map_err(|error| {
                OpenError::Down(format!("cannot open {}: {error}", self.path.display()).into())
            })?;
            Ok(Arc::new(AppendSink {
                output: Mutex::new(Output { file, torn: false }),
            }) as _)
        })
    }
}

struct AppendSink {
    output: Mutex<Output>,
}

struct Output {
    file: File,
    /// A write failed or was given up: the file may end within a line.
    torn: bool,
}

impl AppendSink {
    async fn append(&self, lines: &[u8]) -> Result<(), Fault> {
        let mut output = self.output.lock().await;
        let is_torn = std::mem::replace(&mut output.torn, true);
        let written: io::Result<()> = async {
            if is_torn {
                output.file.write_all(b"\n").await?;
            }
            output.file.write_all(lines).await?;
            output.file.flush().await?;
            output.file.sync_data().await
        }
        .await;
        output.torn = written.is_err();
        written.map_err(|error| Fault::sink_down(format!("cannot write the file: {error}")))
    }
}

impl Writer for AppendSink {
    type Request = (RecordEncoder, Vec<u8>);

    fn grouping(&self) -> Grouping {
        Grouping::Batch
    }

    fn begin(&self, _messages: &[&Record]) -> Self::Request {
        (
            RecordEncoder::new(RecordContent::Full, PayloadMode::JsonOnly),
            Vec::new(),
        )
    }

    /// A record that can never be stored is refused, and becomes a dead letter.
    fn encode(
        &self,
        (encoder, lines): &mut Self::Request,
        record: &Record,
    ) -> Result<Destination, Refusal> {
        encoder
            .write_record(record, lines)
            .map(|()| Destination::default())
    }

    /// Returns only when a power cut can lose nothing.
    fn store<'a>(
        &'a self,
        (_, lines): &'a mut Self::Request,
        _call: &'a Call<'a>,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(self.append(lines))
    }
}

impl Sink for AppendSink {
    fn profile(&self) -> SinkProfile {
        SinkProfile::new("append", Guarantee::AtLeastOnce)
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        Box::pin(driver::write(self, batch, turn))
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(self.append(b""))
    }

    fn close(&self, _deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        Box::pin(self.append(b""))
    }
}

#[cfg(test)]
mod tests {
    use jetsink_conformance::Rig;
    use jetsink_message::envelope::Envelope;
    use jetsink_sinks_kit::conformance::{large_message, message};

    use super::*;

    /// The sequences in the file, line by line.
    fn stored(path: &std::path::Path) -> Vec<u64> {
        let text = std::fs::read_to_string(path).unwrap();
        let records = text
            .lines()
            .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok());
        records
            .map(|record| record["stream_sequence"].as_u64().unwrap())
            .collect()
    }

    #[tokio::test]
    async fn append_conforms() {
        jetsink_conformance::run(async || {
            let folder = tempfile::tempdir().unwrap();
            let settings = AppendSettings {
                path: folder.path().join("messages"),
            };
            Rig {
                sink: settings
                    .open(&SourceNames::shared("ORDERS", "sink"))
                    .await
                    .unwrap(),
                stored: Box::new(move || stored(&folder.path().join("messages"))),
                ordered: true,
                refused: Some(Envelope {
                    payload: "no JSON".into(),
                    ..message(3)
                }),
                largest: large_message(2, 8 << 20),
            }
        })
        .await;
    }
}
