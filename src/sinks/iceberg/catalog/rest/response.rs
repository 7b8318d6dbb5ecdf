//! What the response of a REST catalog means.

use std::time::Duration;

use jetsink_base::secret::REDACTED;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::catalog::CatalogError;

/// The longest message of a catalog that jetsink shows.
const MAX_MESSAGE_CHARS: usize = 300;
/// 419 is Iceberg's status for an expired token.
pub(super) const UNAUTHENTICATED: [u16; 2] = [401, 419];

pub(super) struct Response {
    pub(super) status: u16,
    pub(super) retry_after: Option<Duration>,
    pub(super) body: Vec<u8>,
    /// The header `Authorization` of the request, which an error message can quote.
    pub(super) authorization: Option<reqwest::header::HeaderValue>,
}

impl Response {
    /// Whether the catalog itself says that something does not exist. A gateway without a route
    /// also responds with 404, but not with an error in JSON.
    pub(super) fn is_not_found(&self) -> bool {
        self.status == 404 && self.message().is_some()
    }

    /// The body of a success. `action` completes "asked to …".
    pub(super) fn parse<T: DeserializeOwned>(&self, action: &str) -> Result<T, CatalogError> {
        self.check(action)?;
        // The error of the parser can quote a value, and the body can contain credentials.
        serde_json::from_slice(&self.body).map_err(|_| {
            CatalogError::Unknown(
                format!(
                    "jetsink cannot read the response of the catalog when asked to {action}; check \
                     that sink.iceberg.catalog is an Iceberg REST catalog, and that the table has \
                     format version 2"
                )
                .into(),
            )
        })
    }

    pub(super) fn check(&self, action: &str) -> Result<(), CatalogError> {
        if (200..300).contains(&self.status) {
            return Ok(());
        }
        let message = self
            .message()
            .filter(|_| !UNAUTHENTICATED.contains(&self.status));
        let message = message.map(|text| format!(" ({text})")).unwrap_or_default();
        let status = self.status;
        let detail = format!("the catalog responds with {status} when asked to {action}{message}");
        let retry_after = self.retry_after;
        let down = |advice| CatalogError::Down(format!("{detail}; {advice}").into());
        Err(match (status, retry_after) {
            (409, _) => CatalogError::Conflict(detail),
            (429, _) | (503, Some(_)) => CatalogError::Throttled {
                detail: detail.into(),
                retry_after,
            },
            (408 | 500.., _) => CatalogError::Unknown(detail.into()),
            (400 | 422, _) => CatalogError::Rejected(detail),
            (401 | 419, _) => down("check token_file, oauth2 or aws in sink.iceberg"),
            (403, _) => down("check the credentials of jetsink and their permissions"),
            _ => down(
                "check sink.iceberg.catalog, which ends before /v1, and the names of the \
                 warehouse and the table",
            ),
        })
    }

    /// Only the first line: after that, AWS quotes the request with its session token.
    fn message(&self) -> Option<String> {
        let body: Value = serde_json::from_slice(&self.body).ok()?;
        let mut places = ["/error/message", "/message", "/Message"].into_iter();
        let text = places.find_map(|place| body.pointer(place)?.as_str())?;
        let mut line = text.split(char::is_control).next()?.to_owned();
        let header = self
            .authorization
            .as_ref()
            .and_then(|header| header.to_str().ok());
        if let Some((_, token)) = header.and_then(|header| header.split_once(' '))
            && !token.is_empty()
        {
            line = line.replace(token, REDACTED);
        }
        Some(line.chars().take(MAX_MESSAGE_CHARS).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(status: u16, body: &str) -> Response {
        Response {
            status,
            retry_after: None,
            body: body.into(),
            authorization: Some("Bearer hunter2".parse().unwrap()),
        }
    }

    #[test]
    fn each_status_has_its_class() {
        let error = |status| {
            response(status, "<html>")
                .parse::<Value>("commit")
                .unwrap_err()
        };
        assert!(matches!(error(409), CatalogError::Conflict(_)));
        assert!(matches!(error(429), CatalogError::Throttled { .. }));
        assert!(matches!(error(400), CatalogError::Rejected(_)));
        for status in [200, 500, 502, 503, 504] {
            assert!(
                matches!(error(status), CatalogError::Unknown(_)),
                "{status}"
            );
        }
        for status in [302, 401, 403, 404, 419] {
            assert!(matches!(error(status), CatalogError::Down(_)), "{status}");
        }
    }

    #[test]
    fn only_the_catalog_can_say_that_a_table_is_missing() {
        assert!(response(404, r#"{"error":{"message":"no table"}}"#).is_not_found());
        assert!(!response(404, "default backend - 404").is_not_found());
    }

    #[test]
    fn an_error_quotes_no_credentials() {
        let body = r#"{"message":"hunter2 may not\nx-amz-security-token:session"}"#;
        let text = response(403, body).check("commit").unwrap_err().to_string();
        assert!(text.contains("([redacted] may not)"), "{text}");
    }
}
