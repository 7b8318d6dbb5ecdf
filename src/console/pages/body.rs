//! The part of a body that a page shows.

use std::ops::Range;

use indicatif::HumanCount;
use jetsink_admin::human;
use jetsink_base::text::on_one_line;

use super::indent::indent;
use crate::mark::Mark;

/// Bytes that a page shows.
const SHOWN_BYTES: usize = 16 << 10;
/// Bytes that a list shows.
const LISTED_BYTES: usize = 160;
/// Bytes shown before a mark that is far into the body.
const CONTEXT_BYTES: usize = 512;

/// Text of the body, or escapes such as `\xff` for bytes that a browser would hide or replace.
pub(super) struct Piece {
    pub(super) text: String,
    pub(super) is_escape: bool,
}

/// Consecutive pieces that are all inside the mark, or all outside.
pub(super) struct Run {
    pub(super) pieces: Vec<Piece>,
    pub(super) is_marked: bool,
}

pub(super) struct Body {
    pub(super) runs: Vec<Run>,
    /// The size, and which part is shown.
    pub(super) extent: String,
    pub(super) mark_meaning: Option<&'static str>,
}

impl Body {
    /// The first bytes on one line, for a list.
    pub(super) fn start_of(body: &[u8]) -> String {
        let shown = whole_characters(body, 0..body.len().min(LISTED_BYTES));
        let ellipsis = if shown.len() < body.len() { "…" } else { "" };
        let pieces = pieces(body.get(shown).unwrap_or_default());
        pieces
            .iter()
            .map(|piece| piece.text.as_str())
            .chain([ellipsis])
            .collect()
    }

    pub(super) fn of(body: &[u8], mark: Option<&Mark>) -> Self {
        let mut extent = human::bytes(body.len() as u64);
        let marked = mark.map_or(0..0, |mark| whole_characters(body, mark.bytes.clone()));
        let indented = indent(body, &marked).filter(|indented| indented.text != body);
        let (body, marked) = match &indented {
            Some(indented) => (indented.text.as_slice(), indented.marked.clone()),
            None => (body, marked),
        };
        let start = if marked.start + CONTEXT_BYTES < SHOWN_BYTES {
            0
        } else {
            marked.start - CONTEXT_BYTES
        };
        let shown = whole_characters(body, start..body.len().min(start + SHOWN_BYTES));
        let marked = marked.start..marked.end.min(shown.end);
        let runs = [
            (shown.start..marked.start, false),
            (marked.clone(), true),
            (marked.end..shown.end, false),
        ];
        let runs = runs.into_iter().filter_map(|(bytes, is_marked)| {
            let bytes = body.get(bytes).filter(|bytes| !bytes.is_empty())?;
            let pieces = pieces(bytes);
            Some(Run { pieces, is_marked })
        });
        let is_partial = shown.len() < body.len();
        if indented.is_some() {
            extent.push_str(if is_partial {
                ", indented, showing a part"
            } else {
                ", indented"
            });
        } else if is_partial {
            let first = HumanCount(shown.start as u64 + 1);
            let last = HumanCount(shown.end as u64);
            extent.push_str(&format!(", showing bytes {first} to {last}"));
        }
        Self {
            runs: runs.collect(),
            extent,
            mark_meaning: mark.map(|mark| mark.meaning),
        }
    }
}

/// Widens a range so that it splits no character of UTF-8.
fn whole_characters(body: &[u8], bytes: Range<usize>) -> Range<usize> {
    // A character has up to three continuation bytes, which have the form `10xxxxxx`.
    let is_boundary = |at: &usize| body.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
    let start = (bytes.start.saturating_sub(3)..=bytes.start).rfind(is_boundary);
    let end = (bytes.end..=bytes.end + 3).find(is_boundary);
    start.unwrap_or(bytes.start)..end.unwrap_or(bytes.end)
}

fn pieces(bytes: &[u8]) -> Vec<Piece> {
    let mut pieces: Vec<Piece> = Vec::new();
    let mut push = |text: &str, is_escape| match pieces.last_mut() {
        Some(last) if last.is_escape == is_escape => last.text.push_str(text),
        Some(_) | None => pieces.push(Piece {
            text: text.to_owned(),
            is_escape,
        }),
    };
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().split_inclusive(|_: char| true) {
            let visible = on_one_line(character);
            if visible == character || matches!(character, "\n" | "\t") {
                push(character, false);
            } else {
                push(&visible, true);
            }
        }
        for byte in chunk.invalid() {
            push(&format!("\\x{byte:02x}"), true);
        }
    }
    pieces
}
