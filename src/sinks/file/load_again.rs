//! Forgets the indexes of a directory whose segments are gone, so that the sink stores their messages
//! again.

use std::path::PathBuf;

use jetsink_delivery::BoxFuture;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::{ListedData, MessageList, OpenError, ReadBackError};
use jetsink_sinks_kit::disk::walk::{each_directory, each_file};
use jetsink_sinks_kit::disk::{LockedDirectory, Owner};
use tokio::task::spawn_blocking;

use super::FileSettings;
use super::forgotten::FORGOTTEN_FILE;

impl MessageList for FileSettings {
    fn listed_data<'a>(
        &'a self,
        source: &'a SourceNames,
    ) -> BoxFuture<'a, Result<ListedData, OpenError>> {
        self.in_background(source, |settings, source| {
            let example = settings.any_file(source);
            let example = example.map_err(|error| OpenError::Down(error.to_string().into()))?;
            Ok(example.map_or(ListedData::Gone, |example| {
                ListedData::Obstructs(format!(
                    "the output directory has files such as {}, and a load would double their messages; move the \
                     files away first. To add only the missing messages, run jetsink audit with this file or these flags",
                    example.display()
                ))
            }))
        })
    }

    fn forget<'a>(
        &'a self,
        source: &'a SourceNames,
        _first: u64,
    ) -> BoxFuture<'a, Result<(), OpenError>> {
        self.in_background(source, Self::remove_indexes)
    }
}

impl FileSettings {
    fn in_background<T: Send + 'static>(
        &self,
        source: &SourceNames,
        work: fn(&Self, &SourceNames) -> Result<T, OpenError>,
    ) -> BoxFuture<'static, Result<T, OpenError>> {
        let settings = self.clone();
        let source = SourceNames::shared(&source.stream, &source.consumer);
        Box::pin(async move {
            let done = spawn_blocking(move || work(&settings, &source)).await;
            done.map_err(|error| OpenError::Refused(error.into()))?
        })
    }

    /// Any visible file counts, since a job can have renamed or merged the segments.
    fn any_file(&self, source: &SourceNames) -> Result<Option<PathBuf>, ReadBackError> {
        let mut example = None;
        each_directory(&self.as_directory(), source, &mut |directory| {
            each_file(directory, &mut |name| {
                example.get_or_insert_with(|| directory.join(name));
                Ok(())
            })
        })?;
        Ok(example)
    }

    fn remove_indexes(&self, source: &SourceNames) -> Result<(), OpenError> {
        let owner = Owner::new(source, &self.as_directory());
        let locked = LockedDirectory::open(&self.directory, source, &owner)?;
        for name in locked.state_dir.files()? {
            if name.ends_with(".index") || name == FORGOTTEN_FILE {
                locked.state_dir.remove(&name)?;
            }
        }
        Ok(locked.state_dir.sync()?)
    }
}
