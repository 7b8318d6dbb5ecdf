//! Settings of the stdout sink.

use std::sync::Arc;

use jetsink_base::value::Checks;
use jetsink_delivery::{BoxFuture, Sink};
use jetsink_disposition::{PartialOutages, Refusal};
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::{HeaderFilter, PayloadMode, Record, RecordContent, RecordEncoder};
use jetsink_sinks_contract::deletes::DeleteHandling;
use jetsink_sinks_contract::{
    Abilities, DeliveryNeeds, DestinationKind, FactsContext, KeyOrder, LateWrite, OpenError,
    Sharing, SinkAddress, SinkFacts, SinkInput, SinkSettings,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::StdoutSink;

/// Writes each message to standard output.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StdoutSettings {
    /// What is written for a message: the `full` record with subject, headers and payload, only the
    /// `payload`, or its `raw` bytes, as for lines of text. See docs/reference/formats.md#records.
    pub(crate) record: RecordContent,
    /// How a full record holds the payload. See docs/reference/formats.md#payloads.
    pub(crate) payload_mode: PayloadMode,
    /// Headers that a full record keeps although their names look like those of credentials.
    /// See docs/reference/formats.md#credentials-in-headers. Example: `["Token-Count"]`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) keep_headers: Vec<String>,
}

impl StdoutSettings {
    pub(crate) fn encoder(&self) -> RecordEncoder {
        RecordEncoder::new(self.record, self.payload_mode)
            .with_header_filter(HeaderFilter::keeping(&self.keep_headers))
    }
}

impl SinkSettings for StdoutSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        checks.header_names("keep_headers", &self.keep_headers);
        if self.record != RecordContent::Full {
            checks.needs_bodies("record", "record = \"full\"");
        }
    }

    fn omits_header(&self, name: &str) -> bool {
        self.record != RecordContent::Full || HeaderFilter::keeping(&self.keep_headers).omits(name)
    }

    fn facts(&self, _pipeline: &FactsContext<'_>) -> SinkFacts {
        SinkFacts {
            destination: "to standard output".into(),
            address: SinkAddress::new("stdout", Vec::new()),
            kind: DestinationKind::Plain,
            sharing: Sharing::StandardOutput,
            has_lasting_effects: false,
            key: None,
            ledger: None,
            // The lines that a reader has left unread must come before newer ones in the next run. They have
            // no key, so none waits within a run.
            key_order: KeyOrder::InEachDaemon,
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

    fn abilities(&self) -> Abilities<'_> {
        Abilities {
            shorthand: Some(self),
            ..Abilities::default()
        }
    }

    fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        let mut line = Vec::new();
        self.encoder().write_record(record, &mut line)?;
        let mut input = SinkInput::default();
        input.add("record", line);
        Ok(input)
    }

    fn open<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        let opened = StdoutSink::new(self.clone());
        Box::pin(async move {
            opened
                .map(|sink| Arc::new(sink) as _)
                .map_err(|error| OpenError::Refused(error.into()))
        })
    }
}
