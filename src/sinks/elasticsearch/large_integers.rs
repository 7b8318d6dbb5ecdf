//! Keeps ids and other large integers exact in an index with the mapping of `plain_mapping`.
//!
//! A dynamic template sees only the type of a value. So jetsink itself maps each new field whose
//! first value is an integer beyond 2^53, before it sends the document.

use std::collections::{BTreeMap, BTreeSet};

use jetsink_base::json::Members;
use parking_lot::Mutex;
use reqwest::Method;
use serde::de::IgnoredAny;
use serde_json::json;

use super::cluster::Cluster;
use super::error::RequestError;
use super::mapping::Mapping;
use super::plain_mapping;

const LARGEST_EXACT_INTEGER: u64 = 1 << 53;
/// The digits of that number.
const MIN_DIGITS: usize = 16;
/// The cluster's default limit for the fields of an index.
const MAX_FIELDS: usize = 1000;

/// The fields of one index that have had a large integer, and so need no further look.
#[derive(Default)]
pub(super) struct LargeIntegers(Mutex<BTreeSet<String>>);

impl LargeIntegers {
    /// Maps the fields that these documents would add with a large integer.
    pub(super) async fn map_new_fields(
        &self,
        cluster: &Cluster,
        index: &str,
        documents: &[&[u8]],
    ) -> Result<(), RequestError> {
        let unseen = self.unseen_fields(documents);
        if unseen.is_empty() {
            return Ok(());
        }
        let mapping = Mapping::read(cluster, index, index).await?;
        for name in fields_that_begin_large(documents, &unseen) {
            if mapping.type_of(&name).is_none() {
                map_field(cluster, index, &name).await?;
            }
        }
        let mut seen = self.0.lock();
        if seen.len() > MAX_FIELDS {
            seen.clear();
        }
        seen.extend(unseen);
        Ok(())
    }

    /// The fields that have a large integer for the first time.
    fn unseen_fields(&self, documents: &[&[u8]]) -> BTreeSet<String> {
        let seen = self.0.lock();
        let mut unseen = BTreeSet::new();
        for document in documents.iter().filter(|text| has_long_number(text)) {
            for_each_value(document, &mut |name, value| {
                if is_large(value) && unseen.len() < MAX_FIELDS && !seen.contains(name) {
                    unseen.insert(name.to_owned());
                }
            });
        }
        unseen
    }
}

/// Each field has its own request, so that a bad name in one document harms no other field.
async fn map_field(cluster: &Cluster, index: &str, name: &str) -> Result<(), RequestError> {
    let body = json!({ "properties": { name: plain_mapping::exact_integer() } });
    let path = [index, "_mapping"];
    let response = cluster.call::<IgnoredAny>(Method::PUT, &path, &[], Some(&body));
    match response.await {
        // Another batch was first, the cluster will refuse the document too, or the privilege was
        // withdrawn. If the field becomes a `double`, its subfield has the exact value.
        Err(error) if error.is_refusal() => Ok(()),
        response => response.map(drop),
    }
}

/// Those of `names` whose first value in the documents is a large integer.
fn fields_that_begin_large(documents: &[&[u8]], names: &BTreeSet<String>) -> Vec<String> {
    let mut begins_large = BTreeMap::new();
    for document in documents {
        for_each_value(document, &mut |name, value| {
            if names.contains(name) && !begins_large.contains_key(name) {
                begins_large.insert(name.to_owned(), is_large(value));
            }
        });
    }
    begins_large.retain(|_, is_large| *is_large);
    begins_large.into_keys().collect()
}

/// An integer beyond the range of a `long` does not count: only a `double` can take it.
fn is_large(value: &str) -> bool {
    let integer = value.parse::<i64>();
    integer.is_ok_and(|integer| integer.unsigned_abs() > LARGEST_EXACT_INTEGER)
}

/// Saves the walk through most documents.
fn has_long_number(document: &[u8]) -> bool {
    let mut digits = 0;
    document.iter().any(|byte| {
        digits = if byte.is_ascii_digit() { digits + 1 } else { 0 };
        digits == MIN_DIGITS
    })
}

/// Calls `visit` with the dotted name and the text of each value that makes the cluster map a field.
fn for_each_value(document: &[u8], visit: &mut impl FnMut(&str, &str)) {
    let document = std::str::from_utf8(document).unwrap_or_default();
    walk(document, &mut String::new(), visit);
}

/// The depth of the recursion is that of strict JSON.
fn walk(value: &str, path: &mut String, visit: &mut impl FnMut(&str, &str)) {
    if !value.starts_with(['{', '[']) {
        if value != "null" {
            visit(path, value);
        }
        return;
    }
    let parent_length = path.len();
    for member in Members::of(value) {
        if let Some(name) = member.name() {
            if parent_length > 0 {
                path.push('.');
            }
            path.push_str(&name);
        }
        walk(member.value, path, visit);
        path.truncate(parent_length);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_first_value_that_a_double_would_round_and_a_long_can_hold_counts() {
        let documents = [
            r#"{"small_first":1,"late":null,"text":"9007199254740993","exact":9007199254740992}"#,
            r#"{"small_first":9007199254740993,"late":-9007199254740993,"huge":18446744073709551615}"#,
            r#"{"items":[{"id":9007199254740993}],"fraction":9007199254740993.5}"#,
        ]
        .map(str::as_bytes);
        let unseen = LargeIntegers::default().unseen_fields(&documents);
        assert_eq!(
            fields_that_begin_large(&documents, &unseen),
            ["items.id", "late"]
        );
    }
}
