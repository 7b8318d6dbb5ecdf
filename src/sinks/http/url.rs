//! The URLs of the requests, which can be templates.

use jetsink_base::reason::ReasonCode;
use jetsink_disposition::Refusal;
use jetsink_message::record::{FieldPath, PathError, Record, Template, TemplateError};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Everything but the unreserved characters of RFC 3986. So a value cannot leave its path segment or query value.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// The URLs of the requests.
#[derive(Clone, Debug)]
pub(super) struct UrlTemplate {
    /// `sink.http.url`.
    writes: UrlPattern,
    /// `sink.http.delete_url`, as a whole URL.
    deletes: Option<Template>,
}

/// The text of one setting.
#[derive(Clone, Debug)]
pub(super) enum UrlPattern {
    Fixed(reqwest::Url),
    PerMessage(Template),
}

/// Why a URL cannot be used. The texts do not quote it, since it can contain a secret.
#[derive(Debug, thiserror::Error)]
pub(super) enum UrlError {
    #[error("is not an http:// or https:// URL")]
    Invalid,
    #[error("is not a template: {0}")]
    Template(#[from] TemplateError),
    #[error(
        "takes its host or port from the message, so any publisher could choose where requests and secrets go"
    )]
    ValueInHost,
    #[error("has double braces")]
    DoubleBraces,
}

impl UrlError {
    pub(super) fn remedy(&self) -> String {
        match self {
            Self::Invalid => "write it like \"https://example.com/hook\"".into(),
            Self::Template(error) => {
                format!("{}. Write %7B and %7D for literal braces", error.remedy())
            }
            Self::DoubleBraces => {
                "write single braces without spaces, as in {subject}, or %7B and %7D for literal ones".into()
            }
            Self::ValueInHost => "use template values only in the path or the query".into(),
        }
    }
}

impl UrlPattern {
    pub(super) fn parse(text: &str) -> Result<Self, UrlError> {
        // Other braces are text, as in `?filter={"a":1}`.
        let names_a_value = text
            .split('{')
            .skip(1)
            .any(|rest| rest.starts_with(|first: char| first.is_ascii_alphabetic()));
        let template = match Template::parse(text) {
            Ok(template) if names_a_value || !template.is_fixed() || text.contains("{(") => {
                template
            }
            Err(error) if names_a_value || error == TemplateError::TooManyValues => {
                return Err(error.into());
            }
            Ok(_) | Err(_) => return parse(text).map(Self::Fixed),
        };
        let after_scheme = template
            .prefix()
            .split_once("://")
            .ok_or(UrlError::Invalid)?
            .1;
        if !after_scheme.contains(['/', '?']) {
            return Err(UrlError::ValueInHost);
        }
        parse(&template.example())?;
        Ok(Self::PerMessage(template))
    }

    /// Why braces that name a field of the message would be sent as text.
    pub(super) fn mistaken_for_text(text: &str) -> Option<UrlError> {
        let is_mistaken = match Self::parse(text).ok()? {
            Self::Fixed(_) => has_field_in_braces(text),
            Self::PerMessage(template) => template.has_literal_path(),
        };
        is_mistaken.then(|| {
            let error = Template::parse(text).err();
            error.map_or(UrlError::DoubleBraces, UrlError::Template)
        })
    }
}

impl UrlTemplate {
    /// For writes and deletes alike.
    pub(super) fn parse(text: &str) -> Result<Self, UrlError> {
        Ok(Self {
            writes: UrlPattern::parse(text)?,
            deletes: None,
        })
    }

    pub(super) fn with_deletes(self, deletes: Option<Template>) -> Self {
        Self { deletes, ..self }
    }

    /// Whether the URL of a write depends on its message.
    pub(super) const fn is_per_message(&self) -> bool {
        matches!(self.writes, UrlPattern::PerMessage(_))
    }

    /// Each URL that is a template, with the name of its setting. The one for deletes comes last.
    pub(super) fn templates(&self) -> impl Iterator<Item = (&'static str, &Template)> {
        let writes = match &self.writes {
            UrlPattern::Fixed(_) => None,
            UrlPattern::PerMessage(template) => Some(("url", template)),
        };
        let deletes = self.deletes.iter().map(|template| ("delete_url", template));
        writes.into_iter().chain(deletes)
    }

