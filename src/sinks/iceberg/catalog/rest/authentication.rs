//! How requests to a REST catalog prove who sends them.

use reqwest::header::{AUTHORIZATION, HeaderValue};
use reqwest::{Client, Request};

use crate::base::error::chain;
use crate::base::secret::SecretSource;
use crate::sinks::iceberg::catalog::{CatalogError, CatalogSettings};
use crate::sinks::kit::aws_signature::AwsSigner;
use crate::sinks::kit::oauth::Tokens;

pub(super) enum Authentication {
    Anonymous,
    /// The token is read for each request, so another program can renew it.
    Token(SecretSource),
    OAuth2(Box<Tokens>),
    Aws(AwsSigner),
}

impl Authentication {
    pub(super) fn new(settings: &CatalogSettings) -> Result<Self, CatalogError> {
        if let (Some(service), Some(region)) = (&settings.aws.service, &settings.aws.region) {
            return AwsSigner::new(service, region, None, settings.proxy.as_ref())
                .map(Self::Aws)
                .map_err(|error| CatalogError::Down(error.to_string()));
        }
        if let Some(tokens) = Tokens::new("iceberg", &settings.oauth2) {
            return Ok(Self::OAuth2(Box::new(tokens)));
        }
        Ok(settings.token.source().map_or(Self::Anonymous, Self::Token))
    }

    /// Adds the credentials. `refused` is a header that the catalog has just refused.
    pub(super) async fn apply(
        &self,
        client: &Client,
        request: &mut Request,
        refused: Option<&HeaderValue>,
    ) -> Result<(), CatalogError> {
        let header = match self {
            Self::Anonymous => return Ok(()),
            Self::Token(source) => bearer(source)?,
            Self::OAuth2(tokens) => tokens.authorization(client, refused).await?,
            Self::Aws(signer) => {
                let signed = signer.sign(request).await;
                return signed.map_err(|error| CatalogError::Down(error.to_string()));
            }
        };
        request.headers_mut().insert(AUTHORIZATION, header);
        Ok(())
    }
}

fn bearer(source: &SecretSource) -> Result<HeaderValue, CatalogError> {
    let unusable =
        |cause: &str| CatalogError::Down(format!("cannot use the token for the catalog: {cause}"));
    let token = source.read().map_err(|error| unusable(&chain(&error)))?;
    let mut header = HeaderValue::try_from(format!("Bearer {}", token.expose().trim()))
        .map_err(|_| unusable("it has several lines or a control character"))?;
    header.set_sensitive(true);
    Ok(header)
}
