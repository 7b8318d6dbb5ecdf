//! Verifies the certificate of a server, for NATS and the sinks.
//!
//! `openssl req -x509` marks a self-signed certificate as a CA. OpenSSL and Go accept it from a
//! server if that very certificate is trusted, and rustls alone does not.

use std::fmt::Debug;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

pub const VERSION_1_REMEDY: &str = "The certificate has X.509 version 1, which jetsink cannot \
    use. Issue it again with an extension: openssl x509 -req … -extfile <(echo subjectAltName=DNS:NAME).";

/// What the certificate of the server must prove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerifyMode {
    /// Its host name and its CA.
    Host,
    /// Its CA.
    Authority,
    /// Nothing. The connection is encrypted, and the server can be anyone.
    Nothing,
}

/// Trusted certificates, parsed once for all handshakes.
#[derive(Debug)]
pub struct Trusted {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
}

impl Trusted {
    pub fn new(certificates: Vec<CertificateDer<'static>>) -> Arc<Self> {
        let mut roots = RootCertStore::empty();
        let (_added, _unreadable) = roots.add_parsable_certificates(certificates.iter().cloned());
        Arc::new(Self {
            certificates,
            roots,
        })
    }
}

/// The source of the trusted certificates, which each handshake asks.
pub trait TrustStore: Debug + Send + Sync {
    fn trusted(&self) -> Result<Arc<Trusted>, Error>;
}

impl TrustStore for Arc<Trusted> {
    fn trusted(&self) -> Result<Self, Error> {
        Ok(Self::clone(self))
    }
}

#[derive(Debug)]
pub struct Verifier {
    mode: VerifyMode,
    trusted: Box<dyn TrustStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub fn new(mode: VerifyMode, trusted: impl TrustStore + 'static) -> Self {
        Self {
            mode,
            trusted: Box::new(trusted),
            algorithms: aws_lc_rs::default_provider().signature_verification_algorithms,
        }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.mode == VerifyMode::Nothing {
            return Ok(ServerCertVerified::assertion());
        }
        let parsed = ParsedCertificate::try_from(certificate)?;
        let trusted = self.trusted.trusted()?;
        let is_trusted_itself = trusted.certificates.contains(certificate);
        match verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &trusted.roots,
            intermediates,
            now,
            self.algorithms.all,
        ) {
            // The library reports wrong dates before this error.
            Err(error) if is_trusted_itself && has_cause(&error, "CaUsedAsEndEntity") => {}
            verified => verified?,
        }
        if self.mode == VerifyMode::Host {
            verify_server_name(&parsed, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// rustls has no variants of its own for these errors of webpki.
fn has_cause(error: &Error, name: &str) -> bool {
    matches!(error, Error::InvalidCertificate(CertificateError::Other(cause)) if cause.0.to_string() == name)
}

/// Why a client certificate cannot be used, as the end of a sentence about its file. `None` if the
/// error is about the key.
pub fn client_certificate_fault(error: &Error) -> Option<String> {
    if has_cause(error, "UnsupportedCertVersion") {
        return Some(format!(
            "is refused. {}",
            VERSION_1_REMEDY.trim_end_matches('.')
        ));
    }
    let Error::InvalidCertificate(cause) = error else {
        return None;
    };
    Some(format!("holds an invalid certificate: {cause}"))
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

    use super::*;

    fn self_signed(from_year: i32, to_year: i32) -> CertificateDer<'static> {
        let mut parameters = CertificateParams::new(["db.example".to_owned()]).unwrap();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.not_before = date_time_ymd(from_year, 1, 1);
        parameters.not_after = date_time_ymd(to_year, 1, 1);
        parameters
            .self_signed(&KeyPair::generate().unwrap())
            .unwrap()
            .into()
    }

    #[test]
    fn a_self_signed_certificate_needs_trust_its_name_and_its_dates() {
        let [valid, untrusted] = [self_signed(2000, 2999), self_signed(2000, 2999)];
        let [expired, early] = [self_signed(2000, 2001), self_signed(2998, 2999)];
        let verifier = Verifier::new(
            VerifyMode::Host,
            Trusted::new(vec![valid.clone(), expired.clone(), early.clone()]),
        );
        let accepts = |certificate, host: &'static str| {
            let host = host.try_into().unwrap();
            verifier
                .verify_server_cert(certificate, &[], &host, &[], UnixTime::now())
                .is_ok()
        };
        assert!(accepts(&valid, "db.example"));
        assert!(!accepts(&valid, "other.example"));
        for refused in [&untrusted, &expired, &early] {
            assert!(!accepts(refused, "db.example"));
        }
    }
}