    /// The template of [`key_of`](Self::key_of), with the name of its setting. `None` for a fixed URL.
    pub(super) fn key_template(&self) -> Option<(&'static str, &Template)> {
        self.templates().last()
    }

    /// The URL for a probe: the part that all messages share.
    pub(super) fn shared(&self) -> Result<reqwest::Url, UrlError> {
        match &self.writes {
            UrlPattern::Fixed(url) => Ok(url.clone()),
            UrlPattern::PerMessage(template) => parse(template.prefix()),
        }
    }

    /// The URL to which a message is written.
    pub(super) fn of(&self, record: &Record) -> Result<reqwest::Url, Refusal> {
        match &self.writes {
            UrlPattern::Fixed(url) => Ok(url.clone()),
            UrlPattern::PerMessage(template) => fill(template, record, "sink.http.url needs"),
        }
    }

    /// The URL that names the document of a message. A delete goes there, and all messages with this
    /// URL keep their order.
    pub(super) fn key_of(&self, record: &Record) -> Result<reqwest::Url, Refusal> {
        let need = "sink.http.delete_url needs, also to keep a write in order";
        match &self.deletes {
            Some(template) => fill(template, record, need),
            None => self.of(record),
        }
    }
}

/// `need` ends the sentence about a missing value.
fn fill(template: &Template, record: &Record, need: &str) -> Result<reqwest::Url, Refusal> {
    let mut text = String::new();
    template
        .write_escaped(record, &mut text, append_value)
        .map_err(|missing| Refusal::by_sink(format!("{missing}, which {need}")))?;
    // The HTTP library rejects URLs of 65,535 bytes or more.
    parse(&text)
        .ok()
        .filter(|url| url.as_str().len() < usize::from(u16::MAX))
        .ok_or_else(|| Refusal {
            reason: ReasonCode::NameTooLong,
            detail: format!(
                "the URL would have {} bytes, which is too long for an HTTP request",
                text.len()
            ),
        })
}

/// Whether a word in braces, and outside of complete strings, is the name of a field.
fn has_field_in_braces(mut text: &str) -> bool {
    let is_separator = |sign: char| !sign.is_ascii_alphanumeric() && !matches!(sign, '_' | '.');
    let is_field = |word: &str| {
        matches!(
            FieldPath::parse(word.trim_start_matches('.')),
            Ok(_) | Err(PathError::Shape { .. })
        )
    };
    let mut depth = 0_usize;
    while let Some(piece) = text.split_inclusive(is_separator).next() {
        text = text.strip_prefix(piece).unwrap_or_default();
        if depth > 0 && is_field(piece.trim_end_matches(is_separator)) {
            return true;
        }
        match piece.chars().last() {
            Some('{') => depth += 1,
            Some('}') => depth = depth.saturating_sub(1),
            Some(quote @ ('"' | '\'')) if depth > 0 => {
                text = text.split_once(quote).map_or(text, |(_, after)| after);
            }
            Some(_) | None => {}
        }
    }
    false
}

fn parse(text: &str) -> Result<reqwest::Url, UrlError> {
    let is_http = ["http://", "https://"]
        .iter()
        .any(|scheme| text.starts_with(scheme));
    reqwest::Url::parse(text)
        .ok()
        .filter(|_| is_http)
        .ok_or(UrlError::Invalid)
}

/// Returns false for a value that would name another resource: in a path, an empty one, `.` and `..` do, however they are escaped.
fn append_value(value: &str, url: &mut String) -> bool {
    let is_in_path = !url.contains('?');
    url.extend(utf8_percent_encode(value, ESCAPED));
    !(is_in_path && matches!(value, "" | "." | ".."))
}

#[cfg(test)]
mod tests {
    use jetsink_message::envelope::Envelope;
    use jetsink_sinks_kit::conformance::message;

    use super::*;

