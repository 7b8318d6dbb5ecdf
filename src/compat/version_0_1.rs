//! Settings of version 0.1.0 that have moved since. Every configuration of that version still starts.

use crate::sinks::file::Layout;
use crate::sinks::files::FilesSettings;
use crate::sinks::{SinkTable, SinkType};

impl SinkTable {
    /// Version 0.1.0 wrote `sink.file.layout = "one_file_per_message"`. Today that is a sink of its own. Returns advice for
    /// the operator.
    pub fn replace_old_settings(&mut self) -> Option<&'static str> {
        if self.kind != SinkType::file || self.file.layout != Some(Layout::OneFilePerMessage) {
            return None;
        }
        let old = std::mem::take(&mut self.file);
        self.files = FilesSettings {
            directory: old.directory,
            record: old.record,
            payload_mode: old.payload_mode,
            partition: old.partition,
        };
        self.kind = SinkType::files;
        Some(
            "sink.file.layout is a setting of version 0.1.0 and still works; today write sink.type = \"files\" and rename \
             [sink.file] to [sink.files], with directory, record, payload_mode and partition only",
        )
    }
}
