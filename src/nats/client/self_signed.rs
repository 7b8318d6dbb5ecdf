//! TLS for a server whose own certificate is in `nats.tls.ca_file`. The client library would refuse
//! that certificate. Like the library, this module reads the files again at each connect.

use std::path::PathBuf;
use std::sync::Arc;

use async_nats::ServerAddr;
use jetsink_base::tls::{TrustStore, Trusted, Verifier, VerifyMode};
use jetsink_jetstream::connection::TlsSettings;
use rustls::client::{ResolvesClientCert, Resumption, verify_server_name};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, Error, SignatureScheme};
use tracing::warn;

use super::tls_files;

/// `None` if no trusted certificate names one of the servers.
pub(super) fn client_config(tls: &TlsSettings, servers: &[ServerAddr]) -> Option<ClientConfig> {
    let ca_file = CaFile(tls.ca_file.clone()?);
    let trusted = ca_file.certificates().ok()?;
    if !trusted
        .iter()
        .any(|certificate| names_a_server(certificate, servers))
    {
        return None;
    }
    let verifier = Arc::new(Verifier::new(VerifyMode::Host, ca_file));
    let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .ok()?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut config = match tls.client_certificate.clone() {
        Some((certificate, key)) => {
            builder.with_client_cert_resolver(Arc::new(IdentityFiles { certificate, key }))
        }
        None => builder.with_no_client_auth(),
    };
    // A resumed session would skip the files.
    config.resumption = Resumption::disabled();
    Some(config)
}

fn names_a_server(certificate: &CertificateDer<'_>, servers: &[ServerAddr]) -> bool {
    let Ok(certificate) = ParsedCertificate::try_from(certificate) else {
        return false;
    };
    servers
        .iter()
        .filter_map(|server| ServerName::try_from(server.host()).ok())
        .any(|host| verify_server_name(&certificate, &host).is_ok())
}

#[derive(Debug)]
struct CaFile(PathBuf);

impl TrustStore for CaFile {
    fn trusted(&self) -> Result<Arc<Trusted>, Error> {
        self.certificates().map(Trusted::new)
    }
}

impl CaFile {
    fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        tls_files::certificates("nats.tls.ca_file", &self.0)
            .map_err(|error| Error::General(error.to_string()))
    }
}

#[derive(Debug)]
struct IdentityFiles {
    certificate: PathBuf,
    key: PathBuf,
}

impl ResolvesClientCert for IdentityFiles {
    fn resolve(
        &self,
        _issuers: &[&[u8]],
        _schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        tls_files::identity(&self.certificate, &self.key)
            .inspect_err(|error| warn!(%error, "jetsink cannot present its client certificate"))
            .ok()
            .map(Arc::new)
    }

    fn has_certs(&self) -> bool {
        true
    }
}
