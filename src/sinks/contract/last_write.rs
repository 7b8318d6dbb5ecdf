//! Destinations in which the last write wins, even if its message is older.

use jetsink_delivery::BoxFuture;
use jetsink_message::record::Record;

/// Tells a redrive which messages overwrite each other. It writes nothing.
pub trait LastWriteWins: Send + Sync {
    /// A hash of what the record overwrites, such as a URL. `None`: it overwrites nothing.
    fn target(&self, record: &Record) -> Option<u64>;

    /// False if the destination says that it keeps all records of this target.
    fn applies_to<'a>(&'a mut self, _record: &'a Record) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(true))
    }

    /// True if the destination says that it has never had a value for the record's target.
    fn was_never_written<'a>(&'a mut self, _record: &'a Record) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Whether a write changes only a part of its target, as PATCH does. A newer write then does
    /// not make up for a missing older write.
    fn is_partial(&self) -> bool {
        false
    }

    /// Whether all messages of one subject have the same target.
    fn follows_from_subject(&self) -> bool {
        false
    }

    /// False if records with different targets can get the same hash, because a secret is missing.
    fn is_exact(&self) -> bool {
        true
    }
}

impl<F: Fn(&Record) -> Option<u64> + Send + Sync> LastWriteWins for F {
    fn target(&self, record: &Record) -> Option<u64> {
        self(record)
    }
}

/// The targets of a sink that computes them from a template.
pub struct TemplateTargets<F> {
    /// Computes [`LastWriteWins::target`]. `None` if the template is in an unreadable secret.
    pub target: Option<F>,
    pub is_partial: bool,
    pub follows_from_subject: bool,
}

impl<F: Fn(&Record) -> Option<u64> + Send + Sync> LastWriteWins for TemplateTargets<F> {
    fn target(&self, record: &Record) -> Option<u64> {
        self.target
            .as_ref()
            .map_or(Some(0), |target| target(record))
    }

    fn is_partial(&self) -> bool {
        self.is_partial
    }

    fn follows_from_subject(&self) -> bool {
        self.follows_from_subject
    }

    fn is_exact(&self) -> bool {
        self.target.is_some()
    }
}
