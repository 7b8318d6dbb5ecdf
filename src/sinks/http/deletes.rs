//! Which messages become DELETE requests.

use jetsink_disposition::Refusal;
use jetsink_message::expression::Expression;
use jetsink_message::record::{FieldPath, Record};
use jetsink_sinks_contract::deletes::BucketDeletes;

use super::settings::{Batching, HttpSettings, Method};
use super::url::UrlTemplate;

impl HttpSettings {
    /// `delete_when`, unless it only turns DELETEs off.
    pub(super) fn delete_condition(&self) -> Option<&Expression> {
        let condition = self.delete_when.as_ref();
        condition.filter(|condition| condition.to_string().trim() != "false")
    }

    /// Whether a key-value bucket goes out with PUT or PATCH. With POST, its deletes would be lost.
    pub(crate) fn overwrites_keys_of_bucket(&self) -> bool {
        self.is_of_bucket && self.method != Method::Post
    }

    pub(super) fn is_delete(&self, url: &UrlTemplate, record: &Record) -> Result<bool, Refusal> {
        if record.is_delete() && self.bucket_deletes_at(url) == BucketDeletes::Applied {
            return Ok(true);
        }
        let Some(condition) = self.delete_condition() else {
            return Ok(false);
        };
        condition.holds(record).map_err(|failure| {
            Refusal::by_sink(format!("sink.http.delete_when: {}", failure.in_condition()))
        })
    }

    /// A sink whose URL is in an unreadable secret cannot open, and so deletes nothing.
    pub(crate) fn bucket_deletes(&self) -> BucketDeletes {
        let url = self.url_template();
        url.map_or(BucketDeletes::Stored, |url| self.bucket_deletes_at(&url))
    }

    pub(super) fn bucket_deletes_at(&self, url: &UrlTemplate) -> BucketDeletes {
        let is_mirror = match self.delete_when {
            Some(_) => self.delete_condition().is_some(),
            None => self.method != Method::Post || self.has_delete_url(),
        };
        let key = url.key_template();
        let Some((setting, url)) = key.filter(|_| self.is_of_bucket && is_mirror) else {
            return BucketDeletes::Stored;
        };
        // Several keys can patch one resource, and a DELETE would remove the parts of them all.
        let may_be_shared =
            self.method == Method::Patch && !url.paths().any(FieldPath::identifies_subject);
        match BucketDeletes::by_templates(&[(setting, url)]) {
            BucketDeletes::Applied if self.batch != Batching::None => BucketDeletes::Lost("batch"),
            BucketDeletes::Applied if may_be_shared => BucketDeletes::Lost(setting),
            deletes @ (BucketDeletes::Stored | BucketDeletes::Applied | BucketDeletes::Lost(_)) => {
                deletes
            }
        }
    }

    /// The values that choose the URL and the method of a message.
    pub(crate) fn addressing_paths(&self) -> Vec<FieldPath> {
        let of_method = self.delete_when.iter().flat_map(Expression::paths);
        let mut paths = Vec::from_iter(of_method.cloned());
        if let Ok(url) = self.url_template() {
            let templates = url.templates();
            paths.extend(templates.flat_map(|(_, url)| url.paths().cloned()));
        }
        paths
    }
}
