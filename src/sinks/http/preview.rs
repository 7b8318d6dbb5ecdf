//! The request for one message, as the sink builds it, without its credentials. Nothing is sent.

use std::io::Read as _;

use flate2::read::GzDecoder;
use jetsink_base::secret::{REDACTED, names_credential, written_credentials};
use jetsink_base::value::may_have_secret;
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::record::{Record, Template};
use jetsink_sinks_contract::SinkInput;
use jetsink_sinks_kit::masking::{hints_at_credential, is_ordinary};
use percent_encoding::percent_decode_str;
use reqwest::header::{AUTHORIZATION, CONTENT_ENCODING, HeaderName, HeaderValue};
use reqwest::{Method, Url};
use url::Position;
use url::form_urlencoded::byte_serialize;

use super::request::{Draft, Request};
use super::secrets::Secrets;
use super::settings::{Batching, HttpSettings};
use super::url::UrlTemplate;

/// What [`Template::example`] has for a value of the message.
const VALUE: &str = "x";
/// Stands in for a URL whose secret cannot be read on this machine.
const UNKNOWN_URL: &str = "http://unknown.invalid/";

pub(super) fn input(settings: &HttpSettings, record: &Record) -> Result<SinkInput, Refusal> {
    let mut input = SinkInput::default();
    let mut notes = Vec::new();
    let url = settings.url_template().inspect_err(|fault| {
        notes.push(format!("the URL is left out: {}", fault.detail()));
    });
    let is_url_known = url.is_ok();
    // The URL decides whether a bucket's delete becomes a DELETE.
    let stand_in = || {
        UrlTemplate::parse(UNKNOWN_URL)
            .ok()
            .filter(|_| !record.is_delete())
    };
    let Some(url) = url.ok().or_else(stand_in) else {
        notes.iter().for_each(|note| input.add_note(note));
        return Ok(input);
    };
    let secrets = Secrets::read(settings).unwrap_or_else(|error| {
        notes.push(format!(
            "secret headers and signatures are left out: {error}"
        ));
        Secrets::default()
    });
    let mut draft = Draft::new(settings);
    draft.add(settings, &url, record)?;
    match finish(draft, settings, record, &secrets) {
        Ok(request) => {
            input.add("method", request.method.as_str());
            if is_url_known {
                let is_delete_url = request.method == Method::DELETE && settings.has_delete_url();
                let key = if is_delete_url { "delete_url" } else { "url" };
                let is_secret = settings.url_source.source().is_some()
                    || (is_delete_url && settings.delete_url_source.source().is_some());
                let template = url.templates().find(|(setting, _)| *setting == key);
                let template = template.map(|(_, template)| template);
                input.add("url", shown_url(&request.url, template, is_secret));
            }
            add_headers(&request, settings, &secrets, &mut input);
            add_body(&request, &mut input);
            input.hide(&credentials_in_body(settings));
        }
        Err(Fault::Refused(refusal)) => return Err(refusal),
        Err(fault) => notes.push(format!("the request is left out: {}", fault.detail())),
    }
    if settings.batch != Batching::None {
        notes.push("this batch has one message; a real one can have more".to_owned());
    }
    notes.iter().for_each(|note| input.add_note(note));
    Ok(input)
}

/// A large body is compressed on a blocking thread, which needs a runtime.
fn finish(
    mut draft: Draft,
    settings: &HttpSettings,
    record: &Record,
    secrets: &Secrets,
) -> Result<Request, Fault> {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    let runtime = runtime.map_err(|error| Fault::transient(error.to_string()))?;
    runtime.block_on(draft.finish(settings, &[record], secrets))
}

