//! Rows in the text format of `COPY`: columns between tabs, a line for each row, `\N` for NULL.

use std::ops::Range;

use bytes::Bytes;

use crate::sinks::table::Rows;

pub(super) fn copy_text(rows: &Rows, numbers: Range<usize>) -> Bytes {
    let mut text = Vec::new();
    for row in numbers {
        for (column, value) in rows.row(row).enumerate() {
            if column > 0 {
                text.push(b'\t');
            }
            match value {
                Some(value) => write_escaped(value, &mut text),
                None => text.extend_from_slice(b"\\N"),
            }
        }
        text.push(b'\n');
    }
    text.into()
}

fn write_escaped(mut value: &[u8], out: &mut Vec<u8>) {
    while let Some(at) = value
        .iter()
        .position(|byte| matches!(byte, b'\\' | b'\t' | b'\n' | b'\r'))
    {
        let (plain, rest) = value.split_at(at);
        out.extend_from_slice(plain);
        let Some((special, rest)) = rest.split_first() else {
            return;
        };
        out.extend_from_slice(match special {
            b'\t' => b"\\t",
            b'\n' => b"\\n",
            b'\r' => b"\\r",
            _ => b"\\\\",
        });
        value = rest;
    }
    out.extend_from_slice(value);
}
