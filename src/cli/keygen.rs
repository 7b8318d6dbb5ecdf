//! `jetsink keygen`: writes a new key to a file that only its owner can read, and shows the rule for it.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;

use super::{Done, one_of, output, refuse_input};
use crate::stages::authenticity::{Algorithm, KeyError, SigningKey};

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The algorithm
    #[arg(long, value_name = "ALGORITHM", value_parser = one_of(Algorithm::ALL, Algorithm::as_str))]
    algorithm: Algorithm,
    /// The id of the key in the rule and in signatures
    #[arg(long, value_name = "ID", default_value = "producer-1")]
    key_id: String,
    /// New file for the private or shared key; an existing file is not changed
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// New file for the public key (ed25519); without it the public key is printed
    #[arg(long, value_name = "FILE")]
    public: Option<PathBuf>,
}

/// Why no key was made.
#[derive(Debug, thiserror::Error)]
enum KeygenError {
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error("cannot write {}: {source}", path.display())]
    Unwritable { path: PathBuf, source: io::Error },
    #[error("a shared key has no public part: leave out --public")]
    NothingPublic,
}

pub(super) fn run(arguments: &Arguments) -> Done {
    Ok(output::to_stdout(
        &generate(arguments).map_err(refuse_input)?,
    ))
}

fn generate(arguments: &Arguments) -> Result<String, KeygenError> {
    let algorithm = arguments.algorithm;
    let key = SigningKey::generate(algorithm)?;
    let public = key.public_text();
    if public.is_none() && arguments.public.is_some() {
        return Err(KeygenError::NothingPublic);
    }
    write_new(&arguments.out, key.secret_text().expose(), 0o600)?;
    let mut answer = String::new();
    let verified_by = match (&public, &arguments.public) {
        (None, _) => arguments.out.clone(),
        (Some(public), Some(path)) => {
            write_new(path, public, 0o644)?;
            path.clone()
        }
        (Some(public), None) => {
            answer.push_str(&format!(
                "# The public key, for the file that key_file names:\n# {public}\n\n"
            ));
            PathBuf::from(format!("{}.pub", arguments.key_id))
        }
    };
    answer.push_str(&snippet(algorithm, &arguments.key_id, &verified_by));
    Ok(answer)
}

/// Writes a new file; an existing one is an error.
fn write_new(path: &Path, text: &str, mode: u32) -> Result<(), KeygenError> {
    let written = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path)
        .and_then(|mut file| {
            file.write_all(format!("{text}\n").as_bytes())?;
            file.sync_all()
        });
    written.map_err(|source| KeygenError::Unwritable {
        path: path.to_path_buf(),
        source,
    })
}

/// The rule to paste into a configuration.
fn snippet(algorithm: Algorithm, key_id: &str, key_file: &Path) -> String {
    let text = |text: &str| toml::Value::String(text.to_owned()).to_string();
    format!(
        "[message_authenticity]\n\
         enabled = true\n\
         \n\
         [[message_authenticity.rules]]\n\
         subject = \">\"\n\
         algorithm = {}\n\
         key_id = {}\n\
         key_file = {}\n",
        text(algorithm.as_str()),
        text(key_id),
        text(&key_file.display().to_string())
    )
}