fn add_headers(
    request: &Request,
    settings: &HttpSettings,
    secrets: &Secrets,
    input: &mut SinkInput,
) {
    for (name, value) in &request.headers {
        if is_secret_header(name, value, settings, secrets) {
            input.add_header(name.as_str(), REDACTED.as_bytes());
        } else {
            input.add_header(name.as_str(), value.as_bytes());
        }
    }
    // The client adds this header when it sends the request.
    let has_login = settings.oauth2.is_set() || has_user_info(&request.url);
    if has_login && !request.headers.contains_key(AUTHORIZATION) {
        input.add_header(AUTHORIZATION.as_str(), REDACTED.as_bytes());
    }
}

/// A signature is secret too: whoever has it can send this body to the endpoint.
fn is_secret_header(
    name: &HeaderName,
    value: &HeaderValue,
    settings: &HttpSettings,
    secrets: &Secrets,
) -> bool {
    let key = secrets.signature_key.as_ref();
    let signature = key.and_then(|key| settings.signature.sign(key, &[]));
    let mut configured = settings.headers.iter();
    let is_written_secret = configured.any(|(written, template)| {
        written.eq_ignore_ascii_case(name.as_str()) && is_secret_value(written, &template.example())
    });
    value.is_sensitive()
        || is_written_secret
        || name == "webhook-signature"
        || signature.is_some_and(|(signed, _)| signed == name)
}

/// Judges a header or a parameter by what the configuration has written for it.
fn is_secret_value(name: &str, written: &str) -> bool {
    names_credential(name)
        || written != VALUE && (hints_at_credential(name) || !is_ordinary(written))
}

fn add_body(request: &Request, input: &mut SinkInput) {
    /// A publisher's own gzip can expand without bounds.
    const MAX_EXPANDED_BYTES: u64 = 64 << 20;
    if request.body.is_empty() {
        return;
    }
    let encoding = request.headers.get(CONTENT_ENCODING);
    let mut expanded = Vec::new();
    let mut decoder = GzDecoder::new(&*request.body).take(MAX_EXPANDED_BYTES);
    if encoding.is_some_and(|encoding| encoding == "gzip")
        && decoder.read_to_end(&mut expanded).is_ok()
        && decoder.limit() > 0
    {
        input.add("body", expanded);
        input.add_note("the body is shown before its compression");
    } else {
        input.add("body", &request.body);
    }
}

/// As they are written, and as a form has them.
fn credentials_in_body(settings: &HttpSettings) -> Vec<String> {
    let body = settings.body.as_deref().map(ToString::to_string);
    let texts = body
        .iter()
        .map(String::as_str)
        .chain(settings.wrapper.as_deref());
    let written = texts.flat_map(written_credentials);
    let spellings = written.flat_map(|text| [byte_serialize(text.as_bytes()).collect(), text]);
    spellings.collect()
}

fn has_user_info(url: &Url) -> bool {
    !url.username().is_empty() || url.password().is_some()
}

/// The URL with the message's values. Of a URL from a secret, only those and the host are shown.
fn shown_url(url: &Url, template: Option<&Template>, is_secret: bool) -> String {
    let sent = pieces(url);
    let example = template.and_then(|template| Url::parse(&template.example()).ok());
    let example = example.as_ref().map(pieces);
    let example = example.filter(|example| is_example_of(example, &sent));
    let is_path_secret = is_secret || has_secret_path(example.as_ref().unwrap_or(&sent));
    let mut shown = format!("{}://", url.scheme());
    if has_user_info(url) {
        shown.push_str(&format!("{REDACTED}@"));
    }
    shown.push_str(&url[Position::BeforeHost..Position::AfterPort]);
    for (written, piece) in example.as_ref().unwrap_or(&sent).iter().zip(&sent) {
        let is_from_message = example.is_some() && written.value == VALUE;
        let name = piece.name.unwrap_or_default();
        shown.push(piece.separator);
        let is_secret = is_secret || (is_path_secret && piece.separator == '/');
        if is_secret && !(is_from_message || piece.name.is_none() && piece.value.is_empty())
            || !is_ordinary(&decoded(name))
        {
            shown.push_str(REDACTED);
            continue;
        }
        shown.extend(piece.name.map(|name| format!("{name}=")));
        let is_hidden = is_secret_value(name, &decoded(written.value));
        shown.push_str(if is_hidden { REDACTED } else { piece.value });
    }
    shown
}

