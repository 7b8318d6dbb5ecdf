//! The forms of texts. A type names its form in the schema, and `config` checks every text by it before a type reads it.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer};

use super::{ByteSize, ConfigDuration, DataType, Url, duration, size};
use crate::clock::Timestamp;
use crate::secret::server_url;
use crate::subject::SubjectPattern;
use crate::{closed_set, json};

closed_set! {
    /// The form of a text. Its name is the `format` in the schema.
    pub enum Form {
        /// One line that is not blank.
        Line = "line",
        /// One line. A blank one means: explicitly no value.
        TextOrNothing = "jetsink-text-or-nothing",
        /// A JSON object in one or more lines. A blank text means: explicitly no value. The section that uses the text checks
        /// it.
        JsonObject = "jetsink-json-object",
        /// A JSON object whose values are texts.
        JsonTexts = "jetsink-json-texts",
        /// `1h30m`
        Duration = "jetsink-duration",
        /// A duration, or `never`.
        DurationOrNever = "jetsink-duration-or-never",
        /// `8 MiB`
        Size = "jetsink-size",
        /// A time of RFC 3339.
        Time = "jetsink-time",
        /// A subject, which can have wildcards.
        Subject = "jetsink-subject",
        /// The name of a stream, a durable or a domain: one token of API subjects, and a directory of the server.
        Name = "jetsink-name",
        /// The name of a header that has no meaning for the server.
        HeaderName = "jetsink-header-name",
        /// A NATS server, maybe with credentials.
        Server = "jetsink-server",
        /// An address and a port.
        Address = "jetsink-address",
        /// Text with field paths in braces. `config` checks it.
        Template = "jetsink-template",
        /// The path of one value of a message. `config` checks it.
        FieldPath = "jetsink-field-path",
        /// An expression of CEL in one or more lines. `config` checks it.
        Expression = "jetsink-expression",
        /// The same for a row of a table, where it can also read `item`. `config` checks it.
        RowExpression = "jetsink-row-expression",
        /// An expression whose strings have placeholders. `config` checks it.
        BodyExpression = "jetsink-body-expression",
        /// A URL, maybe with credentials.
        Url = "jetsink-url",
        /// The path of a file that can contain a secret, such as a password or a key.
        FilePath = "jetsink-file",
        /// The name of an environment variable that contains a secret.
        VariableName = "jetsink-variable",
        /// The name of a systemd credential that contains a secret.
        CredentialName = "jetsink-credential",
        /// The type of a column, such as `integer` or `text[]`.
        DataTypeName = "jetsink-column-type",
        /// A value that is passed on to a library, in one or more lines. It can be a secret, so it
        /// is never shown. A number or a boolean counts as its text.
        SecretText = "jetsink-secret-text",
        /// An SQL statement in one or more lines. The sink checks it.
        Sql = "jetsink-sql",
    }
}

/// What is wrong with a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidValue {
    /// What is wrong. It quotes no text that could be a secret.
    pub what: String,
    /// What to do.
    pub remedy: String,
}

impl InvalidValue {
    /// Says what is wrong, and what to do.
    pub fn new(what: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            what: what.into(),
            remedy: remedy.into(),
        }
    }
}

