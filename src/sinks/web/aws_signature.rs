//! Signs HTTP requests to a service of AWS (Signature Version 4).

use std::error::Error as StdError;
use std::sync::Arc;
use std::time::Duration;

use jetsink_base::value::Url;
use jetsink_disposition::Fault;
use jetsink_sinks_kit::tls::TlsFiles;
use object_store::aws::{AwsAuthorizer, AwsCredential, AwsCredentialProvider};
use object_store::client::{
    ClientOptions, HttpClient, HttpConnector, HttpRequest, HttpRequestBody,
};
use object_store::{ClientConfigKey, RetryConfig, StaticCredentialProvider};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Request;
use reqwest::header::{AUTHORIZATION, HeaderValue};
use tokio::time::timeout;

use crate::{cloud_variables, transport as web};

/// How long a credential service may take to respond.
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(15);
/// The longest text of a credential service that jetsink shows.
const MAX_CAUSE_CHARS: usize = 300;
/// The characters that a signed query must percent-encode.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const TOKEN_HEADER: &str = "x-amz-security-token";

/// Why a request cannot be signed. No text contains a secret.
#[derive(Debug, thiserror::Error)]
pub enum SigningError {
    #[error(
        "cannot get credentials for AWS ({0}); set the variables AWS_ACCESS_KEY_ID and \
         AWS_SECRET_ACCESS_KEY, or give the machine or pod a role"
    )]
    NoCredentials(String),
    #[error(
        "the region, service, access key id or session token for AWS has a space, a line break \
         or a character outside ASCII; remove it"
    )]
    InvalidCharacter,
    #[error("the URL, a header or the body of the request cannot be signed for AWS")]
    InvalidRequest,
}

impl From<SigningError> for Fault {
    fn from(error: SigningError) -> Self {
        Self::sink_down(error.to_string())
    }
}

/// Signs requests to one service in one region. Clones share the cache of temporary credentials.
#[derive(Clone)]
pub struct AwsSigner {
    service: String,
    region: String,
    credentials: AwsCredentialProvider,
}

impl AwsSigner {
    /// A signer for a service such as `es` or `glue`. Without a `key`, the credentials come from
    /// the variables `AWS_…`, or else from the role of the pod, container or machine. The `proxy`
    /// is for STS, which exchanges the token of a pod. This function sends no request.
    pub fn new(
        service: &str,
        region: &str,
        key: Option<AwsCredential>,
        proxy: Option<&Url>,
    ) -> Result<Self, SigningError> {
        let credentials: AwsCredentialProvider = match key {
            Some(key) => Arc::new(StaticCredentialProvider::new(key)),
            None => credentials_of_environment(region, proxy)?,
        };
        Ok(Self {
            service: service.to_owned(),
            region: region.to_owned(),
            credentials,
        })
    }

    /// Adds the signature. It covers the URL, the headers and the body, so this is the last change
    /// to a request.
    pub(crate) async fn sign(&self, request: &mut Request) -> Result<(), SigningError> {
        let credential = timeout(CREDENTIALS_TIMEOUT, self.credentials.get_credential())
            .await
            .map_err(|_| SigningError::NoCredentials("no response in time".to_owned()))?
            .map_err(|error| no_credentials(&error))?;
        self.sign_with(&credential, request)
    }

    fn sign_with(
        &self,
        credential: &AwsCredential,
        request: &mut Request,
    ) -> Result<(), SigningError> {
        // The library panics on a text that a header cannot hold.
        let mut texts = [&self.service, &self.region, &credential.key_id]
            .into_iter()
            .chain(&credential.token);
        if !texts.all(|text| text.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(SigningError::InvalidCharacter);
        }
        let is_text = |value: &HeaderValue| value.to_str().is_ok();
        if !request.headers().values().all(is_text) {
            return Err(SigningError::InvalidRequest);
        }
        encode_query_canonically(request);
        let body = match request.body() {
            Some(body) => body.as_bytes().ok_or(SigningError::InvalidRequest)?,
            None => &[],
        };
        let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, body);

        // The library signs only its own request type. So sign a copy, and take its headers.
        let mut signed = HttpRequest::new(HttpRequestBody::empty());
        let uri = request.url().as_str().parse();
        *signed.uri_mut() = uri.map_err(|_| SigningError::InvalidRequest)?;
        *signed.method_mut() = request.method().clone();
        *signed.headers_mut() = request.headers().clone();
        AwsAuthorizer::new(credential, &self.service, &self.region)
            .try_authorize(&mut signed, Some(digest.as_ref()))
            .map_err(|_| SigningError::InvalidRequest)?;

