//! Reads `[sink.custom]` into the type of the embedding program, without ever quoting a value.

use serde::de::DeserializeOwned;
use serde_json::Value;

/// `[sink.custom]` does not fit the program's type.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub(super) struct UnfitSettings {
    /// The key in `[sink.custom]`; `None` for the whole table.
    pub(super) key: Option<String>,
    pub(super) cause: String,
}

/// Variables and flags give only texts, so a text that does not fit is tried as a number, a boolean or
/// a list.
pub(super) fn read<Settings: DeserializeOwned>(
    mut settings: Value,
) -> Result<Settings, UnfitSettings> {
    loop {
        let error = match serde_path_to_error::deserialize(&settings) {
            Ok(typed) => return Ok(typed),
            Err(error) => error,
        };
        let key = error.path().iter().next().map(ToString::to_string);
        let cause = without_value(&error.into_inner().to_string());
        let value = key.as_ref().and_then(|key| settings.get_mut(key));
        let text = value.as_deref().and_then(Value::as_str);
        let other = text.and_then(|text| serde_json::from_str::<Value>(text).ok());
        match value.zip(other) {
            Some((value, other)) => *value = other,
            None => return Err(UnfitSettings { key, cause }),
        }
    }
}

/// What a message of serde says apart from the value, which it can quote.
fn without_value(message: &str) -> String {
    if message.starts_with("missing field") || message.starts_with("unknown field") {
        return message.to_owned();
    }
    let is_of_serde = ["invalid ", "unknown variant"]
        .iter()
        .any(|start| message.starts_with(start));
    match message.rsplit_once(", expected ").filter(|_| is_of_serde) {
        Some((_, expected)) => format!("must be {expected}"),
        None => "has a value of the wrong type or form".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;
    use serde_json::json;

    use super::*;

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Server {
        port: u16,
        #[serde(default)]
        password: String,
    }

    #[test]
    fn a_text_becomes_a_number_only_where_one_is_needed() {
        let server: Server = read(json!({ "port": "80", "password": "123" })).unwrap();
        assert_eq!((server.port, &*server.password), (80, "123"));
    }

    #[test]
    fn unfit_settings_name_their_key_and_no_value() {
        for (settings, key, cause) in [
            (json!({}), None, "missing field `port`"),
            (json!({ "prot": "CANARY" }), Some("prot"), "unknown field"),
            (
                json!({ "port": "x, expected CANARY" }),
                Some("port"),
                "must be u16",
            ),
            (json!({ "port": "70000" }), Some("port"), "must be u16"),
        ] {
            let error = read::<Server>(settings).unwrap_err();
            assert_eq!(error.key.as_deref(), key);
            assert!(
                error.cause.contains(cause) && !error.cause.contains("CANARY"),
                "{error}"
            );
        }
    }
}
