//! TLS towards a destination. The files are read at each connect, so new certificates need no restart.

#![cfg_attr(
    not(feature = "postgres"),
    allow(
        dead_code,
        reason = "only PostgreSQL accepts less than the host's own certificate"
    )
)]

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::base::input::{CERTIFICATES, Input};
use crate::base::secret::SecretSource;
use crate::base::value::{Checks, FilePath};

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

/// What the certificate of the server must prove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sinks) enum VerifyMode {
    /// Its host name and its CA.
    Host,
    /// Its CA.
    Authority,
    /// Nothing. The connection is encrypted, and the server can be anyone.
    Nothing,
}

impl TlsFiles {
    /// Whether any file is named.
    pub(in crate::sinks) const fn is_set(&self) -> bool {
        self.ca_file.is_some() || self.certificate_file.is_some() || self.key_file.is_some()
    }

    /// Whether only one of certificate and key is named.
    pub(in crate::sinks) const fn has_half_certificate(&self) -> bool {
        self.certificate_file.is_some() != self.key_file.is_some()
    }

    /// Checks that the files fit together.
    pub(in crate::sinks) fn check(&self, checks: &mut Checks<'_>) {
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

    /// Refuses the files for a URL without TLS, over which the secrets would travel in the clear. `remedy`: how to write a URL with TLS.
    pub(in crate::sinks) fn check_scheme(
        &self,
        has_tls: bool,
        remedy: &str,
        checks: &mut Checks<'_>,
    ) {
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
    pub(in crate::sinks) fn client(
        &self,
        sink: &str,
        proof: VerifyMode,
    ) -> Result<ClientConfig, String> {
        let wrong = |key: &str, file: &Path, fault: &str| {
            format!(
                "sink.{sink}.{key}: {} {fault}",
                SecretSource::File(file.to_owned()).place()
            )
        };
        let unreadable =
            |key: &str, file: &Path, error| wrong(key, file, &format!("cannot be read: {error}"));
        let certificates = |key: &str, file: &Path| {
            let pem = Input::File(file)
                .text(CERTIFICATES)
                .map_err(|error| unreadable(key, file, error))?;
            let found =
                CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
            let found = found.ok().filter(|found| !found.is_empty());
            found.ok_or_else(|| wrong(key, file, "holds no certificate (PEM)"))
        };
        let mut roots = RootCertStore::empty();
        let trusted = match &self.ca_file {
            Some(file) => certificates("ca_file", file)?,
            None => rustls_native_certs::load_native_certs().certs,
        };
        let (_trusted, _unreadable) = roots.add_parsable_certificates(trusted.iter().cloned());
        let provider = Arc::new(aws_lc_rs::default_provider());
        let client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?;
        let client = if proof == VerifyMode::Host {
            client.with_root_certificates(roots)
        } else {
            let verifier = Lenient::new(proof, roots, trusted, provider)?;
            client
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(verifier))
        };
        let (Some(certificate), Some(key)) = (&self.certificate_file, &self.key_file) else {
            return Ok(client.with_no_client_auth());
        };
        let own = certificates("certificate_file", certificate)?;
        let pem = Input::File(key)
            .secret()
            .map_err(|error| unreadable("key_file", key, error))?;
        let secret = PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| {
            wrong(
                "key_file",
                key,
                "holds no private key (PEM, without a password)",
            )
        })?;
        client.with_client_auth_cert(own, secret).map_err(|_| {
            wrong(
                "key_file",
                key,
                "is not the key of the certificate in certificate_file",
            )
        })
    }
}

/// Shows no file names: somebody may have written a key in place of its file.
impl std::fmt::Debug for TlsFiles {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("TlsFiles").finish_non_exhaustive()
    }
}

/// Accepts certificates that prove less than the name of the host.
#[derive(Debug)]
struct Lenient {
    /// `None`: every certificate is accepted.
    authorities: Option<Arc<WebPkiServerVerifier>>,
    /// The certificates of the authorities.
    trusted: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
}

impl Lenient {
    fn new(
        proof: VerifyMode,
        roots: RootCertStore,
        trusted: Vec<CertificateDer<'static>>,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, String> {
        let authorities = (proof != VerifyMode::Nothing).then(|| {
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
                .build()
        });
        Ok(Self {
            authorities: authorities.transpose().map_err(|error| error.to_string())?,
            trusted,
            provider,
        })
    }
}

impl ServerCertVerifier for Lenient {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(authorities) = &self.authorities else {
            return Ok(ServerCertVerified::assertion());
        };
        match authorities.verify_server_cert(certificate, intermediates, host, ocsp, now) {
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => Ok(ServerCertVerified::assertion()),
            // `openssl req -x509` marks a self-signed certificate as a CA. libpq accepts such a server if its certificate is itself
            // trusted, and webpki does not. An expired one has another error.
            Err(Error::InvalidCertificate(CertificateError::Other(_)))
                if self.trusted.contains(certificate) =>
            {
                Ok(ServerCertVerified::assertion())
            }
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}
