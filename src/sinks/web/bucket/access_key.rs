//! The settings for an S3 access key, which consists of an id and a secret. Their files or
//! variables are read for each new client, so a rotated key needs no restart.

use jetsink_base::error::chain;
use jetsink_base::secret::SecretSource;
use jetsink_base::secret_setting;
use jetsink_base::value::Checks;
use object_store::aws::AwsCredential;

use super::client::configured_key;

secret_setting! {
    pub AccessKeyId, "the access key id, instead of `access_key_id`":
    "access_key_id_file", "access_key_id_env", "access_key_id_credential"
}

secret_setting! {
    pub SecretAccessKey, "the secret access key":
    "secret_access_key_file", "secret_access_key_env", "secret_access_key_credential"
}

/// The settings for both parts of a key.
pub struct AccessKey<'a> {
    /// The id, if the configuration itself has it.
    pub written_id: Option<&'a str>,
    pub id: &'a AccessKeyId,
    pub secret: &'a SecretAccessKey,
}

impl AccessKey<'_> {
    pub fn has_id(&self) -> bool {
        self.written_id.is_some() || self.id.source().is_some()
    }

    /// Reports an id that is set twice, and a key that lacks its id or its secret. The reported
    /// names of the settings begin with `prefix`.
    pub fn check(&self, prefix: &str, checks: &mut Checks<'_>) {
        let id = format!("{prefix}access_key_id");
        checks.require(
            self.written_id.is_none() || self.id.source().is_none(),
            &[&id, &format!("{id}_file")],
            "is set twice",
            "set only one of them",
        );
        checks.require(
            self.has_id() == self.secret.source().is_some(),
            &[&id, &format!("{prefix}secret_access_key_file")],
            "is only one of the two parts of an access key",
            "set access_key_id and secret_access_key_file, or neither",
        );
    }

    /// Reads the current key. Returns `None` if no key is configured. Errors name the
    /// configuration's `section`.
    pub fn read(&self, section: &str) -> Result<Option<AwsCredential>, String> {
        let read = |source: Option<SecretSource>, part: &str| {
            let value = source.map(|source| source.read()).transpose();
            value.map_err(|error| {
                format!("the {part} of {section}.access_key_id: {}", chain(&error))
            })
        };
        let id = read(self.id.source(), "value")?;
        let id = self
            .written_id
            .or_else(|| id.as_ref().map(|id| id.expose().trim()));
        let secret = read(self.secret.source(), "secret")?;
        Ok(id
            .zip(secret)
            .map(|(id, secret)| configured_key(id, &secret)))
    }
}
