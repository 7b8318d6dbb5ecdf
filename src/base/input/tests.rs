use std::path::PathBuf;

use super::*;

/// A text in each encoding, with each line break.
fn forms(text: &str) -> Vec<Vec<u8>> {
    let mut forms = Vec::new();
    for text in [text.to_owned(), text.replace('\n', "\r\n")] {
        for text in [format!("\u{feff}{text}"), text] {
            forms.push(text.encode_utf16().flat_map(u16::to_le_bytes).collect());
            forms.push(text.encode_utf16().flat_map(u16::to_be_bytes).collect());
            forms.push(text.into_bytes());
        }
    }
    forms
}

fn file(bytes: &[u8]) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    file
}

#[test]
fn every_form_gives_the_same_text_and_lines() {
    // In UTF-16, U+010A and U+0A00 contain the byte of a line feed.
    let text = "a\u{10a}\u{a00}\u{100}\u{a00}é😀\n\nlast";
    for form in forms(text) {
        let file = file(&form);
        let input = Input::File(file.path());
        assert_eq!(input.text(100).unwrap(), text);
        assert_eq!(input.bytes(100).unwrap(), form);
        let mut lines = input.lines(100).unwrap();
        let read: Vec<_> = lines.by_ref().map(Result::unwrap).collect();
        assert_eq!(read, text.lines().collect::<Vec<_>>());
        assert_eq!(Some(lines.bytes_read()), lines.size());
    }
}

#[test]
fn blank_lines_after_a_secret_of_one_line_are_dropped() {
    for text in ["p w ", "p w \n", "p w \n\n \t\n"] {
        for form in forms(text) {
            assert_eq!(*Input::File(file(&form).path()).secret().unwrap(), "p w ");
        }
    }
    assert_eq!(
        *Input::File(file(b"a\r\nb\n\n").path()).secret().unwrap(),
        "a\r\nb\n"
    );
}

#[test]
fn the_limit_holds_for_files_and_for_endless_devices() {
    assert_eq!(Input::File(file(b"1234").path()).text(4).unwrap(), "1234");
    assert!(matches!(
        Input::File(file(b"12345").path()).text(4),
        Err(InputError::TooLarge { limit: 4 })
    ));
    let endless = Input::File(Path::new("/dev/zero"));
    assert_eq!(
        endless.secret().unwrap_err().to_string(),
        "it is larger than the limit of 1 MiB"
    );
    let errors: Vec<_> = endless
        .lines(10)
        .unwrap()
        .map(|line| line.unwrap_err().to_string())
        .collect();
    assert_eq!(errors, ["line 1 is longer than the limit of 10 bytes"]);
}

#[test]
fn other_encodings_are_refused_with_their_line() {
    let (latin1, cut_utf16, utf32) = (b"a\nb\xe9\n", b"\xff\xfea\0\n\0b", b"\xff\xfe\0\0a\0\0\0");
    for (bytes, expected) in [(&latin1[..], 2), (&cut_utf16[..], 2), (&utf32[..], 1)] {
        let file = file(bytes);
        let input = Input::File(file.path());
        let of_lines = input.lines(100).unwrap().find_map(Result::err).unwrap();
        for error in [input.text(100).unwrap_err(), of_lines] {
            assert!(
                matches!(error, InputError::NotText { line } if line == expected),
                "{error}"
            );
        }
    }
}

#[test]
fn only_a_leading_tilde_is_the_home_directory() {
    let home = std::env::home_dir().unwrap();
    assert_eq!(expand_home(Path::new("~/a")), home.join("a"));
    assert_eq!(expand_home(Path::new("~")), home);
    for path in ["~a/b", "a/~/b", "./~"] {
        assert_eq!(expand_home(Path::new(path)), PathBuf::from(path));
    }
}