        *request.headers_mut() = std::mem::take(signed.headers_mut());
        for name in [AUTHORIZATION.as_str(), TOKEN_HEADER] {
            if let Some(value) = request.headers_mut().get_mut(name) {
                value.set_sensitive(true);
            }
        }
        Ok(())
    }
}

impl std::fmt::Debug for AwsSigner {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("AwsSigner")
            .field("service", &self.service)
            .field("region", &self.region)
            .finish_non_exhaustive()
    }
}

/// Rewrites the query in the encoding that the signature uses, so that it does not matter whether a
/// service normalises the query. Form encoding differs: it writes a space as `+`, and does not
/// escape `*`.
fn encode_query_canonically(request: &mut Request) {
    let encode = |text: &str| utf8_percent_encode(text, RESERVED).to_string();
    let pairs = request.url().query_pairs();
    let pairs: Vec<_> = pairs
        .map(|(name, value)| format!("{}={}", encode(&name), encode(&value)))
        .collect();
    if !pairs.is_empty() {
        request.url_mut().set_query(Some(&pairs.join("&")));
    }
}

/// Returns a provider that takes credentials from the variables `AWS_…` or from a role. The
/// object_store library offers its providers only as part of an S3 client, so this function builds
/// a client and keeps only its provider.
fn credentials_of_environment(
    region: &str,
    proxy: Option<&Url>,
) -> Result<AwsCredentialProvider, SigningError> {
    let retries = RetryConfig {
        max_retries: 0,
        ..RetryConfig::default()
    };
    let connector = CredentialConnector {
        proxy: proxy.cloned(),
    };
    let store = cloud_variables::aws(&["REGION", "ENDPOINT_URL"])
        .map_err(|error| no_credentials(&error))?
        .with_bucket_name("unused")
        .with_region(region)
        .with_s3_express(false)
        .with_retry(retries)
        .with_client_options(ClientOptions::new().with_allow_http(false))
        .with_http_connector(connector)
        .build()
        .map_err(|error| no_credentials(&error))?;
    Ok(Arc::clone(store.credentials()))
}

/// Converts the error of a credential provider. Only the innermost cause is shown, because the
/// outer causes quote the URL, which can contain a token.
fn no_credentials(error: &(dyn StdError + 'static)) -> SigningError {
    let causes = std::iter::successors(Some(error), |cause| (*cause).source());
    let cause = causes.last().map(ToString::to_string).unwrap_or_default();
    let line = cause.replace(char::is_control, " ");
    SigningError::NoCredentials(line.chars().take(MAX_CAUSE_CHARS).collect())
}

/// Creates the HTTP clients with which the library requests credentials.
#[derive(Debug)]
struct CredentialConnector {
    proxy: Option<Url>,
}

impl HttpConnector for CredentialConnector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        // The library allows plain HTTP only for the credential service of the machine or the
        // container. A proxy would respond there with its own identity.
        let allows_http = options.get_config_value(&ClientConfigKey::AllowHttp);
        let is_local = allows_http.as_deref() == Some("true");
        let proxy = if is_local { None } else { self.proxy.as_ref() };
        match web::client("aws", &TlsFiles::default(), proxy) {
            Ok(client) => Ok(HttpClient::new(client)),
            Err(cause) => Err(object_store::Error::Generic {
                store: "AWS",
                source: cause.into(),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use reqwest::Method;

    use super::*;

    fn signer(token: &str) -> AwsSigner {
        let key = AwsCredential {
            key_id: "AKIDEXAMPLE".to_owned(),
            secret_key: "made-up".to_owned(),
            token: Some(token.to_owned()),
        };
        AwsSigner::new("es", "eu-west-1", Some(key), None).unwrap()
    }

    fn request() -> Request {
        let url = "http://127.0.0.1:1/_bulk?pipeline=a+b*".parse().unwrap();
        let mut request = Request::new(Method::POST, url);
        *request.body_mut() = Some("abc".into());
        request
    }

    #[tokio::test]
    async fn a_signature_covers_the_body_and_names_service_and_region() {
        let mut request = request();
        signer("session").sign(&mut request).await.unwrap();
        let headers = request.headers();
        assert_eq!(
            headers["x-amz-content-sha256"],
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
        let authorization = headers[AUTHORIZATION].to_str().unwrap();
        assert!(authorization.starts_with("AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/"));
        assert!(authorization.contains("/eu-west-1/es/aws4_request, SignedHeaders=host;"));
        assert_eq!(headers[TOKEN_HEADER], "session");
        assert!(!format!("{headers:?}").contains("session"));
        assert_eq!(request.url().query(), Some("pipeline=a%20b%2A"));
    }

    #[tokio::test]
    async fn a_token_with_a_line_break_is_an_error() {
        let result = signer("session\n").sign(&mut request()).await;
        assert!(matches!(result, Err(SigningError::InvalidCharacter)));
    }
}
