//! What a catalog demands of those who write a table's files. Pure.

use jetsink_sinks_web::bucket::S3Encryption;

use super::grant::Grant;

/// The beginnings of the properties for writers that jetsink does not apply.
const IGNORED: [&str; 4] = [
    "s3.acl",
    "s3.write.storage-class",
    "s3.write.tags.",
    "s3.access-points.",
];
/// Encryption for which the client of the bucket has no option.
const UNSUPPORTED_ENCRYPTION: [&str; 2] = ["gcs.encryption-key", "gcs.kms-key-name"];
const REMOTE_SIGNING: &str = "s3.remote-signing-enabled";

pub(super) struct Policy {
    pub(super) encryption: Result<Option<S3Encryption>, UnsupportedEncryption>,
    pub(super) allows_deletes: bool,
    pub(super) demands_remote_signing: bool,
    /// The names of properties.
    pub(super) ignored: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the catalog demands an encryption that jetsink cannot apply ({0}); set the key as the default \
     encryption of the bucket, and remove the property from the catalog"
)]
pub(super) struct UnsupportedEncryption(&'static str);

impl Policy {
    pub(super) fn of(grant: &Grant, location: &str) -> Self {
        let scope = grant.scope_of(location);
        let is_s3 = location.starts_with("s3");
        let is_google = location.starts_with('g');
        let names = grant.names(scope).filter(|_| is_s3);
        let ignored = names.filter(|name| IGNORED.iter().any(|start| name.starts_with(start)));
        let unsupported = UNSUPPORTED_ENCRYPTION
            .into_iter()
            .find(|name| is_google && grant.property(scope, name).is_some());
        Self {
            encryption: match unsupported {
                Some(name) => Err(UnsupportedEncryption(name)),
                None if is_s3 => s3_encryption(grant, scope),
                None => Ok(None),
            },
            allows_deletes: !is_s3 || grant.flag(scope, "s3.delete-enabled") != Some(false),
            demands_remote_signing: grant.flag(scope, REMOTE_SIGNING) == Some(true),
            ignored: ignored.map(str::to_owned).collect(),
        }
    }
}

fn s3_encryption(
    grant: &Grant,
    scope: Option<usize>,
) -> Result<Option<S3Encryption>, UnsupportedEncryption> {
    let kind = grant.property(scope, "s3.sse.type").unwrap_or("none");
    let key = grant.property(scope, "s3.sse.key").map(str::to_owned);
    Ok(Some(match (kind.to_ascii_lowercase().as_str(), key) {
        ("none", _) => return Ok(None),
        ("s3", _) => S3Encryption::Managed,
        ("kms", key) => S3Encryption::Kms(key),
        ("dsse-kms", key) => S3Encryption::DualLayerKms(key),
        ("custom", Some(key)) => S3Encryption::CustomerKey(key),
        _ => return Err(UnsupportedEncryption("s3.sse.type")),
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn policy(location: &str, properties: Value) -> Policy {
        let grant = Grant {
            general: from_value(properties).unwrap(),
            scoped: Vec::new(),
        };
        Policy::of(&grant, location)
    }

    #[test]
    fn encryption_is_applied_or_refused() {
        let kms = json!({ "s3.sse.type": "KMS", "s3.sse.key": "arn:key" });
        let applied = policy("s3://lake/a", kms.clone()).encryption;
        assert!(matches!(applied, Ok(Some(S3Encryption::Kms(Some(key)))) if key == "arn:key"));
        assert!(matches!(policy("gs://lake/a", kms).encryption, Ok(None)));
        for (location, properties) in [
            ("s3://lake/a", json!({ "s3.sse.type": "custom" })),
            ("s3://lake/a", json!({ "s3.sse.type": "future" })),
            ("gs://lake/a", json!({ "gcs.kms-key-name": "key" })),
        ] {
            assert!(policy(location, properties).encryption.is_err());
        }
    }

    #[test]
    fn a_ban_on_deletes_is_followed_and_other_demands_are_named() {
        assert!(policy("s3://lake/a", json!({})).allows_deletes);
        for off in [json!(false), json!("False")] {
            let properties = json!({ "s3.delete-enabled": off, "s3.write.tags.team": "shop" });
            let policy = policy("s3://lake/a", properties);
            assert!(!policy.allows_deletes);
            assert_eq!(policy.ignored, ["s3.write.tags.team"]);
        }
    }
}
