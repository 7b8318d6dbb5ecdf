//! Finds data files in which the sink would recognize no message, such as those of a compaction job.
//! The sink looks only at objects with its own names, in the directories of its `partition`.

use std::time::Duration;

use futures_util::StreamExt as _;
use jetsink_base::clock::Timestamp;
use jetsink_base::text::on_one_line;
use jetsink_message::envelope::SourceNames;
use jetsink_message::record::RecordContent;
use jetsink_sinks_contract::UnrecognizedContents;
use jetsink_sinks_kit::format::{FileFormat, is_text};
use tokio::time::timeout;

use super::name::{Name, StreamTag};
use super::settings::ObjectStoreSettings;
use super::store::Store;
use super::trial::PAGE_SIZE;

const LISTING_TIMEOUT: Duration = Duration::from_secs(3);

impl ObjectStoreSettings {
    /// Lists one page, and downloads nothing.
    pub(crate) async fn foreign_files(
        &self,
        source: &SourceNames,
        stream_created: Timestamp,
    ) -> Option<UnrecognizedContents> {
        let store = Store::open_to_read(self).ok()?;
        let mut listed = store.client().list(Some(&store.root)).take(PAGE_SIZE);
        let stream = StreamTag::of(&source.stream, stream_created.0);
        let own_depth = store.root.parts().count() + self.partition.depth() + 1;
        let extension = self.extension();
        let search = async {
            let mut foreign = None;
            while let Some(object) = listed.next().await {
                let path = object.ok()?.location;
                let example = on_one_line(path.as_ref());
                let file_name = path.filename().unwrap_or_default();
                let is_own = Name::parse(file_name).is_some_and(|name| name.stream() == stream);
                let is_elsewhere = path.parts().count() != own_depth;
                let found = file_name.split_once('.').map(|(_, found)| found);
                if is_own && !is_elsewhere && found != Some(&extension) {
                    return Some(UnrecognizedContents::OtherFormat { example });
                }
                if (is_own && is_elsewhere) || is_foreign(file_name, self.record) {
                    foreign.get_or_insert(UnrecognizedContents::ForeignFiles { example });
                }
            }
            foreign
        };
        timeout(LISTING_TIMEOUT, search).await.ok()?
    }
}

/// Query engines skip the names that begin with a dot or an underscore.
fn is_foreign(file_name: &str, record: RecordContent) -> bool {
    let has_data = match record {
        RecordContent::Raw => is_text(file_name),
        RecordContent::Full | RecordContent::Payload => FileFormat::of(file_name).is_some(),
    };
    has_data && !file_name.starts_with(['.', '_']) && Name::parse(file_name).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_visible_data_file_with_another_name_is_foreign() {
        let own = "00000000000000001500-00000000000000001001-6a3b12c4-1f0e9d8c7b6a5948.parquet";
        for (name, expected) in [
            ("part-0.snappy.parquet", true),
            ("2027-01.ndjson.gz", true),
            (own, false),
            ("README.txt", false),
            ("manifest.json", false),
            ("_checkpoint.parquet", false),
        ] {
            assert_eq!(is_foreign(name, RecordContent::Full), expected, "{name}");
        }
        assert!(is_foreign("all.txt.gz", RecordContent::Raw));
    }
}