    fn url(template: &str, id: &str) -> Option<String> {
        let envelope = Envelope {
            payload: serde_json::json!({ "id": id }).to_string().into(),
            ..message(1)
        };
        UrlTemplate::parse(template)
            .unwrap()
            .of(&Record::new(envelope))
            .ok()
            .map(String::from)
    }

    #[test]
    fn the_result_of_an_expression_is_escaped_like_a_field() {
        let record = Record::new(
            jetsink_message::envelope::builder::envelope(1)
                .subject("a.b")
                .build(),
        );
        let url = |text| {
            UrlTemplate::parse(text)
                .unwrap()
                .of(&record)
                .map(String::from)
        };
        assert_eq!(
            url("http://h/{('/?' + subject)}").unwrap(),
            "http://h/%2F%3Fa.b"
        );
        assert!(url("http://h/{subject != '' ? '..' : ''}").is_err());
    }

    #[test]
    fn a_value_stays_inside_its_segment_or_query_value() {
        let path = "https://h/orders/{payload.id}/items";
        assert_eq!(
            url(path, "../a?b#c%2F ü").unwrap(),
            "https://h/orders/..%2Fa%3Fb%23c%252F%20%C3%BC/items"
        );
        assert_eq!(["", ".", ".."].map(|id| url(path, id)), [None, None, None]);
        assert_eq!(url(path, &"x".repeat(70_000)), None);
        let query = "https://h/?id={payload.id}&role=guest";
        assert_eq!(
            url(query, "1&role=admin").unwrap(),
            "https://h/?id=1%26role%3Dadmin&role=guest"
        );
        assert_eq!(url(query, "").unwrap(), "https://h/?id=&role=guest");
        assert_eq!(url("https://h/{payload.other}", "1"), None);
    }

    #[test]
    fn braces_with_a_field_are_filled_in_or_refused() {
        assert_eq!(
            url(r#"https://h/{"order-" + payload.id}"#, "7").unwrap(),
            "https://h/order-7"
        );
        for (braces, is_mistaken) in [
            ("{{payload.id}}", true),
            ("{subject}/{{payload.id}}", true),
            (r#"{subject}?q={{"subject":1}}"#, false),
            ("%7Bsubject%7D", false),
            ("{ payload.id }", true),
            ("{ tokens[1] }", true),
            ("{{ .subject }}", true),
            (r#"{("a" + str(payload.id))}"#, true),
            (r#"{"order- + payload.id}"#, true),
            (r#"?q={"id": payload.id}"#, true),
            (
                r#"?q={"subject":"payload.id","a b":{"c":true}}&subject=1"#,
                false,
            ),
            ("{1 + payload.id}", false),
            ("{}", false),
        ] {
            let mistake = UrlPattern::mistaken_for_text(&format!("https://h/{braces}"));
            assert_eq!(mistake.is_some(), is_mistaken, "{braces}");
        }
    }

    #[test]
    fn a_template_can_have_a_thousand_values() {
        let parse =
            |count| UrlTemplate::parse(&format!("https://h/{}", "{1 + payload.a}".repeat(count)));
        assert!(parse(1000).unwrap().is_per_message());
        assert!(matches!(
            parse(1001),
            Err(UrlError::Template(TemplateError::TooManyValues))
        ));
    }

    #[test]
    fn no_message_chooses_the_server() {
        for template in [
            "https://{payload.id}/a",
            "https://h{payload.id}",
            "https://h:{payload.id}/",
            "https://u:{payload.id}@h/",
        ] {
            assert!(
                matches!(UrlTemplate::parse(template), Err(UrlError::ValueInHost)),
                "{template}"
            );
        }
        assert!(UrlTemplate::parse("{payload.id}").is_err());
    }

    #[test]
    fn braces_that_name_no_value_are_text_and_a_misspelt_name_is_refused() {
        assert!(
            !UrlTemplate::parse("https://h/?filter={\"a\":1}")
                .unwrap()
                .is_per_message()
        );
        assert!(matches!(
            UrlTemplate::parse("https://h/{paylod.id}"),
            Err(UrlError::Template(_))
        ));
    }
}
