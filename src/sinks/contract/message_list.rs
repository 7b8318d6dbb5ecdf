//! What `jetsink run --load-again` needs of a sink that lists its stored messages apart from its data,
//! as in a ledger or an index. Such a sink skips the listed messages, even if their data is gone.

use jetsink_delivery::BoxFuture;
use jetsink_message::envelope::SourceNames;

use super::OpenError;

/// What is left of the data of the listed messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListedData {
    /// With these settings, the data itself shows the sink which messages it has.
    NotListed,
    /// The destination is missing or empty.
    Gone,
    /// jetsink cannot see the data, for this reason.
    Unseen(String),
    /// A load would skip or double messages. The text has the remedy.
    Obstructs(String),
}

pub trait MessageList: Sync {
    /// Changes nothing.
    fn listed_data<'a>(
        &'a self,
        source: &'a SourceNames,
    ) -> BoxFuture<'a, Result<ListedData, OpenError>>;

    /// Removes at least the messages from this sequence on from the list, and none of their data.
    /// It is called only after [`ListedData::Gone`], with 0, or after [`ListedData::Unseen`].
    fn forget<'a>(
        &'a self,
        _source: &'a SourceNames,
        _first: u64,
    ) -> BoxFuture<'a, Result<(), OpenError>> {
        Box::pin(std::future::ready(Ok(())))
    }
}
