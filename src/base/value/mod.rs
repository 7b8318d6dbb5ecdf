//! What settings are made of: durations, sizes, URLs, places of secrets, other texts with a form, and the check of their values.

pub(crate) mod address;
mod checks;
pub(crate) mod column_options;
mod data_type;
mod defaulted;
pub(crate) mod duration;
mod form;
mod instance;
pub(crate) mod secret;
pub(crate) mod size;
mod url;

use std::path::Path;

pub(crate) use checks::{Checks, Mistake, PipelineValues};
pub(crate) use column_options::ColumnOptions;
pub(crate) use data_type::DataType;
pub(crate) use data_type::Digits;
pub(crate) use defaulted::Defaulted;
pub(crate) use duration::ConfigDuration;
#[cfg(feature = "kafka")]
pub(crate) use form::SecretText;
pub(crate) use form::{
    Address, CredentialName, DataTypeName, FilePath, Form, HeaderName, InvalidValue, JsonObject,
    JsonTexts, Name, Server, Sql, TextOrNothing, VariableName,
};
pub(crate) use secret::Password;
pub(crate) use size::ByteSize;
pub(crate) use url::PostgresUrl;
pub(crate) use url::{Url, may_have_secret};

/// Whether a path is not set. For `#[serde(skip_serializing_if)]` on a path that has no default.
#[must_use]
pub(crate) fn is_not_set(path: &Path) -> bool {
    path.as_os_str().is_empty()
}
