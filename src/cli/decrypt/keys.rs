//! The flag `--key-file` of the commands that decrypt. It is also `--key` where that name is free:
//! `dlq redrive` has it for the idempotency key.

use std::path::Path;

use clap::{Arg, Args};
use jetsink_base::error::chain;
use jetsink_base::secret::SecretSource;
use jetsink_stages::encryption::{Decryptor, PrivateKey};

#[derive(Debug, Args)]
pub(crate) struct Keys {
    /// A private or shared key that decrypts payloads; can be repeated. With ID=, the key is used only for envelopes with that key id
    #[arg(long = "key-file", value_name = "[ID=]FILE")]
    keys: Vec<String>,
}

impl Keys {
    /// For `#[command(mut_arg("keys", …))]`.
    pub(crate) fn with_short_name(flag: Arg) -> Arg {
        flag.visible_alias("key")
    }

    /// Reads the keys, or says which of them cannot be used.
    pub(crate) fn read(&self) -> Result<Decryptor, String> {
        let mut decryptor = Decryptor::default();
        for argument in &self.keys {
            let (key_id, file) = match argument.split_once('=') {
                Some((id, file)) if !file.is_empty() && !Path::new(argument).exists() => {
                    (Some(id.to_owned()), file)
                }
                Some(_) | None => (None, argument.as_str()),
            };
            let source = SecretSource::File(file.into());
            let key = PrivateKey::read(&source).map_err(|error| {
                format!(
                    "the key in {} cannot be used: {}",
                    source.place(),
                    chain(&error)
                )
            })?;
            decryptor.add(key_id, key);
        }
        Ok(decryptor)
    }
}
