//! Lists the files of messages. Their names identify the messages, also with `record = "payload"`.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;
use std::sync::Arc;

use jetsink_delivery::BoxFuture;
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::RecordContent;
use jetsink_sinks_contract::{ReadBack, ReadBackError, ReadScope, RecordVisitor};
use jetsink_sinks_kit::disk::walk::{cannot_read, each_directory, each_file, unless_gone};
use jetsink_sinks_kit::disk::{OutputDirectory, stream_prefix};
use serde::de::IgnoredAny;
use tokio::task::block_in_place;

use super::FilesSettings;
use super::dedup::identity_in_name;

/// Reads a directory with one file for every message.
#[derive(Debug)]
pub(super) struct FilesReader {
    directory: OutputDirectory,
    source: Arc<SourceNames>,
    stream_prefix: String,
    record: RecordContent,
}

impl FilesReader {
    pub(super) fn new(
        settings: &FilesSettings,
        source: &SourceNames,
    ) -> Result<Self, ReadBackError> {
        settings.as_directory().check_readable(source)?;
        Ok(Self {
            directory: settings.as_directory(),
            source: SourceNames::shared(&source.stream, &source.consumer),
            stream_prefix: stream_prefix(&source.stream),
            record: settings.record,
        })
    }

    fn read_directory(
        &self,
        directory: &Path,
        scope: &ReadScope,
        visitor: &mut dyn RecordVisitor,
    ) -> Result<(), ReadBackError> {
        each_file(directory, &mut |name| {
            let identity = identity_in_name(name, &self.stream_prefix, self.record);
            let Some(identity) = identity.filter(|found| scope.sequences.contains(&found.sequence))
            else {
                return Ok(());
            };
            let path = directory.join(name);
            match unless_gone(self.is_complete(&path))
                .map_err(|cause| cannot_read(&path, &cause))?
            {
                Some(true) => visitor.record(identity.into()),
                Some(false) => {
                    visitor.note_destroyed(format!("{} is not a complete record", path.display()));
                }
                None => {}
            }
            Ok(())
        })
    }

    /// A payload can be any bytes, so only a full record shows that it was truncated.
    fn is_complete(&self, path: &Path) -> io::Result<bool> {
        if self.record != RecordContent::Full {
            return Ok(true);
        }
        match serde_json::from_reader::<_, IgnoredAny>(BufReader::new(File::open(path)?)) {
            Err(error) if error.is_io() => Err(error.into()),
            parsed => Ok(parsed.is_ok()),
        }
    }
}

impl ReadBack for FilesReader {
    fn is_local(&self) -> bool {
        true
    }

    fn read<'a>(
        &'a mut self,
        scope: &'a ReadScope,
        visitor: &'a mut dyn RecordVisitor,
    ) -> BoxFuture<'a, Result<(), ReadBackError>> {
        Box::pin(async move {
            block_in_place(|| {
                each_directory(&self.directory, &self.source, &mut |directory| {
                    self.read_directory(directory, scope, visitor)
                })
            })
        })
    }
}