impl Form {
    /// Checks a text.
    ///
    /// # Errors
    /// The text does not have this form.
    pub fn check(self, text: &str) -> Result<(), InvalidValue> {
        let may_have_lines = matches!(
            self,
            Self::JsonObject
                | Self::JsonTexts
                | Self::Expression
                | Self::RowExpression
                | Self::BodyExpression
                | Self::SecretText
                | Self::Sql
        );
        if !may_have_lines && text.contains(char::is_control) {
            return Err(InvalidValue::new(
                "holds a control character",
                "remove it; use one line only",
            ));
        }
        if !matches!(self, Self::JsonObject | Self::TextOrNothing) && text.trim().is_empty() {
            return Err(InvalidValue::new(
                "is empty",
                "give it a value, or remove the key",
            ));
        }
        let (problem, remedy) = match self {
            Self::Line
            | Self::TextOrNothing
            | Self::JsonObject
            | Self::Template
            | Self::FieldPath
            | Self::Expression
            | Self::RowExpression
            | Self::BodyExpression
            | Self::Url
            | Self::SecretText
            | Self::Sql
            | Self::FilePath => return Ok(()),
            Self::JsonTexts => (
                serde_json::from_str::<BTreeMap<String, String>>(text)
                    .err()
                    .map(|error| {
                        format!("is not a JSON object of texts: {}", json::describe(&error))
                    }),
                "write it as text: '{\"team\": \"billing\"}'",
            ),
            Self::Duration => (
                duration::parse(text)
                    .err()
                    .map(|error| quantity(text, &error)),
                "write it as \"30s\", \"500ms\" or \"1h30m\"",
            ),
            Self::DurationOrNever => (
                duration::parse(text)
                    .err()
                    .filter(|_| text != duration::NEVER)
                    .map(|error| quantity(text, &error)),
                "write it as \"30s\", \"1h30m\" or \"never\"",
            ),
            Self::Size => (
                size::parse(text).err().map(|error| quantity(text, &error)),
                "write it as \"512 B\", \"64 KiB\" or \"8 MiB\"",
            ),
            Self::Time => (
                Timestamp::from_rfc3339(text)
                    .is_none()
                    .then(|| "is not a time of RFC 3339".into()),
                "write date, time and offset: \"2026-12-31T23:59:59Z\"",
            ),
            Self::Subject => (
                SubjectPattern::parse(text)
                    .err()
                    .map(|error| format!("is not a subject: {error}")),
                "write tokens separated by dots; * is one whole token, > is the last token",
            ),
            Self::Name => (
                fault_of_name(text).map(Into::into),
                "write a name of letters, digits, - and _",
            ),
            Self::HeaderName => match fault_of_header(text) {
                Some((what, remedy)) => (Some(what.into()), remedy),
                None => return Ok(()),
            },
            Self::Server => (
                server_url::parse(text).err().map(|error| error.to_string()),
                "write it as \"nats://host:4222\"",
            ),
            Self::Address => (
                text.parse::<SocketAddr>()
                    .err()
                    .map(|_| "is not an address and a port".into()),
                "write \"127.0.0.1:9464\", \"[::1]:9464\" or \":9464\"; no name but localhost is resolved",
            ),
            Self::DataTypeName => (
                text.parse::<DataType>()
                    .err()
                    .map(|error| error.to_string()),
                DataType::CHOICES,
            ),
            Self::VariableName => (
                (!is_variable(text)).then(|| "is not the name of an environment variable".into()),
                "write the name of the variable that holds the secret, not the secret",
            ),
            Self::CredentialName => (
                (text.contains('/') || text == "." || text == "..")
                    .then(|| "is not the name of a credential".into()),
                "write the name that LoadCredential= gives it in the unit",
            ),
        };
        problem.map_or(Ok(()), |what: String| Err(InvalidValue::new(what, remedy)))
    }

    pub fn schema(self) -> Schema {
        let mut schema = json_schema!({ "type": "string", "format": self.as_str() });
        if self == Self::Duration {
            schema.insert(
                "pattern".into(),
                r"^ *([0-9]+(\.[0-9]+)? *(d|h|m|s|ms|us|ns) *)+$".into(),
            );
        } else if self == Self::Size {
            schema.insert(
                "pattern".into(),
                r"^ *[0-9]+(\.[0-9]+)? *([KkMmGgTt]([Ii][Bb]?|[Bb])|[Bb]) *$".into(),
            );
        }
        schema
    }
}

/// Quotes the text only if it looks like a quantity. Anything else could be a secret in the wrong place.
fn quantity(text: &str, error: &dyn Error) -> String {
    const MAX_QUOTED_BYTES: usize = 24;
    let digits_first = text.starts_with(|first: char| first.is_ascii_digit());
    let plain = |other: char| other.is_ascii_digit() || "dhmsunkKMGTiB. ".contains(other);
    if digits_first && text.len() <= MAX_QUOTED_BYTES && text.chars().all(plain) {
        format!("\"{text}\": {error}")
    } else {
        error.to_string()
    }
}

