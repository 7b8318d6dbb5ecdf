//! Builds HTTP clients for the sinks, reads response bodies, and classifies connection errors.

use std::error::Error as _;
use std::time::Duration;

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_base::tls::VerifyMode;
use jetsink_base::value::{Checks, Url};
use jetsink_diagnostics::Detail;
use jetsink_disposition::Fault;
use jetsink_sinks_kit::tls::TlsFiles;
use reqwest::{Client, Proxy, Response, redirect};

pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an idle connection is kept. Many servers close theirs after 5 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// How long sent packets can stay unacknowledged before the connection is dropped.
#[cfg(target_os = "linux")]
const TCP_USER_TIMEOUT: Duration = Duration::from_secs(30);
/// jetsink reads at most this much of a response.
const MAX_RESPONSE_BYTES: usize = 256 << 10;

/// Refuses a text that is not an HTTP or HTTPS URL. Returns whether the URL is valid.
pub fn check_url(key: &str, url: &Url, example: &str, checks: &mut Checks<'_>) -> bool {
    let text = url.expose();
    let is_url = url::Url::parse(text).is_ok()
        && ["http://", "https://"]
            .iter()
            .any(|scheme| text.starts_with(scheme));
    if !is_url {
        checks.refuse(
            key,
            "is not an http:// or https:// URL",
            format!("write it like \"{example}\""),
        );
    }
    is_url
}

pub fn check_proxy(proxy: Option<&Url>, checks: &mut Checks<'_>) {
    if let Some(proxy) = proxy {
        check_url("proxy", proxy, "http://proxy.example:3128", checks);
    }
}

/// Builds a client without a proxy or TLS files, for code outside the sinks.
///
/// # Errors
/// The client cannot be built.
pub fn plain_client() -> Result<Client, String> {
    client("", &TlsFiles::default(), None)
}

/// A client for the sink of this name. It follows no redirects, and uses a proxy only if one is
/// set.
///
/// # Errors
/// A file for TLS cannot be used.
pub fn client(sink: &str, tls: &TlsFiles, proxy: Option<&Url>) -> Result<Client, String> {
    client_with_version(sink, tls, proxy, false)
}

/// As [`client`], for HTTP/1.1 or for HTTP/2.
pub(crate) fn client_with_version(
    sink: &str,
    tls: &TlsFiles,
    proxy: Option<&Url>,
    is_http2: bool,
) -> Result<Client, String> {
    let mut tls = tls.client(sink, VerifyMode::Host)?;
    let mut builder = Client::builder();
    if is_http2 {
        tls.alpn_protocols = vec![b"h2".to_vec()];
        builder = builder.http2_prior_knowledge();
    }
    let builder = builder
        .tls_backend_preconfigured(tls)
        .redirect(redirect::Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
        .pool_idle_timeout(IDLE_TIMEOUT)
        .tcp_keepalive(KEEPALIVE_INTERVAL)
        .tcp_keepalive_interval(KEEPALIVE_INTERVAL / 3)
        .tcp_keepalive_retries(3)
        .user_agent(concat!("jetsink/", env!("CARGO_PKG_VERSION")));
    #[cfg(target_os = "linux")]
    let builder = builder.tcp_user_timeout(TCP_USER_TIMEOUT);
    let builder = match proxy {
        Some(proxy) => builder.proxy(
            Proxy::all(proxy.expose()).map_err(|_| format!("sink.{sink}.proxy is not a URL"))?,
        ),
        None => builder.no_proxy(),
    };
    builder.build().map_err(|error| error.to_string())
}

/// The fault when there is no response. It shows no URL, since a URL can contain a secret.
pub fn no_response(error: reqwest::Error) -> Fault {
    let error = error.without_url();
    // The last cause says what happened, such as "Connection refused".
    let cause = std::iter::successors(error.source(), |cause| (*cause).source()).last();
    let cause = cause.map_or_else(|| Detail::foreign(&error), Detail::foreign);
    // With TLS 1.3 a server refuses a client certificate only after the client has sent its
    // request.
    if error.is_connect() || cause.starts_with("received fatal alert") {
        Fault::sink_down(cause.reworded(format!("cannot connect: {cause}")))
    } else if error.is_timeout() {
        Fault::transient("the server did not respond in time")
    } else {
        Fault::transient(cause.reworded(format!(
            "the connection was lost before the response: {cause}"
        )))
    }
}

/// Returns the wait that the header `Retry-After` asks for, in seconds or as a date.
pub fn retry_after(headers: &reqwest::header::HeaderMap) -> Option<Duration> {
    let text = headers.get(reqwest::header::RETRY_AFTER)?.to_str().ok()?;
    wait_asked_by(text, SystemClock.now())
}

fn wait_asked_by(text: &str, Timestamp(now): Timestamp) -> Option<Duration> {
    // RFC 9110 has only whole seconds, but servers also send `8.0` or `0.25`.
    if text
        .bytes()
        .all(|byte| byte.is_ascii_digit() || byte == b'.')
    {
        let seconds = text.parse().ok()?;
        return Some(Duration::from_secs_f64(f64::min(
            seconds,
            f64::from(u32::MAX),
        )));
    }
    let retry_at = match httpdate::parse_http_date(text) {
        Ok(time) => jiff::Timestamp::try_from(time).ok()?,
        // Some servers write the date of an email, such as one with `+0000` for `GMT`.
        Err(_) => jiff::fmt::rfc2822::parse(text).ok()?.timestamp(),
    };
    let nanoseconds = retry_at.as_nanosecond().saturating_sub(now.into()).max(0);
    Some(Duration::from_nanos(
        u64::try_from(nanoseconds).unwrap_or(u64::MAX),
    ))
}

/// Reads the body of a response, up to about [`MAX_RESPONSE_BYTES`]. A connection can be reused
/// only after its body was read.
///
/// # Errors
/// The connection was lost within the body.
pub async fn body(response: Response) -> Result<Vec<u8>, Fault> {
    body_up_to(response, MAX_RESPONSE_BYTES).await
}

/// As [`body`], up to about `limit` bytes.
pub async fn body_up_to(mut response: Response, limit: usize) -> Result<Vec<u8>, Fault> {
    let mut body = Vec::new();
    while body.len() < limit
        && let Some(chunk) = response.chunk().await.map_err(no_response)?
    {
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_understood_with_a_fraction_and_in_each_form_of_date() {
        // 1994-11-06 08:49:30 UTC
        let now = Timestamp(784_111_770_000_000_000);
        for (text, milliseconds) in [
            ("120", Some(120_000)),
            ("8.0", Some(8000)),
            ("0.25", Some(250)),
            ("Sun, 06 Nov 1994 08:49:37 GMT", Some(7000)),
            ("Sunday, 06-Nov-94 08:49:37 GMT", Some(7000)),
            ("Sun Nov  6 08:49:37 1994", Some(7000)),
            ("Sun, 6 Nov 1994 09:49:37 +0100", Some(7000)),
            ("Sun, 06 Nov 1994 08:49:00 GMT", Some(0)),
            ("-1", None),
            ("NaN", None),
            ("1.2.3", None),
            ("", None),
        ] {
            let expected = milliseconds.map(Duration::from_millis);
            assert_eq!(wait_asked_by(text, now), expected, "{text}");
        }
        assert!(wait_asked_by(&"9".repeat(400), now) > Some(Duration::from_secs(86_400)));
    }
}
