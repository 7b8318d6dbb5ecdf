//! Finds why an executable script cannot start. The system's errors for these flaws point elsewhere,
//! and an editor shows none of them.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

/// Linux reads no more of the first line.
const START_BYTES: u64 = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ScriptFlaw {
    #[error(
        "the script has CRLF line ends, so the interpreter's name ends with a carriage return; save it with LF"
    )]
    CarriageReturn,
    #[error("the script has a byte order mark before its #! line; save it without that mark")]
    ByteOrderMark,
    #[error("the script has no #! line; add that line, or name the interpreter before the script")]
    NoInterpreter,
}

impl ScriptFlaw {
    pub(super) fn of_file(path: &Path) -> Option<Self> {
        let file = path.is_file().then(|| File::open(path))?.ok()?;
        let mut start = Vec::new();
        file.take(START_BYTES).read_to_end(&mut start).ok()?;
        Self::of_start(&String::from_utf8_lossy(&start))
    }

    fn of_start(start: &str) -> Option<Self> {
        if start.starts_with("\u{feff}#!") {
            return Some(Self::ByteOrderMark);
        }
        let Some(script) = start.strip_prefix("#!") else {
            // Compiled programs have zeros in their headers.
            return (!start.contains('\0')).then_some(Self::NoInterpreter);
        };
        let line = script.split('\n').next()?.strip_suffix('\r')?;
        // After an option, the interpreter gets the carriage return, and some ignore it.
        let ends_name = match line.trim_start().split_once([' ', '\t']) {
            None => true,
            Some((program, argument)) => {
                program.ends_with("/env") && !argument.trim_start().starts_with('-')
            }
        };
        ends_name.then_some(Self::CarriageReturn)
    }
}

#[cfg(test)]
mod tests {
    use super::ScriptFlaw::{ByteOrderMark, CarriageReturn, NoInterpreter};
    use super::*;

    #[test]
    fn only_a_start_that_no_interpreter_gets_past_is_a_flaw() {
        for (start, expected) in [
            ("#!/bin/sh\r\ncat\r\n", Some(CarriageReturn)),
            ("#! /usr/bin/env python3\r\n", Some(CarriageReturn)),
            ("\u{feff}#!/bin/sh\n", Some(ByteOrderMark)),
            ("cat >>stored\n", Some(NoInterpreter)),
            ("#!/usr/bin/perl -w\r\n", None),
            ("#!/usr/bin/env -S python3 -u\r\n", None),
            ("#!/usr/bin/env python3\nprint()\r\n", None),
            ("\x7fELF\x02\x01\x01\0", None),
        ] {
            assert_eq!(ScriptFlaw::of_start(start), expected, "{start:?}");
        }
    }
}