fn fault_of_name(name: &str) -> Option<&'static str> {
    if name.len() > 255 {
        Some("is longer than 255 bytes")
    } else if name.contains(['.', '*', '>', '/', '\\']) {
        Some("holds one of . * > / \\")
    } else {
        name.contains(char::is_whitespace)
            .then_some("holds white space or a control character")
    }
}

/// Refuses headers that already have a meaning: commands to the server, the id of a message, and the header of the server's
/// MQTT gateway.
fn fault_of_header(name: &str) -> Option<(&'static str, &'static str)> {
    let is_plain = |other: char| other.is_ascii_graphic() && other != ':';
    if !name.chars().all(is_plain) {
        return Some((
            "is not a header name",
            "write printable ASCII without spaces and colons",
        ));
    }
    let name = name.to_ascii_lowercase();
    let of_server = name.starts_with("nats-") && !name.starts_with("nats-sinks-");
    (of_server || name.starts_with("nmqtt-") || name == "message-id").then_some((
        "names a header that the server reserves",
        "choose another name: not message-id, and none that begins with Nmqtt- or Nats- (Nats-Sinks- is allowed)",
    ))
}

fn is_variable(name: &str) -> bool {
    let is_plain = |other: char| other.is_ascii_alphanumeric() || other == '_';
    name.chars().all(is_plain) && !name.starts_with(|first: char| first.is_ascii_digit())
}

/// Declares an empty type for each form: `#[schemars(with = "Name")]` gives a text the form of that name.
macro_rules! forms {
    ($($Form:ident,)*) => {$(
        #[doc = concat!("The form [`Form::", stringify!($Form), "`], for `#[schemars(with = \"", stringify!($Form), "\")]`.")]
        #[derive(Clone, Copy, Debug)]
        pub struct $Form;
        has_form! { $Form: $Form, }
    )*};
}

macro_rules! has_form {
    ($($Type:ty: $Form:ident,)*) => {$(
        impl JsonSchema for $Type {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                Form::$Form.as_str().into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                Form::$Form.schema()
            }
        }
    )*};
}

forms! {
    TextOrNothing,
    JsonObject,
    JsonTexts,
    Name,
    HeaderName,
    Server,
    Address,
    FilePath,
    VariableName,
    CredentialName,
    DataTypeName,
    Sql,
    SecretText,
}

has_form! {
    ConfigDuration: Duration,
    ByteSize: Size,
    Timestamp: Time,
    SubjectPattern: Subject,
    Url: Url,
}

impl JsonTexts {
    /// Reads the texts. For `#[serde(deserialize_with = "JsonTexts::deserialize")]`.
    ///
    /// # Errors
    /// The value is not a JSON object of texts.
    pub fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<BTreeMap<String, String>, D::Error> {
        serde_json::from_str(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::from_rfc3339(&text).ok_or_else(|| serde::de::Error::custom("not a time of RFC 3339"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_nats_refuses_are_refused_here() {
        for name in [
            "",
            "a.b",
            "a b",
            "*",
            ">",
            "a/b",
            "a\\b",
            "a\tb",
            &"x".repeat(256),
        ] {
            assert!(Form::Name.check(name).is_err(), "{name:?}");
        }
        for name in ["ORDERS", "orders_dlq-1", "größe"] {
            assert_eq!(Form::Name.check(name), Ok(()));
        }
        for name in [
            "A:b",
            "Nats-Msg-Id",
            "nats-message-ID",
            "Message-Id",
            "Nats-TTL",
            "Nmqtt-Pub",
        ] {
            assert!(Form::HeaderName.check(name).is_err(), "{name}");
        }
        for name in ["Nats-Sinks-Labels", "X-Labels", "Message-Ids", "Natsy"] {
            assert_eq!(Form::HeaderName.check(name), Ok(()));
        }
    }
}
