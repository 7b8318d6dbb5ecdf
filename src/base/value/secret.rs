//! Settings that name the place of a secret. The secret itself is never in the configuration.

use crate::secret::SecretSource;

/// Declares the three settings that name the place of one secret. Put the type into the settings of a section with
/// `#[serde(flatten)]`. `config` checks that at most one of the three is written:
///
/// ```text
/// secret_setting! { pub(crate) Token, "the token": "token_file", "token_env", "token_credential" }
/// ```
#[macro_export]
macro_rules! secret_setting {
    ($visibility:vis $name:ident, $what:literal: $file:tt, $environment:tt, $credential:tt) => {
        #[doc = concat!("The place of ", $what, ".")]
        #[derive(
            Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize, schemars::JsonSchema,
        )]
        #[serde(default)]
        $visibility struct $name {
            #[doc = concat!("File that holds ", $what, ".")]
            #[serde(rename = $file, skip_serializing_if = "Option::is_none")]
            #[schemars(with = "jetsink_base::value::FilePath")]
            file: Option<String>,
            #[doc = concat!("Environment variable that holds ", $what, ".")]
            #[serde(rename = $environment, skip_serializing_if = "Option::is_none")]
            #[schemars(with = "jetsink_base::value::VariableName")]
            environment: Option<String>,
            #[doc = concat!("systemd credential that holds ", $what, ".")]
            #[serde(rename = $credential, skip_serializing_if = "Option::is_none")]
            #[schemars(with = "jetsink_base::value::CredentialName")]
            credential: Option<String>,
        }

        impl $name {
            /// The place. `None`: it is not set.
            #[must_use]
            $visibility fn source(&self) -> Option<$crate::secret::SecretSource> {
                $crate::value::secret::source([&self.file, &self.environment, &self.credential])
            }
        }

        // Somebody can write the secret itself in place of its file or variable, so `Debug` shows no value.
        impl std::fmt::Debug for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    };
}

secret_setting! { pub Password, "the password": "password_file", "password_env", "password_credential" }

/// The place that is set: a file, an environment variable or a credential.
pub fn source([file, variable, credential]: [&Option<String>; 3]) -> Option<SecretSource> {
    let file = file.as_ref().map(|path| SecretSource::File(path.into()));
    file.or_else(|| variable.clone().map(SecretSource::Environment))
        .or_else(|| credential.clone().map(SecretSource::Credential))
}

#[cfg(test)]
mod tests {
    use schemars::JsonSchema;
    use serde::{Deserialize, Serialize};
    use serde_json::json;

    use super::*;

    /// Settings as a sink declares them.
    #[derive(Default, Serialize, Deserialize, JsonSchema)]
    #[serde(default, deny_unknown_fields)]
    struct Settings {
        /// The user.
        user: String,
        #[serde(flatten)]
        password: Password,
    }

    #[test]
    fn a_secret_has_three_settings_beside_the_others() {
        let schema = schemars::schema_for!(Settings).to_value();
        let keys = schema["properties"]
            .as_object()
            .unwrap()
            .keys()
            .cloned()
            .collect::<Vec<_>>();
        assert_eq!(
            keys,
            [
                "password_credential",
                "password_env",
                "password_file",
                "user"
            ]
        );
        assert!(
            serde_json::from_value::<Settings>(json!({ "user": "a", "pasword_file": "b" }))
                .is_err()
        );
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("password");
        std::fs::write(&path, "hunter2\n").unwrap();
        let settings: Settings =
            serde_json::from_value(json!({ "user": "a", "password_file": path })).unwrap();
        assert_eq!(
            settings.password.source().unwrap().read().unwrap().expose(),
            "hunter2"
        );
        assert_eq!(Settings::default().password.source(), None);
        assert_eq!(format!("{:?}", settings.password), "Password { .. }");
    }
}
