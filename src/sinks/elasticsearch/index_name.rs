//! The names of indices, from the template `index`.

use jetsink_base::clock::Timestamp;
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::record::{Record, Template};

const MAX_BYTES: usize = 255;
/// In a URL or a search, most of these would name other indices.
const FORBIDDEN: [char; 12] = ['\\', '/', '*', '?', '"', '<', '>', '|', ' ', ',', '#', ':'];

/// Why a text is not the name of an index. The texts do not quote it.
#[derive(Debug, thiserror::Error)]
pub(super) enum NameError {
    #[error("is longer than {MAX_BYTES} bytes")]
    TooLong,
    #[error("has a space, a control character or one of \\ / * ? \" < > | , # :")]
    Character,
    #[error("begins with one of . _ - +")]
    Beginning,
    #[error("begins with a value from the message, so a publisher could choose any index")]
    NoPrefix,
    #[error("has capital letters")]
    Capitals,
}

fn validate(name: &str) -> Result<(), NameError> {
    if name.len() > MAX_BYTES {
        Err(NameError::TooLong)
    } else if name.contains(|sign: char| sign.is_control() || FORBIDDEN.contains(&sign)) {
        Err(NameError::Character)
    } else {
        Ok(())
    }
}

/// Checks what all names of a template share.
pub(super) fn validate_template(template: &Template) -> Result<(), NameError> {
    let example = template.example();
    if template.prefix().is_empty() {
        return Err(NameError::NoPrefix);
    }
    if example.starts_with(['.', '_', '-', '+']) {
        return Err(NameError::Beginning);
    }
    if example != example.to_lowercase() {
        return Err(NameError::Capitals);
    }
    validate(&template.at(Timestamp(0)).unwrap_or(example))
}

/// Replaces `name` with that of the message's index, in lower case as the cluster requires.
pub(super) fn write(
    template: &Template,
    record: &Record,
    name: &mut String,
) -> Result<(), Refusal> {
    name.clear();
    template.fill(record, name).map_err(|missing| {
        Refusal::by_sink(format!("{missing}, which sink.elasticsearch.index needs"))
    })?;
    if template.is_fixed() {
        return Ok(());
    }
    if name.is_ascii() {
        name.make_ascii_lowercase();
    } else {
        *name = name.to_lowercase();
    }
    validate(name)
        .map_err(|error| Refusal::by_sink(format!("the name of the message's index {error}")))
}

/// The name for a time, if the template needs nothing else.
pub(super) fn at(template: &Template, time: Timestamp) -> Option<String> {
    template.at(time).map(|name| name.to_lowercase())
}

/// Matches every name of the template. For a fixed name it is that name.
pub(super) fn pattern(template: &Template) -> String {
    let wildcard = if template.is_fixed() { "" } else { "*" };
    format!("{}{wildcard}", template.prefix())
}

/// The name for logs and dead letters, which show no value of a body or a header.
pub(super) fn shown(template: &Template, name: &str) -> String {
    let written = template.to_string();
    if template.reads_body() || written.contains("{headers") {
        written
    } else {
        name.to_owned()
    }
}

/// The fault of an index that takes no documents. With a template, other indices may work.
pub(super) fn down(template: &Template, name: &str, cause: &str) -> Fault {
    let place = shown(template, name);
    let detail = format!("index {place} {cause}").into();
    if template.is_fixed() {
        Fault::SinkDown { detail }
    } else {
        Fault::PlaceDown { place, detail }
    }
}
