//! `[sink.custom]`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use jetsink_base::value::Checks;
use jetsink_delivery::{BoxFuture, Sink};
use jetsink_diagnostics::{Code, Finding};
use jetsink_disposition::{PartialOutages, Refusal};
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::Record;
use jetsink_sinks_contract::deletes::DeleteHandling;
use jetsink_sinks_contract::{
    DeliveryNeeds, DestinationCheck, DestinationKind, FactsContext, KeyOrder, LateWrite, OpenError,
    Sharing, SinkAddress, SinkFacts, SinkInput, SinkSettings,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Driver;
use super::opener::registered;
use super::typed_settings::UnfitSettings;

const NO_OPENER: &str = "this program has no custom sink; run the file with the program that has it \
    (docs/guides/writing-a-sink.md)";

/// The settings of a sink of your own, which your program reads. jetsink never shows or records their
/// values. In a text, `{instance}` and `{partition}` are replaced. See docs/guides/writing-a-sink.md.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(extend("additionalProperties" = { "writeOnly": true }))]
pub struct CustomSettings(BTreeMap<String, Value>);

impl CustomSettings {
    fn to_value(&self) -> Value {
        Value::from_iter(self.0.clone())
    }
}

impl SinkSettings for CustomSettings {
    fn check_values(&mut self, checks: &mut Checks<'_>) {
        for (key, value) in &mut self.0 {
            if let Value::String(text) = value
                && (text.contains("{instance}") || text.contains("{partition}"))
            {
                checks.replace_instance(key, text);
            }
        }
        let checked = registered().map(|opener| opener.check(&self.to_value()));
        if let Some(Err(UnfitSettings { key, cause })) = checked {
            let remedy = "write the settings that the sink of this program takes";
            checks.refuse(key.as_deref().unwrap_or_default(), cause, remedy);
        }
    }

    /// Only the program knows what its sink does, so these are the cautious answers.
    fn facts(&self, _pipeline: &FactsContext<'_>) -> SinkFacts {
        SinkFacts {
            destination: "to the destination of sink.custom".to_owned(),
            address: SinkAddress::unknown("custom"),
            kind: DestinationKind::Plain,
            sharing: Sharing::OneWriter,
            has_lasting_effects: true,
            key: None,
            ledger: None,
            key_order: KeyOrder::InEachDaemon,
            late_write: LateWrite::Harmless,
            deletes: DeleteHandling::STORED,
            decisive_settings: Vec::new(),
            keys_reading_body: Vec::new(),
            key_values: Vec::new(),
            misreadings: Vec::new(),
            partial_outages: PartialOutages {
                looks_like_bad_messages: true,
                has_subjects_as_keys: true,
                ..PartialOutages::default()
            },
            delivery: DeliveryNeeds::default(),
        }
    }

    fn input(&self, record: &Record) -> Result<SinkInput, Refusal> {
        let mut input = SinkInput::default();
        input.add("subject", &record.subject);
        for (name, value) in record.headers.iter() {
            input.add_header(name, value);
        }
        input.add("payload", &record.payload);
        Ok(input)
    }

    fn check_destination<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, DestinationCheck> {
        let seen = "the custom sink is not checked, since opening it can change its destination";
        Box::pin(std::future::ready(DestinationCheck {
            findings: vec![Finding::info(Code::NotSeen, seen)],
            ..DestinationCheck::default()
        }))
    }

    fn open<'a>(
        &'a self,
        _source: &'a Arc<SourceNames>,
    ) -> BoxFuture<'a, Result<Arc<dyn Sink>, OpenError>> {
        Box::pin(async move {
            let opener = registered().ok_or_else(|| OpenError::Refused(NO_OPENER.into()))?;
            let driver = Driver::new(opener, self.to_value());
            let opened = driver.probe().await;
            opened.map_err(|fault| OpenError::Down((&fault).into()))?;
            Ok(Arc::new(driver) as _)
        })
    }
}

impl fmt::Debug for CustomSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_set().entries(self.0.keys()).finish()
    }
}
