//! The TLS options of the client library, which takes certificates and not a rustls configuration.

use jetsink_base::input::{CERTIFICATES, Input};
use jetsink_base::tls::VerifyMode;
use jetsink_sinks_kit::tls::TlsFiles;
use mysql_async::{ClientIdentity, SslOpts};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

/// # Errors
/// A file cannot be used. The text names it.
pub(super) fn options(files: &TlsFiles, verify_mode: VerifyMode) -> Result<SslOpts, String> {
    if files.is_set() {
        // The library's errors would not say which file is wrong.
        files.client("mysql", VerifyMode::Host)?;
    }
    let options = SslOpts::default().with_client_identity(identity(files)?);
    if verify_mode == VerifyMode::Nothing {
        return Ok(options.with_danger_accept_invalid_certs(true));
    }
    let roots = roots(files)?;
    if roots.is_empty() {
        return Err(
            "there is no CA certificate to trust: install the system's, or set sink.mysql.ca_file"
                .into(),
        );
    }
    let roots = roots.into_iter().map(|root| root.to_vec().into());
    Ok(options
        .with_disable_built_in_roots(true)
        .with_root_certs(roots.collect()))
}

/// The certificates of `ca_file`, or else the system's. The library would fail on a single one that
/// it cannot parse.
fn roots(files: &TlsFiles) -> Result<Vec<CertificateDer<'static>>, String> {
    let mut roots = match &files.ca_file {
        Some(file) => {
            let pem = Input::File(file).text(CERTIFICATES);
            let pem = pem.map_err(|error| format!("sink.mysql.ca_file: {error}"))?;
            CertificateDer::pem_slice_iter(pem.as_bytes())
                .flatten()
                .collect()
        }
        None => rustls_native_certs::load_native_certs().certs,
    };
    roots.retain(|root| RootCertStore::empty().add(root.clone()).is_ok());
    Ok(roots)
}

fn identity(files: &TlsFiles) -> Result<Option<ClientIdentity>, String> {
    let (Some(certificate), Some(key)) = (&files.certificate_file, &files.key_file) else {
        return Ok(None);
    };
    let certificate = Input::File(certificate).text(CERTIFICATES);
    let certificate =
        certificate.map_err(|error| format!("sink.mysql.certificate_file: {error}"))?;
    let key = Input::File(key).secret();
    let key = key.map_err(|error| format!("sink.mysql.key_file: {error}"))?;
    Ok(Some(ClientIdentity::new(
        certificate.into_bytes().into(),
        key.as_bytes().to_vec().into(),
    )))
}
