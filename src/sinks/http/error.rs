//! What a response of the endpoint means for the messages of its request.

use std::time::Duration;

use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::{Fault, Quote, Refusal};
use jetsink_sinks_kit::driver::Call;
use jetsink_sinks_web::transport as web;
use reqwest::header::{HeaderValue, LOCATION};
use reqwest::{Response, StatusCode, Url};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::body_rule::BodyErrors;
use super::echo::{without_secrets_of, without_values};
use super::settings::HttpSettings;

/// How long jetsink reads the body after a success, only to keep the connection. Some endpoints leave the body open.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(250);
/// How long jetsink waits for the body that explains a failure.
const ERROR_BODY_TIMEOUT: Duration = Duration::from_secs(1);
/// The most bytes of a body that decides about the messages. Bulk APIs list a result for each message.
const MAX_RESULT_BYTES: usize = 16 << 20;
/// How much of a body is redacted for a quote: enough for the longest URL, so that none is cut.
const MAX_QUOTABLE_BYTES: usize = 128 << 10;
/// The most characters of a redirect's target that are shown.
const MAX_LOCATION_CHARS: usize = 200;

/// What a status means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Meaning {
    /// The endpoint has the message.
    Stored,
    /// The endpoint will never take this message: jetsink publishes a dead letter.
    Refused,
    /// The cause is unclear: jetsink tries again, and finds out whether the message is to blame.
    Retry,
    /// The endpoint takes no message now: jetsink waits.
    Down,
    /// The endpoint is busy: jetsink sends more slowly.
    SlowDown,
}

/// Classifies responses by the settings.
#[derive(Clone, Copy, Debug)]
pub(super) struct Classifier<'a> {
    pub(super) settings: &'a HttpSettings,
    pub(super) has_url_per_message: bool,
    pub(super) is_delete: bool,
    /// The secret headers of the request, which the response can repeat.
    pub(super) credentials: &'a [HeaderValue],
}

impl Classifier<'_> {
    /// The result of a whole request. Results of single messages, and a quote from the body of a
    /// failure, are reported to `call`.
    pub(super) async fn classify(self, response: Response, call: &Call<'_>) -> Result<(), Fault> {
        let status = response.status();
        let is_overridden = self.settings.statuses.contains_key(status.as_str());
        if status == StatusCode::MULTI_STATUS && !is_overridden {
            return self.report_each(&web::body_up_to(response, MAX_RESULT_BYTES).await?, call);
        }
        let asks_for_pause = web::retry_after(response.headers()).is_some();
        let meaning = self.meaning(status.as_u16(), asks_for_pause);
        if meaning != Meaning::Stored {
            return explain_failure(response, meaning, self.credentials, call).await;
        }
        let body_may_report_error = status.is_success() && self.settings.response.is_set();
        if body_may_report_error {
            return self.classify_body(response, call).await;
        }
        let _only_for_the_connection = timeout(DRAIN_TIMEOUT, web::body(response)).await;
        Ok(())
    }

    /// Looks for an error in the body of a 2xx response, as `[sink.http.response]` describes.
    async fn classify_body(self, response: Response, call: &Call<'_>) -> Result<(), Fault> {
        let rule = &self.settings.response;
        let status = response.status().as_u16();
        let retry_after = web::retry_after(response.headers());
        let url = response.url().clone();
        let body = web::body_up_to(response, MAX_RESULT_BYTES).await?;
        let result = |error: &str| {
            result_of(
                rule.meaning,
                status,
                format!("{}, but {error}", describe_status(status)),
                retry_after,
            )
        };
        match rule.errors_in(&body, call.positions().len()) {
            None => Ok(()),
            Some(BodyErrors::Request(error)) => {
                quote_body(&body, &url, self.credentials, call);
                result(&error)
            }
            Some(BodyErrors::Messages(error, failed)) => {
                for (index, element) in failed {
                    let position = call.positions().start + index;
                    if let Some(quote) =
                        quote_of(element.to_string().as_bytes(), &url, self.credentials)
                    {
                        call.quote_for(position, quote);
                    }
                    call.report(position, result(&error));
                }
                Ok(())
            }
        }
    }

    fn meaning(self, status: u16, asks_for_pause: bool) -> Meaning {
        match (self.settings.statuses.get(&status.to_string()), status) {
            // A busy endpoint is never evidence against a message.
            (None | Some(Meaning::Retry), 429 | 503) => Meaning::SlowDown,
            (Some(meaning), _) => *meaning,
            (None, 200..=299) => Meaning::Stored,
            // The document is gone, as the message asks.
            (None, 404 | 410) if self.is_delete => Meaning::Stored,
            (None, 400..) if asks_for_pause => Meaning::SlowDown,
            // These statuses blame the content, the size or the headers of the request.
            (None, 400 | 406 | 411 | 413..=417 | 422 | 431) => Meaning::Refused,
            // The wrong part of the URL can be the message's value or the configured text.
            (None, 404 | 410) if self.has_url_per_message => Meaning::Retry,
            // Wrong URL, wrong password, wrong method, a redirect: every message gets this response.
            (None, 300..=399 | 401 | 403 | 404 | 405 | 407 | 410 | 501 | 505 | 507 | 511) => {
                Meaning::Down
            }
            (None, _) => Meaning::Retry,
        }
    }

    /// Reads a status for each message: a JSON array of statuses, or of objects with `status`.
    fn report_each(self, body: &[u8], call: &Call<'_>) -> Result<(), Fault> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Item {
            Status(u16),
            Object { status: u16 },
        }
        let items = serde_json::from_slice::<Vec<Item>>(body)
            .ok()
            .filter(|items| items.len() == call.positions().len());
        let items = items.ok_or_else(|| {
            Fault::transient(
                "the endpoint responds with status 207, but its body is not a JSON array with \
                 one status for each message; if 207 means something else there, set \
                 sink.http.statuses",
            )
        })?;
        for (position, Item::Status(status) | Item::Object { status }) in
            call.positions().zip(items)
        {
            let detail = describe_status(status);
            let meaning = self.meaning(status, false);
            call.report(position, result_of(meaning, status, detail, None));
        }
        Ok(())
    }
}

