//! Secrets: where they come from, and a type that never shows them.
//!
//! People sometimes write the secret itself where its file or variable belongs. So the name of that source is shown only if it cannot be
//! the secret, and [`kind_of`] recognises secrets by their form.

use std::fmt;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use crate::input::{Input, InputError, expand_home};
use crate::variable::without_final_line_break;

mod kind;
pub mod server_url;
mod written;

pub use kind::{ACCESS_HEADERS, kind_of, names_credential};
pub use written::{without_credentials, written_credentials};

/// Shown instead of a secret.
pub const REDACTED: &str = "[redacted]";

/// A text that is a secret, or might be one. `Debug` and `Display` show nothing of it.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// Wraps a secret.
    #[must_use]
    pub const fn new(text: String) -> Self {
        Self(text)
    }

    /// The text itself. Every caller is a place to review.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(REDACTED)
    }
}

impl fmt::Display for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(REDACTED)
    }
}

/// Where a secret is read from. It is read again at every use.
#[derive(Clone, PartialEq, Eq)]
pub enum SecretSource {
    /// A text file. A byte order mark, and line breaks and blank lines at its end, are ignored.
    File(PathBuf),
    /// An environment variable. One line break at its end is ignored.
    Environment(String),
    /// A credential that systemd passed to the service, by name (`LoadCredential=`).
    Credential(String),
    /// Given in the configuration itself, or taken out of a server URL.
    Inline(Secret),
}

/// Why a secret could not be read. The text names the place, never the content.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// The file cannot be read.
    #[error("cannot read {place}")]
    File {
        /// The file, in words.
        place: String,
        /// The cause.
        source: InputError,
    },
    /// The variable is not set.
    #[error("{place} is not set, or is not UTF-8 text")]
    Environment {
        /// The variable, in words.
        place: String,
    },
    /// systemd passed no credentials.
    #[error(
        "systemd has passed no credentials (CREDENTIALS_DIRECTORY is not set); add LoadCredential=NAME:FILE to the unit; on a command line, set CREDENTIALS_DIRECTORY to the directory of the file"
    )]
    NoCredentials,
}

impl SecretSource {
    /// Reads the secret.
    ///
    /// # Errors
    /// See [`SecretError`].
    pub fn read(&self) -> Result<Secret, SecretError> {
        let mut secret = self.read_verbatim()?;
        if matches!(self, Self::Environment(_)) {
            secret.0.truncate(without_final_line_break(&secret.0).len());
        }
        Ok(secret)
    }

    /// Keeps the final line break of a variable, for a secret that works with it, such as the key of
    /// stored hashes.
    pub fn read_verbatim(&self) -> Result<Secret, SecretError> {
        match self {
            Self::File(path) => self.read_file(path),
            Self::Environment(name) => {
                std::env::var(name)
                    .map(Secret::new)
                    .map_err(|_| SecretError::Environment {
                        place: self.place(),
                    })
            }
            Self::Credential(name) => credential(name)
                .map_or(Err(SecretError::NoCredentials), |path| {
                    self.read_file(&path)
                }),
            Self::Inline(secret) => Ok(secret.clone()),
        }
    }

    fn read_file(&self, path: &Path) -> Result<Secret, SecretError> {
        match Input::File(path).secret() {
            Ok(mut text) => Ok(Secret(std::mem::take(&mut text))),
            Err(source) => Err(SecretError::File {
                place: self.place(),
                source,
            }),
        }
    }

    /// An addition to the error of a refused password or token, for what an editor does not show. jetsink cannot drop white space,
    /// since it may belong to the secret.
    pub fn refusal_hint(&self) -> &'static str {
        match self.read() {
            Ok(Secret(text)) if text.is_empty() => "; it is empty",
            Ok(Secret(text)) if text.trim() != text => {
                "; it begins or ends with white space, which counts as a part of it"
            }
            Ok(_) | Err(_) => "",
        }
    }

    /// The place in words, for messages; never the content.
    #[must_use]
    pub fn place(&self) -> String {
        let what = match self {
            Self::File(_) => "the file",
            Self::Environment(_) => "the environment variable",
            Self::Credential(_) => "the credential",
            Self::Inline(_) => return "the configuration itself".into(),
        };
        self.name().map_or_else(
            || format!("{what} (its name is not shown, since it may be the secret itself)"),
            |name| format!("{what} {name}"),
        )
    }

    /// The name of the place. `None` where it can be the secret itself, written under the wrong key.
    #[must_use]
    pub fn name(&self) -> Option<String> {
        match self {
            Self::File(path) => {
                let is_file =
                    is_in_directory(path) || is_key_file(path) || expand_home(path).exists();
                is_file.then(|| path.display().to_string())
            }
            Self::Environment(name) => {
                // `jetsink init` writes PGPASSWORD, which has no underscore.
                let is_name = is_upper_snake_case(name) || name == "PGPASSWORD";
                (is_name || std::env::var_os(name).is_some()).then(|| name.clone())
            }
            Self::Credential(name) => {
                let exists = || credential(name).is_some_and(|path| path.is_file());
                (is_key_file(Path::new(name)) || exists()).then(|| name.clone())
            }
            Self::Inline(_) => None,
        }
        .filter(|name| kind_of(name).is_none() && !name.contains("://"))
    }
}

