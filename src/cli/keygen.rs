//! `jetsink keygen`: writes a new key to a file that only its owner can read, and shows the rule for it.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use jetsink_stages::authenticity::{Algorithm, KeyError, SigningKey};
use jetsink_stages::encryption::{EncryptionKeyError, NewKey};

use super::{Done, one_of, output, refuse_input};

/// What a key is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Signing(Algorithm),
    X25519,
    Aes,
}

impl Kind {
    const ALL: &[Self] = &[
        Self::Signing(Algorithm::HmacSha256),
        Self::Signing(Algorithm::Ed25519),
        Self::X25519,
        Self::Aes,
    ];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Signing(algorithm) => algorithm.as_str(),
            Self::X25519 => "x25519",
            Self::Aes => "aes-256-gcm",
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// For signatures hmac-sha256 or ed25519; for encryption x25519, or aes-256-gcm for the envelope of nats-sinks
    #[arg(long, value_name = "ALGORITHM", value_parser = one_of(Kind::ALL, Kind::as_str))]
    algorithm: Kind,
    /// The id of the key in the rule, and in signatures or envelopes; the default is producer-1, or key-1 for encryption
    #[arg(long, value_name = "ID")]
    key_id: Option<String>,
    /// New file for the private or shared key; an existing file is not changed
    #[arg(short, long = "output", value_name = "FILE")]
    out: PathBuf,
    /// New file for the public key (ed25519, x25519); without it the public key is printed
    #[arg(long, value_name = "FILE")]
    public: Option<PathBuf>,
}

/// Why no key was made.
#[derive(Debug, thiserror::Error)]
enum KeygenError {
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(transparent)]
    EncryptionKey(#[from] EncryptionKeyError),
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
    let kind = arguments.algorithm;
    let key_id = arguments.key_id.as_deref().unwrap_or(match kind {
        Kind::Signing(_) => "producer-1",
        Kind::X25519 | Kind::Aes => "key-1",
    });
    let NewKey { secret, public } = match kind {
        Kind::Signing(algorithm) => {
            let key = SigningKey::generate(algorithm)?;
            NewKey {
                secret: key.secret_text(),
                public: key.public_text(),
            }
        }
        Kind::X25519 => NewKey::x25519()?,
        Kind::Aes => NewKey::shared()?,
    };
    if public.is_none() && arguments.public.is_some() {
        return Err(KeygenError::NothingPublic);
    }
    write_new(&arguments.out, secret.expose(), 0o600)?;
    let mut response = String::new();
    let rule_file = match (&public, &arguments.public) {
        (None, _) => arguments.out.clone(),
        (Some(public), Some(path)) => {
            write_new(path, public, 0o644)?;
            path.clone()
        }
        (Some(public), None) => {
            let setting = if kind == Kind::X25519 {
                "public_key_file"
            } else {
                "key_file"
            };
            let public = public.replace('\n', "\n# ");
            response.push_str(&format!(
                "# The public key, for the file that {setting} names:\n# {public}\n\n"
            ));
            PathBuf::from(format!("{key_id}.pub"))
        }
    };
    response.push_str(&snippet(kind, key_id, &rule_file));
    Ok(response)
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
fn snippet(kind: Kind, key_id: &str, key_file: &Path) -> String {
    let text = |text: &str| toml::Value::String(text.to_owned()).to_string();
    let (key_id, key_file) = (text(key_id), text(&key_file.display().to_string()));
    match kind {
        Kind::Signing(algorithm) => format!(
            "[message_authenticity]\n\
             enabled = true\n\
             \n\
             [[message_authenticity.rules]]\n\
             subject = \">\"\n\
             algorithm = {}\n\
             key_id = {key_id}\n\
             key_file = {key_file}\n",
            text(algorithm.as_str()),
        ),
        Kind::X25519 => format!(
            "# The daemon needs only the public key. Without a private key the data is lost, so add a\n\
             # second recipient whose key is kept elsewhere.\n\
             [[encryption.rules]]\n\
             subject = \">\"\n\
             recipients = [{{ key_id = {key_id}, public_key_file = {key_file} }}]\n"
        ),
        Kind::Aes => format!(
            "# Without this key the data is lost, so keep a copy elsewhere.\n\
             [[encryption.rules]]\n\
             subject = \">\"\n\
             format = \"nats-sinks\"\n\
             key_id = {key_id}\n\
             key_file = {key_file}\n"
        ),
    }
}