/// The fault for a response whose status means a failure.
async fn explain_failure(
    response: Response,
    meaning: Meaning,
    credentials: &[HeaderValue],
    call: &Call<'_>,
) -> Result<(), Fault> {
    let status = response.status();
    let retry_after = web::retry_after(response.headers());
    let url = response.url().clone();
    let mut detail = describe_status(status.as_u16());
    if status.is_redirection() {
        detail += &format!(", {}", redirect(&response));
    } else if matches!(status.as_u16(), 401 | 403) && meaning == Meaning::Down {
        detail += "; check whether the credentials have expired, or lack a permission";
    }
    let read = timeout(ERROR_BODY_TIMEOUT, web::body(response)).await;
    let body = read.ok().and_then(Result::ok).unwrap_or_default();
    if status == StatusCode::BAD_REQUEST
        && let Some(remedy) = tls_mistake(&body)
    {
        return Err(Fault::sink_down(format!("{detail}: {remedy}")));
    }
    quote_body(&body, &url, credentials, call);
    result_of(meaning, status.as_u16(), detail, retry_after)
}

fn describe_status(status: u16) -> String {
    format!("the endpoint responds with status {status}")
}

/// Attaches the start of the body to the call's failure.
fn quote_body(body: &[u8], url: &Url, credentials: &[HeaderValue], call: &Call<'_>) {
    if let Some(quote) = quote_of(body, url, credentials) {
        call.quote(quote);
    }
}

/// The start of a body, without the secrets of the request.
fn quote_of(body: &[u8], url: &Url, credentials: &[HeaderValue]) -> Option<Quote> {
    let start = String::from_utf8_lossy(body.get(..MAX_QUOTABLE_BYTES).unwrap_or(body));
    let start = without_values(credentials.iter(), &start);
    Quote::new(without_secrets_of(url, &start).as_bytes())
}

fn result_of(
    meaning: Meaning,
    status: u16,
    text: String,
    retry_after: Option<Duration>,
) -> Result<(), Fault> {
    let detail = Detail::new(text, KnownCause::HttpStatus(status));
    Err(match meaning {
        Meaning::Stored => return Ok(()),
        Meaning::Refused => Fault::Refused(Refusal::by_sink(detail.as_str())),
        Meaning::Retry => Fault::Transient {
            detail,
            retry_after,
        },
        Meaning::SlowDown => Fault::Throttled {
            detail,
            retry_after,
        },
        Meaning::Down => Fault::SinkDown { detail },
    })
}

