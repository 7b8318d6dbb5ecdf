//! How a request authenticates: with an API key, a password or a signature for AWS.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_base::error::chain;
use jetsink_base::secret::SecretSource;
use jetsink_disposition::Fault;
use jetsink_sinks_web::aws_signature::AwsSigner;
use jetsink_sinks_web::client::Auth;
use object_store::aws::AwsCredential;
use percent_encoding::percent_decode_str;
use reqwest::header::HeaderValue;
use reqwest::{StatusCode, Url};

use super::ElasticsearchSettings;
use super::error::RequestError;

/// Texts with which AWS refuses the signature itself. It has the status 403 for these and for a
/// missing permission alike.
const BAD_SIGNATURE: [&str; 5] = [
    "The request signature we calculated",
    "The security token included in the request",
    "Signature expired",
    "Signature not yet current",
    "Credential should be scoped",
];

/// The signer for the credentials of the environment, if the settings use those. It caches
/// temporary credentials, so it lives as long as the sink.
pub(super) fn signer_of_environment(
    settings: &ElasticsearchSettings,
) -> Result<Option<AwsSigner>, Fault> {
    if settings.access_key_id.is_some() {
        return Ok(None);
    }
    signer(settings, None)
}

fn signer(
    settings: &ElasticsearchSettings,
    key: Option<AwsCredential>,
) -> Result<Option<AwsSigner>, Fault> {
    let Some(region) = &settings.aws_region else {
        return Ok(None);
    };
    let service = settings.aws_service.as_str();
    Ok(Some(AwsSigner::new(
        service,
        region,
        key,
        settings.proxy.as_ref(),
    )?))
}

/// Reads the secrets that the settings name.
pub(super) fn current(
    settings: &ElasticsearchSettings,
    url: &Url,
    signer_of_environment: Option<&AwsSigner>,
) -> Result<Auth, Fault> {
    if let Some(signer) = signer_of_environment {
        return Ok(Auth::Aws(signer.clone()));
    }
    if let Some(key_id) = &settings.access_key_id
        && let Some(source) = settings.secret_access_key.source()
    {
        let key = AwsCredential {
            key_id: key_id.clone(),
            secret_key: read(&source)?.trim().to_owned(),
            token: None,
        };
        return Ok(signer(settings, Some(key))?.map_or(Auth::None, Auth::Aws));
    }
    Ok(authorization(settings, url)?.map_or(Auth::None, Auth::Header))
}

/// The error, if a response says that authentication has failed.
pub(super) fn failure(auth: &Auth, status: StatusCode, body: &[u8]) -> Option<RequestError> {
    let forbids_with = |text: &str| {
        status == StatusCode::FORBIDDEN && memchr::memmem::find(body, text.as_bytes()).is_some()
    };
    let is_unauthorized = status == StatusCode::UNAUTHORIZED;
    match auth {
        Auth::None if forbids_with("User: anonymous is not") => Some(RequestError::NoSignature),
        Auth::None => is_unauthorized.then_some(RequestError::NoCredentials),
        Auth::Header(_) | Auth::Token(_) | Auth::OAuth2(_) => {
            is_unauthorized.then_some(RequestError::WrongCredentials)
        }
        Auth::Aws(_) => (is_unauthorized || BAD_SIGNATURE.into_iter().any(forbids_with))
            .then_some(RequestError::WrongSignature),
    }
}

fn authorization(
    settings: &ElasticsearchSettings,
    url: &Url,
) -> Result<Option<HeaderValue>, Fault> {
    let text = if let Some(source) = settings.api_key.source() {
        let key = read(&source)?;
        let key = key.trim();
        // Kibana shows a key encoded, and as `id:key` for Beats and Logstash.
        if key.contains(':') {
            format!("ApiKey {}", STANDARD.encode(key))
        } else {
            format!("ApiKey {key}")
        }
    } else if url.username().is_empty() {
        return Ok(None);
    } else {
        let mut pair: Vec<u8> = percent_decode_str(url.username()).collect();
        pair.push(b':');
        match settings.password.source() {
            Some(source) => pair.extend(read(&source)?.bytes()),
            None => pair.extend(percent_decode_str(url.password().unwrap_or_default())),
        }
        format!("Basic {}", STANDARD.encode(pair))
    };
    let mut value = HeaderValue::try_from(text).map_err(|_| {
        Fault::sink_down("the API key has several lines; write only its encoded form")
    })?;
    value.set_sensitive(true);
    Ok(Some(value))
}

fn read(source: &SecretSource) -> Result<String, Fault> {
    let secret = source.read();
    let secret = secret.map_err(|error| Fault::sink_down(chain(&error)))?;
    Ok(secret.expose().to_owned())
}
