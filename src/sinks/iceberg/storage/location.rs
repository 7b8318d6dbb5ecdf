//! The locations of Iceberg's files. Like the reference library, jetsink decodes no `%` in them.

use std::path::PathBuf;

use object_store::path::Path;

use super::StorageError;

/// Where a file or a directory is.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Location {
    Local(PathBuf),
    Object(Bucket, Path),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Bucket {
    S3(String),
    Google(String),
    Azure {
        container: String,
        /// Such as `account.dfs.core.windows.net`. `None`: the variables name the account.
        host: Option<String>,
    },
}

impl Location {
    pub(crate) fn parse(text: &str) -> Result<Self, StorageError> {
        let location = Self::local(text).or_else(|| Self::object(text));
        location.ok_or_else(|| {
            StorageError::down(format!(
                "jetsink cannot reach the location {text:?}; it supports absolute paths, file:, \
                 s3://, gs:// and abfss://, and in a bucket no directory with an empty name (//)"
            ))
        })
    }

    fn local(text: &str) -> Option<Self> {
        let path = text.strip_prefix("file://");
        let path = path.or_else(|| text.strip_prefix("file:")).unwrap_or(text);
        path.starts_with('/').then(|| Self::Local(path.into()))
    }

    fn object(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once("://")?;
        let (authority, key) = rest.split_once('/').unwrap_or((rest, ""));
        let (name, host) = match authority.split_once('@') {
            Some((name, host)) => (name, Some(host)),
            None => (authority, None),
        };
        if !is_name(name) || !host.is_none_or(is_name) {
            return None;
        }
        let bucket = match (scheme, host) {
            ("s3" | "s3a" | "s3n", None) => Bucket::S3(name.to_owned()),
            ("gs" | "gcs", None) => Bucket::Google(name.to_owned()),
            ("abfs" | "abfss" | "wasb" | "wasbs" | "az", _) => Bucket::Azure {
                container: name.to_owned(),
                host: host.map(str::to_owned),
            },
            _ => return None,
        };
        Some(Self::Object(bucket, Path::parse(key).ok()?))
    }
}

fn is_name(text: &str) -> bool {
    let is_allowed = |sign: char| sign.is_ascii_alphanumeric() || "-._".contains(sign);
    !text.is_empty() && text.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_are_read_as_other_engines_write_them() {
        for text in ["/lake/a%20b", "file:/lake/a%20b", "file:///lake/a%20b"] {
            let expected = Location::Local("/lake/a%20b".into());
            assert_eq!(Location::parse(text), Ok(expected));
        }
        let azure = Bucket::Azure {
            container: "lake".into(),
            host: Some("shop.dfs.example".into()),
        };
        for (text, bucket) in [
            ("s3a://lake/day=a%2Fb/1", Bucket::S3("lake".into())),
            ("gs://lake/day=a%2Fb/1", Bucket::Google("lake".into())),
            ("abfss://lake@shop.dfs.example/day=a%2Fb/1", azure),
        ] {
            let key = Path::parse("day=a%2Fb/1").unwrap();
            assert_eq!(Location::parse(text), Ok(Location::Object(bucket, key)));
        }
        for text in [
            "",
            "lake/a",
            "file://host/a",
            "hdfs://a/b",
            "s3:///a",
            "s3://a:b@c/d",
        ] {
            assert!(Location::parse(text).is_err(), "{text}");
        }
    }
}
