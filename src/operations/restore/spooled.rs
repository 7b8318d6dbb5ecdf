//! Encodes messages for the temporary file in which a restore sorts them, and decodes them again.
//!
//! An entry has the subject, the number of headers, each header's name and value, and the body.
//! Every string is preceded by its length, and the body takes the rest. An encrypted body stays
//! encrypted in the file.

use std::io;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use jetsink_base::json;
use jetsink_message::envelope::{
    Body, Envelope, Headers, Identity, Origin, SharedMetadata, SourceNames,
};
use jetsink_stages::encryption::{DecryptError, Decryptor, MessageName, is_envelope};

// The flags of an entry. If an archive has a message in several forms, the form with the lowest
// flags is restored, since it is closest to the published message.

/// The body is to be decrypted.
pub(super) const IS_ENCRYPTED: u8 = 1;
/// The archive does not say whether a transform has changed the message.
pub(super) const MAY_BE_TRANSFORMED: u8 = 2;
/// The archive has the body as a JSON value, whose white space may have changed.
pub(super) const IS_JSON_VALUE: u8 = 4;
/// That JSON value looks as if its line breaks have become spaces.
pub(super) const LOOKS_FLATTENED: u8 = 8;
/// A transform has changed the message.
pub(super) const IS_TRANSFORMED: u8 = 16;

/// Restored messages count as redeliveries, because a restore may be repeated and some sinks look
/// for duplicates only on a redelivery.
const DELIVERY_COUNT: u64 = 2;

/// Clears `out` and encodes the subject and headers into it. `headers` is the JSON object from the
/// archive. Returns `None` if that is malformed, or has a header that no client can send.
pub(super) fn write_prefix(subject: &str, headers: &str, out: &mut Vec<u8>) -> Option<()> {
    out.clear();
    write_part(subject, out)?;
    let mut lines = Vec::new();
    if headers != "{}" {
        for (name, values) in json::fields(headers)? {
            match json::items(values) {
                Some(values) => lines.extend(values.into_iter().map(|value| (name.clone(), value))),
                None => lines.push((name, values)),
            }
        }
    }
    write_length(lines.len(), out)?;
    for (name, value) in lines {
        let value = json::string(value)?;
        let is_name = |byte: u8| byte.is_ascii_graphic() && byte != b':';
        if !name.bytes().all(is_name) || value.contains(['\r', '\n']) {
            return None;
        }
        write_part(&name, out)?;
        write_part(&value, out)?;
    }
    Some(())
}

fn write_length(length: usize, out: &mut Vec<u8>) -> Option<()> {
    out.extend_from_slice(&u32::try_from(length).ok()?.to_le_bytes());
    Some(())
}

fn write_part(text: &str, out: &mut Vec<u8>) -> Option<()> {
    write_length(text.len(), out)?;
    out.extend_from_slice(text.as_bytes());
    Some(())
}

/// Decodes an entry into a message.
pub(super) fn read(
    content: Vec<u8>,
    identity: Identity,
    source: &Arc<SourceNames>,
) -> io::Result<Envelope> {
    let mut rest = Bytes::from(content);
    let malformed = || io::Error::other("its content has changed");
    let subject = read_text(&mut rest).ok_or_else(malformed)?;
    let headers = read_headers(&mut rest).ok_or_else(malformed)?;
    Ok(Envelope {
        subject,
        headers,
        payload: rest,
        body: Body::Present,
        source: Arc::clone(source),
        stream_sequence: identity.sequence,
        consumer_sequence: 0,
        delivery_count: DELIVERY_COUNT,
        stored_at: identity.stored_at,
        pending: 0,
        metadata: SharedMetadata::NONE,
    })
}

fn read_headers(rest: &mut Bytes) -> Option<Headers> {
    let mut headers = Headers::new();
    for _ in 0..rest.try_get_u32_le().ok()? {
        let name = read_text(rest)?;
        headers.append(name, read_part(rest)?);
    }
    Some(headers)
}

fn read_part(rest: &mut Bytes) -> Option<Bytes> {
    let length = usize::try_from(rest.try_get_u32_le().ok()?).ok()?;
    (length <= rest.len()).then(|| rest.split_to(length))
}

fn read_text(rest: &mut Bytes) -> Option<String> {
    String::from_utf8(read_part(rest)?.to_vec()).ok()
}

/// Whether a body is the JSON object that wraps an encrypted payload. Its first key begins with
/// `_`, which rules out nearly all other bodies without parsing them.
pub(super) fn is_encrypted(body: &[u8]) -> bool {
    let fields = body.trim_ascii_start().strip_prefix(b"{");
    fields.is_some_and(|fields| fields.trim_ascii_start().starts_with(b"\"_"))
        && json::strict(body).is_some_and(is_envelope)
}

/// Decrypts the body in place. A ciphertext is bound to the message that it was made for. That is
/// either this message or, for a republished copy, the original that its headers name.
pub(super) fn decrypt(message: &mut Envelope, decryptor: &Decryptor) -> Result<(), DecryptError> {
    let own = Origin {
        stream: &message.source.stream,
        sequence: message.stream_sequence,
        stored_at: message.stored_at,
    };
    let names: Vec<_> = std::iter::once(own)
        .chain(Origin::of(&message.headers))
        .map(|origin| MessageName {
            stream: Some(origin.stream.to_owned()),
            sequence: Some(origin.sequence),
            stored_at: Some(origin.stored_at..=origin.stored_at),
        })
        .collect();
    message.payload = decryptor.open(&message.payload, &names)?.into();
    Ok(())
}

#[cfg(test)]
mod tests {
    use jetsink_sinks_kit::conformance::message;

    use super::*;

    #[test]
    fn repeated_headers_keep_their_order() {
        let mut content = Vec::new();
        write_prefix("a.b", r#"{"B":["2","1"],"A":"\"é\"","C":""}"#, &mut content).unwrap();
        content.extend_from_slice(b"\xff");
        let original = message(7);
        let read = read(content, original.identity(), &original.source).unwrap();
        assert_eq!(read.subject, "a.b");
        let block = "NATS/1.0\r\nB: 2\r\nB: 1\r\nA: \"é\"\r\nC: \r\n\r\n";
        assert_eq!(read.headers.block(), block.as_bytes());
        assert_eq!(read.payload, &b"\xff"[..]);
    }

    #[test]
    fn no_header_can_forge_a_line() {
        for headers in [
            r#"{"A":"1\r\nNats-Rollup: all"}"#,
            r#"{"A B":"1"}"#,
            r#"{"A":{"base64":"//4="}}"#,
            "[]",
        ] {
            assert_eq!(
                write_prefix("a", headers, &mut Vec::new()),
                None,
                "{headers}"
            );
        }
    }
}
