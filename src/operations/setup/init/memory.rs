//! Gives new pipelines smaller batches if their directory would need too much memory
//! (docs/guides/pipelines.md#memory).

use jetsink_base::value::ByteSize;
use jetsink_config::{Entry, Loaded, Origin, Settings};
use jetsink_pipeline::memory::Peak;

use crate::setup::columns::Setting;
use crate::setup::flags::Document;

/// The default limit of the Helm chart.
pub const TARGET_BYTES: usize = 512 << 20;
/// The values of `batch_bytes` to try. With less than the last, a single message of the usual
/// `max_payload` would fill a pipeline.
const BATCH_BYTES: [usize; 6] = [16 << 20, 8 << 20, 4 << 20, 2 << 20, 1 << 20, 512 << 10];
/// A small message needs about this much memory, which `batch_bytes` does not count.
const BYTES_PER_MESSAGE: usize = 1024;
/// Rejected messages wait only for their dead letters, so a part of a batch is enough for them.
const PARKED_PARTS_PER_BATCH: usize = 4;

/// A file that is about to be written.
pub struct NewPipeline {
    pub name: String,
    /// The sections that the shared file does not have.
    pub document: Document,
    /// Its settings, with those that it inherits.
    pub loaded: Loaded,
    pub has_smaller_batches: bool,
}

/// Halves the batches of the new pipelines until the directory fits, and returns its peak.
pub fn fit(existing: &[&Settings], new: &mut [NewPipeline]) -> Peak {
    let peak = |new: &[NewPipeline]| {
        let new = new.iter().map(|pipeline| &pipeline.loaded.settings);
        Peak::of(existing.iter().copied().chain(new))
    };
    for batch_bytes in BATCH_BYTES {
        if peak(new).bytes <= TARGET_BYTES {
            break;
        }
        for pipeline in &mut *new {
            pipeline.limit_batches(batch_bytes);
        }
    }
    new.iter_mut()
        .filter(|pipeline| pipeline.has_smaller_batches)
        .for_each(NewPipeline::write_limits);
    peak(new)
}

impl NewPipeline {
    /// The settings of `[delivery]` that come from a flag, a variable or the shared file.
    fn chosen_delivery(&self) -> impl Iterator<Item = (&str, &Entry)> {
        let entries = self.loaded.effective.entries().iter();
        let written = entries.filter(|entry| matches!(entry.origin, Origin::Written(_)));
        written.filter_map(|entry| Some((entry.path.strip_prefix("delivery.")?, entry)))
    }

    fn is_chosen(&self, key: &str) -> bool {
        self.chosen_delivery().any(|(chosen, _)| chosen == key)
    }

    fn limit_batches(&mut self, batch_bytes: usize) {
        if self.is_chosen("batch_bytes") || self.loaded.settings.delivery.batch_bytes <= batch_bytes
        {
            return;
        }
        self.has_smaller_batches = true;
        self.loaded.settings.delivery.batch_bytes = batch_bytes;
        if !self.is_chosen("parked_bytes") {
            self.loaded.settings.delivery.parked_bytes = batch_bytes / PARKED_PARTS_PER_BATCH;
        }
    }

    fn write_limits(&mut self) {
        // A section is inherited whole, so the new one must repeat what the shared file has.
        let chosen: Vec<_> = self
            .chosen_delivery()
            .filter_map(|(key, entry)| {
                Some(Setting::new(key, toml::Value::try_from(&entry.value).ok()?))
            })
            .collect();
        let section = self.document.section("delivery");
        for setting in chosen {
            section.add_default(setting);
        }
        section.comment("Smaller batches, so that all pipelines fit in memory together.");
        section.comment("This section replaces any [delivery] of the shared file.");
        let delivery = &self.loaded.settings.delivery;
        for (key, bytes) in [
            ("batch_bytes", delivery.batch_bytes),
            ("parked_bytes", delivery.parked_bytes),
        ] {
            section.add_default(Setting::new(key, ByteSize::of(bytes).to_string()));
        }
        let batch_size = delivery.batch_bytes / BYTES_PER_MESSAGE;
        if batch_size < delivery.batch_size {
            let batch_size = i64::try_from(batch_size).unwrap_or(i64::MAX);
            section.add_default(Setting::new("batch_size", batch_size));
        }
    }
}
