//! TLS towards a destination. The files are read at each connect, so new certificates need no
//! restart.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::input::{CERTIFICATES, Input};
use jetsink_base::secret::SecretSource;
use jetsink_base::tls::{Trusted, Verifier, client_certificate_fault};
use jetsink_base::value::{Checks, FilePath};
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

pub(crate) use jetsink_base::tls::VerifyMode;

/// The files for TLS. Put this into the settings of a sink with `#[serde(flatten)]`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TlsFiles {
    /// CA certificates (PEM) to trust instead of the system's. Example: `"/etc/jetsink/ca.pem"`.
    #[schemars(with = "FilePath")]
    pub ca_file: Option<PathBuf>,
    /// The client certificate (PEM) for mutual TLS. Needs `key_file`.
    /// Example: `"/etc/jetsink/client.pem"`.
    #[schemars(with = "FilePath")]
    pub certificate_file: Option<PathBuf>,
    /// The private key (PEM) of the client certificate. Example: `"/etc/jetsink/client-key.pem"`.
    #[schemars(with = "FilePath")]
    pub key_file: Option<PathBuf>,
}

impl TlsFiles {
    /// Whether any file is named.
    pub const fn is_set(&self) -> bool {
        self.ca_file.is_some() || self.certificate_file.is_some() || self.key_file.is_some()
    }

    /// Whether only one of certificate and key is named.
    pub const fn has_half_certificate(&self) -> bool {
        self.certificate_file.is_some() != self.key_file.is_some()
    }

    /// Checks that the files fit together.
    pub fn check(&self, checks: &mut Checks<'_>) {
        checks.require(
            !self.has_half_certificate(),
            &["certificate_file", "key_file"],
            "is not enough for a client certificate",
            &format!(
                "set both {} and {}",
                checks.path_of("certificate_file"),
                checks.path_of("key_file")
            ),
        );
    }

    /// Refuses the files for a URL without TLS, over which the secrets would travel in the clear.
    /// `remedy`: how to write a URL with TLS.
    pub fn check_scheme(&self, has_tls: bool, remedy: &str, checks: &mut Checks<'_>) {
        let key = if self.ca_file.is_some() {
            "ca_file"
        } else {
            "certificate_file"
        };
        checks.require(
            has_tls || (self.ca_file.is_none() && self.certificate_file.is_none()),
            &[key, "url"],
            &format!("is for TLS, and {} asks for none", checks.path_of("url")),
            remedy,
        );
    }

    /// The TLS client for the sink of this name.
    ///
    /// # Errors
    /// A file cannot be used. The text names it.
    pub fn client(&self, sink: &str, verify_mode: VerifyMode) -> Result<ClientConfig, String> {
        let file_error = |key: &str, file: &Path, fault: &str| {
            format!(
                "sink.{sink}.{key}: {} {fault}",
                SecretSource::File(file.to_owned()).place()
            )
        };
        let unreadable = |key: &str, file: &Path, error| {
            file_error(key, file, &format!("cannot be read: {error}"))
        };
        let certificates = |key: &str, file: &Path| {
            let pem = Input::File(file)
                .text(CERTIFICATES)
                .map_err(|error| unreadable(key, file, error))?;
            let parsed =
                CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
            let parsed = parsed.ok().filter(|parsed| !parsed.is_empty());
            parsed.ok_or_else(|| file_error(key, file, "holds no certificate (PEM)"))
        };
        let trusted = match &self.ca_file {
            Some(file) => Trusted::new(certificates("ca_file", file)?),
            None if verify_mode == VerifyMode::Nothing => Trusted::new(Vec::new()),
            None => system_certificates(),
        };
        let provider = Arc::new(aws_lc_rs::default_provider());
        let client = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?;
        let client = client
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier::new(verify_mode, trusted)));
        let (Some(certificate), Some(key)) = (&self.certificate_file, &self.key_file) else {
            return Ok(client.with_no_client_auth());
        };
        let client_chain = certificates("certificate_file", certificate)?;
        let pem = Input::File(key)
            .secret()
            .map_err(|error| unreadable("key_file", key, error))?;
        let private_key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| {
            file_error(
                "key_file",
                key,
                "holds no private key (PEM, without a password)",
            )
        })?;
        client
            .with_client_auth_cert(client_chain, private_key)
            .map_err(|error| {
                if let Some(fault) = client_certificate_fault(&error) {
                    return file_error("certificate_file", certificate, &fault);
                }

                file_error(
                    "key_file",
                    key,
                    "is not the key of the certificate in certificate_file",
                )
            })
    }
}

/// The certificates that the system trusts. Sinks that connect at about the same time share one
/// copy, since a copy is larger than the rest of an idle pipeline.
fn system_certificates() -> Arc<Trusted> {
    const MAX_AGE: Duration = Duration::from_secs(10);
    static LAST_READ: Mutex<Option<(Instant, Arc<Trusted>)>> = Mutex::new(None);
    let mut last_read = LAST_READ.lock();
    last_read.take_if(|(read_at, _)| read_at.elapsed() > MAX_AGE);
    let (_, trusted) = last_read.get_or_insert_with(|| {
        let certificates = rustls_native_certs::load_native_certs().certs;
        (Instant::now(), Trusted::new(certificates))
    });
    Arc::clone(trusted)
}

/// Shows no file names: somebody may have written a key in place of its file.
impl std::fmt::Debug for TlsFiles {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("TlsFiles").finish_non_exhaustive()
    }
}
