//! What settings are made of: durations, sizes, URLs, places of secrets, other texts with a form, and the check of their values.

pub mod address;
mod checks;
pub(crate) mod column_options;
mod data_type;
mod defaulted;
pub mod duration;
mod form;
mod instance;
pub mod secret;
pub mod size;
mod url;

use std::path::Path;

pub use checks::{Checks, Mistake, PipelineValues};
pub use column_options::ColumnOptions;
pub use data_type::DataType;
pub use data_type::Digits;
pub use defaulted::Defaulted;
pub use duration::ConfigDuration;
pub use form::SecretText;
pub use form::{
    Address, CredentialName, DataTypeName, FilePath, Form, HeaderName, InvalidValue, JsonObject,
    JsonTexts, Name, Server, Sql, TextOrNothing, VariableName,
};
pub use secret::Password;
pub use size::ByteSize;
pub use url::PostgresUrl;
pub use url::{Url, may_have_secret};

/// Whether a path is not set. For `#[serde(skip_serializing_if)]` on a path that has no default.
#[must_use]
pub fn is_not_set(path: &Path) -> bool {
    path.as_os_str().is_empty()
}