/// If one segment of a path can be a secret, the others can be parts of it.
fn has_secret_path(written: &[Piece<'_>]) -> bool {
    let mut segments = written.iter().filter(|piece| piece.separator == '/');
    segments.any(|segment| {
        let text = decoded(segment.value);
        may_have_secret(segment.value) || names_credential(&text) || !is_ordinary(&text)
    })
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// A segment of the path, or a parameter of the query.
struct Piece<'a> {
    separator: char,
    name: Option<&'a str>,
    value: &'a str,
}

fn pieces(url: &Url) -> Vec<Piece<'_>> {
    let segments = url.path_segments().into_iter().flatten();
    let segments = segments.map(|value| Piece {
        separator: '/',
        name: None,
        value,
    });
    let parameters = url.query().into_iter().flat_map(|query| query.split('&'));
    let parameters = parameters.enumerate().map(|(position, parameter)| {
        let pair = parameter.split_once('=');
        Piece {
            separator: if position == 0 { '?' } else { '&' },
            name: pair.map(|(name, _)| name),
            value: pair.map_or(parameter, |(_, value)| value),
        }
    });
    segments.chain(parameters).collect()
}

/// Whether the pieces differ only where the template has a value. The format of a time can add a slash.
fn is_example_of(example: &[Piece<'_>], sent: &[Piece<'_>]) -> bool {
    example.len() == sent.len()
        && example.iter().zip(sent).all(|(written, piece)| {
            written.name == piece.name
                && (written.value == piece.value || written.value.contains(VALUE))
        })
}

#[cfg(test)]
mod tests {
    use jetsink_message::envelope::Envelope;
    use jetsink_sinks_kit::conformance::message;

    use super::*;

    fn shown(template: &str, is_secret: bool) -> String {
        let record = Record::new(Envelope {
            payload: r#"{"id":"9Kq2mZ7vB4n/"}"#.into(),
            ..message(1)
        });
        let template = UrlTemplate::parse(template).unwrap();
        let written = template.key_template().map(|(_, template)| template);
        shown_url(&template.of(&record).unwrap(), written, is_secret)
    }

    #[test]
    fn a_written_url_keeps_its_words_and_the_values_of_the_message() {
        for (template, expected) in [
            (
                "http://h:81/v2/write?db=shop",
                "http://h:81/v2/write?db=shop",
            ),
            (
                "https://h/orders/no-{payload.id}?key={payload.id}",
                "https://h/orders/no-9Kq2mZ7vB4n%2F?key=9Kq2mZ7vB4n%2F",
            ),
            (
                "https://ada:open@h/hooks/B07KQ2M9X?key=open&B07KQ2M9X",
                "https://[redacted]@h/[redacted]/[redacted]?key=[redacted]&[redacted]",
            ),
            ("https://h/B07KQ2M9X{payload.id}", "https://h/[redacted]"),
            ("https://h/front-door-opens-wide", "https://h/[redacted]"),
            ("https://h/secret/open", "https://h/[redacted]/[redacted]"),
        ] {
            assert_eq!(shown(template, false), expected);
        }
    }

    #[test]
    fn a_secret_url_keeps_only_its_host_and_the_values_of_the_message() {
        assert_eq!(shown("https://h", true), "https://h/");
        assert_eq!(
            shown("https://h/open/{payload.id}?db=shop", true),
            "https://h/[redacted]/9Kq2mZ7vB4n%2F?[redacted]"
        );
        assert_eq!(
            shown("https://h/{timestamp:%Y/%m}/open", true),
            "https://h/[redacted]/[redacted]/[redacted]"
        );
    }
}