/// Shows the place alone.
impl fmt::Debug for SecretSource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.place())
    }
}

fn credential(name: &str) -> Option<PathBuf> {
    super::variable::read("CREDENTIALS_DIRECTORY").map(|directory| Path::new(&directory).join(name))
}

/// Whether a path begins with `~/`, or with a directory in lower case as `/run/secrets/token` does.
/// A key in base64 can begin with a slash too.
fn is_in_directory(path: &Path) -> bool {
    let text = path.to_string_lossy();
    if text.starts_with("~/") {
        return true;
    }
    let Some((directory, _)) = text.strip_prefix('/').and_then(|rest| rest.split_once('/')) else {
        return false;
    };
    directory.len() > 1 && directory.bytes().all(|letter| letter.is_ascii_lowercase())
}

/// Whether a name ends as those of files with keys do.
fn is_key_file(path: &Path) -> bool {
    let ending = path
        .extension()
        .and_then(|ending| ending.to_str())
        .unwrap_or_default();
    ["creds", "key", "nk", "pem", "pub", "token", "txt"].contains(&ending)
}

/// Whether a name is written as variables are: `NATS_TOKEN`.
fn is_upper_snake_case(name: &str) -> bool {
    let fits =
        |letter: u8| letter.is_ascii_uppercase() || letter.is_ascii_digit() || letter == b'_';
    name.contains('_') && name.bytes().all(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_never_shown() {
        let secret = Secret::new("CANARY".into());
        assert_eq!(format!("{secret} {secret:?}"), "[redacted] [redacted]");
        assert!(!format!("{:?}", SecretSource::Inline(secret)).contains("CANARY"));
    }

    #[test]
    fn a_secret_in_the_place_of_a_name_is_not_shown() {
        for text in [
            "hunter2",
            "/aB3/dEf+=",
            "/hunter2",
            "CANARY",
            "SUAE_",
            "my_pass",
            "https://h/a.token",
        ] {
            let sources = [
                SecretSource::File(text.into()),
                SecretSource::Environment(text.to_lowercase()),
                SecretSource::Credential(text.into()),
            ];
            for source in sources {
                let error = source.read().unwrap_err();
                let shown = format!("{source:?} {} {error} {error:?}", source.place());
                assert!(
                    !shown.to_lowercase().contains(&text.to_lowercase()),
                    "{shown}"
                );
            }
        }
    }

    #[test]
    fn a_file_gives_the_same_secret_however_it_was_saved() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("secret");
        let read = |bytes: &[u8]| {
            std::fs::write(&path, bytes).unwrap();
            SecretSource::File(path.clone()).read()
        };
        let utf16: Vec<_> = "\u{feff}sä \r\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        for bytes in [
            "sä ".as_bytes(),
            "\u{feff}sä \r\n".as_bytes(),
            "sä \n\n \n".as_bytes(),
            &utf16,
        ] {
            assert_eq!(read(bytes).unwrap().expose(), "sä ", "{bytes:?}");
            assert!(
                SecretSource::File(path.clone())
                    .refusal_hint()
                    .contains("white space")
            );
        }
        assert_eq!(read(b"s e\ncret\r\n").unwrap().expose(), "s e\ncret");
        assert_eq!(SecretSource::File(path.clone()).refusal_hint(), "");
        assert_eq!(read(b"\n").unwrap().expose(), "");
        assert_eq!(
            SecretSource::File(path.clone()).refusal_hint(),
            "; it is empty"
        );
        assert!(matches!(
            read(b"s\xe4"),
            Err(SecretError::File {
                source: InputError::NotText { .. },
                ..
            })
        ));
        assert!(matches!(
            read(&vec![b'a'; 2 << 20]),
            Err(SecretError::File { .. })
        ));
    }

    #[test]
    fn a_missing_secret_names_its_place() {
        let error = SecretSource::Environment("JETSINK_NO_SUCH".into())
            .read()
            .unwrap_err();
        assert!(error.to_string().contains("JETSINK_NO_SUCH"));
        let error = SecretSource::File("/run/secrets/none".into())
            .read()
            .unwrap_err();
        assert!(error.to_string().contains("/run/secrets/none"));
    }
}
