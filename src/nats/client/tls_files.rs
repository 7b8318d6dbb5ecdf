//! Checks the TLS files before the first connection. The client accepts a CA file without a
//! certificate, and then trusts no server.

use std::path::Path;

use jetsink_base::input::{CERTIFICATES, Input, InputError, decode};
use jetsink_base::secret::SecretSource;
use jetsink_base::tls::client_certificate_fault;
use jetsink_jetstream::connection::TlsSettings;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use zeroize::Zeroizing;

use crate::error::NatsError;

/// Reads the files of `[nats.tls]`.
///
/// # Errors
/// A file cannot be read, or has no certificate or key.
pub(super) fn check(tls: &TlsSettings) -> Result<(), NatsError> {
    if let Some(file) = &tls.ca_file {
        certificates("nats.tls.ca_file", file)?;
    }
    if let Some((certificate, key)) = &tls.client_certificate {
        identity(certificate, key)?;
    }
    Ok(())
}

pub(super) fn identity(certificate: &Path, key: &Path) -> Result<CertifiedKey, NatsError> {
    let chain = certificates("nats.tls.certificate_file", certificate)?;
    let bytes = read("nats.tls.key_file", key)?;
    let key_error = |fault: &str| file_error("nats.tls.key_file", key, fault);
    let secret = PrivateKeyDer::from_pem_slice(&bytes)
        .map_err(|_| key_error("holds no private key (PEM, without a password)"))?;
    CertifiedKey::from_der(chain, secret, &aws_lc_rs::default_provider()).map_err(|error| {
        match client_certificate_fault(&error) {
            Some(fault) => file_error("nats.tls.certificate_file", certificate, &fault),
            None => key_error("is not the key of the certificate in nats.tls.certificate_file"),
        }
    })
}

pub(super) fn certificates(
    name: &str,
    file: &Path,
) -> Result<Vec<CertificateDer<'static>>, NatsError> {
    let bytes = read(name, file)?;
    let parsed = CertificateDer::pem_slice_iter(&bytes).collect::<Result<Vec<_>, _>>();
    parsed
        .ok()
        .filter(|parsed| !parsed.is_empty())
        .ok_or_else(|| file_error(name, file, "holds no certificate (PEM)"))
}

/// The bytes as the client library sees them: it opens these files itself at each connect, and
/// decodes nothing.
fn read(name: &str, file: &Path) -> Result<Zeroizing<Vec<u8>>, NatsError> {
    let unreadable =
        |error: InputError| file_error(name, file, &format!("cannot be read: {error}"));
    let bytes = Zeroizing::new(Input::File(file).bytes(CERTIFICATES).map_err(unreadable)?);
    // The library would silently skip the PEM section that follows a byte order mark.
    if decode(&bytes).map_err(unreadable)?.as_bytes() != bytes.as_slice() {
        let fault = "begins with a byte order mark, which the NATS client cannot read; save it as UTF-8 without one";
        return Err(file_error(name, file, fault));
    }
    Ok(bytes)
}

fn file_error(name: &str, file: &Path, fault: &str) -> NatsError {
    NatsError::Settings(format!(
        "{name}: {} {fault}",
        SecretSource::File(file.to_owned()).place()
    ))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_that_is_not_what_it_should_be_is_named_and_not_shown() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a.pem");
        let ca = TlsSettings {
            ca_file: Some(file.clone()),
            ..TlsSettings::default()
        };
        let key = TlsSettings {
            client_certificate: Some((file.clone(), file.clone())),
            ..TlsSettings::default()
        };
        for content in [
            None,
            Some("CANARY"),
            Some("-----BEGIN CERTIFICATE-----\nCANARY"),
        ] {
            if let Some(content) = content {
                fs::write(&file, content).unwrap();
            }
            for (tls, name) in [
                (&ca, "nats.tls.ca_file"),
                (&key, "nats.tls.certificate_file"),
            ] {
                let error = check(tls).unwrap_err().to_string();
                assert!(
                    error.contains(name) && error.contains("a.pem") && !error.contains("CANARY"),
                    "{error}"
                );
            }
        }
        assert!(check(&TlsSettings::default()).is_ok());
    }

    #[test]
    fn an_encoding_that_the_client_cannot_read_is_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let tls = TlsSettings {
            ca_file: Some(file.path().into()),
            ..TlsSettings::default()
        };
        let pem = "-----BEGIN CERTIFICATE-----\r\nAAAA\r\n-----END CERTIFICATE-----\r\n";
        fs::write(&file, pem).unwrap();
        check(&tls).unwrap();
        let utf16 = pem.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (bytes, cause) in [
            (
                format!("\u{feff}{pem}").into_bytes(),
                "begins with a byte order",
            ),
            (
                format!("\u{feff}{pem}{pem}").into_bytes(),
                "begins with a byte order",
            ),
            (utf16, "line 1 has a NUL"),
        ] {
            fs::write(&file, bytes).unwrap();
            let error = check(&tls).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
