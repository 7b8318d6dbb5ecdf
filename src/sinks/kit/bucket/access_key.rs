//! The files or variables with an access key for S3. They are read for each new client, so a
//! rotated key needs no restart.

use object_store::aws::AwsCredential;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::client::configured_key;
use crate::base::error::chain;
use crate::base::secret::SecretSource;
use crate::base::value::Checks;
use crate::base::value::secret::secret_setting;

secret_setting! {
    KeyId, "the access key id, instead of `access_key_id`":
    "access_key_id_file", "access_key_id_env", "access_key_id_credential"
}

secret_setting! {
    SecretKey, "the secret access key":
    "secret_access_key_file", "secret_access_key_env", "secret_access_key_credential"
}

/// The sources of both parts of a key. The methods take the id that is written in the settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(in crate::sinks) struct AccessKey {
    #[serde(flatten)]
    id: KeyId,
    #[serde(flatten)]
    secret: SecretKey,
}

impl AccessKey {
    pub(in crate::sinks) fn has_id(&self, written_id: Option<&str>) -> bool {
        written_id.is_some() || self.id.source().is_some()
    }

    /// `prefix` comes before the names of the settings.
    pub(in crate::sinks) fn check(
        &self,
        written_id: Option<&str>,
        prefix: &str,
        checks: &mut Checks<'_>,
    ) {
        let id = format!("{prefix}access_key_id");
        checks.require(
            written_id.is_none() || self.id.source().is_none(),
            &[&id, &format!("{id}_file")],
            "is set twice",
            "set only one of them",
        );
        checks.require(
            self.has_id(written_id) == self.secret.source().is_some(),
            &[&id, &format!("{prefix}secret_access_key_file")],
            "is only one of the two parts of an access key",
            "set access_key_id and secret_access_key_file, or neither",
        );
    }

    /// The key as it is now; `None` if the settings in `section` name no key.
    pub(in crate::sinks) fn read(
        &self,
        written_id: Option<&str>,
        section: &str,
    ) -> Result<Option<AwsCredential>, String> {
        let read = |source: Option<SecretSource>, part: &str| {
            let value = source.map(|source| source.read()).transpose();
            value.map_err(|error| {
                format!("the {part} of {section}.access_key_id: {}", chain(&error))
            })
        };
        let id = read(self.id.source(), "value")?;
        let id = written_id.or_else(|| id.as_ref().map(|id| id.expose().trim()));
        let secret = read(self.secret.source(), "secret")?;
        Ok(id
            .zip(secret)
            .map(|(id, secret)| configured_key(id, &secret)))
    }
}
