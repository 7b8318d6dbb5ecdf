//! Finds the environment variables from which the sink reads its secrets.

use jetsink_base::secret::{SecretError, SecretSource};
use jetsink_base::value::Form;
use serde_json::Value;

use super::Settings;
use super::keys::{self, Kind, join};

/// A secret that a running process can never get, since nobody can change its environment.
#[derive(Debug, thiserror::Error)]
#[error("{key}: {cause}; set it, and start jetsink again")]
pub struct UnsetSecretVariable {
    key: String,
    cause: SecretError,
}

impl Settings {
    /// Fails if a key of the chosen sink, such as `password_env`, names a variable that is not set.
    pub fn require_secret_variables(&self) -> Result<(), UnsetSecretVariable> {
        for (key, name) in self.secret_variables() {
            if let Err(cause) = SecretSource::Environment(name).read() {
                return Err(UnsetSecretVariable { key, cause });
            }
        }
        Ok(())
    }

    /// The path of each such key, with the name of its variable.
    fn secret_variables(&self) -> Vec<(String, String)> {
        let name = self.sink.name();
        let sinks = serde_json::to_value(&self.sink).unwrap_or_default();
        let mut found = Vec::new();
        if let Some(Kind::Table(kinds)) = keys::table().get("sink").map(|key| &key.kind)
            && let Some((key, value)) = kinds.get(name).zip(sinks.get(name))
        {
            collect(value, &key.kind, &join("sink", name), &mut found);
        }
        // A table can be in another kind of storage, or get the keys for it from its catalog.
        let of_storage = format!("sink.{name}.storage.");
        found.retain(|(key, _)| !key.starts_with(&of_storage));
        found
    }
}

/// Adds the variables that are named in `value`, which is at `path`. The schema decides, because a
/// header or a column can have a name that ends with `_env` too.
fn collect(value: &Value, kind: &Kind, path: &str, found: &mut Vec<(String, String)>) {
    match (kind.of_value(value), value) {
        (Kind::Text(Form::VariableName), Value::String(name)) => {
            found.push((path.to_owned(), name.clone()));
        }
        (Kind::Table(table), Value::Object(values)) => {
            for (name, value) in values {
                if let Some(key) = table.get(name) {
                    collect(value, &key.kind, &join(path, name), found);
                }
            }
        }
        (Kind::Map(member), Value::Object(values)) => {
            for (name, value) in values {
                collect(value, member, &join(path, name), found);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::{Environment, parse};

    #[test]
    fn only_the_secrets_of_the_chosen_sink_count() {
        let toml = r#"
            nats = { servers = ["nats://127.0.0.1:4222"], token_env = "OF_NATS" }
            consumer = { stream = "ORDERS", durable = "archive" }
            [sink]
            type = "exec"
            nats.credentials_env = "OF_ANOTHER_SINK"
            [sink.exec]
            command = ["cat"]
            environment.value_env = "NO_SECRET"
            pass_environment = ["OPTIONAL"]
            secret_environment.A.value_file = "/run/secrets/a"
            secret_environment.B.value_env = "JETSINK_NO_SUCH"
        "#;
        let loaded = parse(toml, Path::new("jetsink.toml"), &Environment::with([])).unwrap();
        let key = "sink.exec.secret_environment.B.value_env";
        assert_eq!(
            loaded.settings.secret_variables(),
            [(key.to_owned(), "JETSINK_NO_SUCH".to_owned())]
        );
        let error = loaded.settings.require_secret_variables().unwrap_err();
        assert!(error.to_string().contains("JETSINK_NO_SUCH"), "{error}");
    }
}