/// Says where a redirect leads. Credentials and query can be secret, so they are left out.
pub(super) fn redirect(response: &Response) -> String {
    let location = response
        .headers()
        .get(LOCATION)
        .and_then(|location| location.to_str().ok());
    let Some(target) = location.and_then(|location| response.url().join(location).ok()) else {
        return "a redirect: set sink.http.url to its target".into();
    };
    // The path of the request can contain a secret or a value of the message, and redirects often repeat it.
    let requested = response.url().path().trim_end_matches('/');
    let path = if requested.is_empty() {
        target.path().into()
    } else {
        target.path().replacen(requested, "/[the same path]", 1)
    };
    let path = without_secrets_of(response.url(), &path);
    let shown: String = format!("{}{path}", target.origin().ascii_serialization())
        .chars()
        .take(MAX_LOCATION_CHARS)
        .collect();
    format!("a redirect to {shown}: set sink.http.url to that address")
}

/// The remedy, if this is the page with which a server refuses a request before it looks at it. nginx, Apache and Go do that with
/// status 400, which otherwise blames the message.
pub(super) fn tls_mistake(body: &[u8]) -> Option<&'static str> {
    const WANTS_TLS: &str = "the server expects TLS: write the URL with https://";
    const WANTS_CERTIFICATE: &str =
        "the server expects a valid client certificate: check sink.http.certificate_file";
    let page = String::from_utf8_lossy(body.get(..1024).unwrap_or(body));
    let known = [
        ("The plain HTTP request was sent to HTTPS port", WANTS_TLS),
        (
            "speaking plain HTTP to an SSL-enabled server port",
            WANTS_TLS,
        ),
        ("Client sent an HTTP request to an HTTPS server", WANTS_TLS),
        ("No required SSL certificate was sent", WANTS_CERTIFICATE),
        ("The SSL certificate error", WANTS_CERTIFICATE),
    ];
    known
        .into_iter()
        .find(|(text, _)| page.contains(text))
        .map(|(_, remedy)| remedy)
}

#[cfg(test)]
mod tests {
    use reqwest::header::{HeaderMap, RETRY_AFTER};

    use super::*;

    #[test]
    fn each_status_has_one_meaning() {
        let settings =
            toml::from_str("statuses = { 409 = 'stored', 420 = 'slow_down', 429 = 'retry' }")
                .unwrap();
        let classifier = Classifier {
            credentials: &[],
            settings: &settings,
            has_url_per_message: false,
            is_delete: false,
        };
        for (status, meaning) in [
            (200, Meaning::Stored),
            (204, Meaning::Stored),
            (301, Meaning::Down),
            (400, Meaning::Refused),
            (401, Meaning::Down),
            (404, Meaning::Down),
            (409, Meaning::Stored),
            (418, Meaning::Retry),
            (420, Meaning::SlowDown),
            (422, Meaning::Refused),
            (429, Meaning::SlowDown),
            (500, Meaning::Retry),
            (503, Meaning::SlowDown),
        ] {
            assert_eq!(classifier.meaning(status, false), meaning, "{status}");
        }
        assert_eq!(
            [403, 413, 500].map(|status| classifier.meaning(status, true)),
            [Meaning::SlowDown; 3]
        );
        assert_eq!(
            Classifier {
                has_url_per_message: true,
                ..classifier
            }
            .meaning(404, false),
            Meaning::Retry
        );
    }

    #[test]
    fn a_delete_of_an_absent_document_is_stored_unless_statuses_names_the_status() {
        let settings = toml::from_str("statuses = { 410 = 'refused' }").unwrap();
        let classifier = Classifier {
            credentials: &[],
            settings: &settings,
            has_url_per_message: true,
            is_delete: true,
        };
        assert_eq!(
            [404, 410].map(|status| classifier.meaning(status, false)),
            [Meaning::Stored, Meaning::Refused]
        );
    }

    #[test]
    fn the_endpoint_says_how_long_to_wait() {
        let wait = |text: &str| {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, text.parse().unwrap())]);
            web::retry_after(&headers)
        };
        assert_eq!(wait("120"), Some(Duration::from_secs(120)));
        assert_eq!(wait("Wed, 21 Oct 2015 07:28:00 GMT"), Some(Duration::ZERO));
        assert!(wait("Wed, 21 Oct 2065 07:28:00 GMT") > Some(Duration::from_secs(86_400)));
        assert_eq!(wait("soon"), None);
    }
}
