use std::path::PathBuf;

use super::*;

/// A text in each encoding, with each line break.
fn forms(text: &str) -> Vec<Vec<u8>> {
    let mut forms = Vec::new();
    for text in [text.to_owned(), text.replace('\n', "\r\n")] {
        let marked = format!("\u{feff}{text}");
        forms.push(utf16(&marked));
        forms.push(marked.encode_utf16().flat_map(u16::to_be_bytes).collect());
        forms.push(marked.into_bytes());
        forms.push(text.into_bytes());
    }
    forms
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn file(bytes: &[u8]) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, bytes).unwrap();
    file
}

#[test]
fn every_form_gives_the_same_text_and_lines() {
    // In UTF-16, U+010A and U+0A00 contain the byte of a line feed.
    // The repetitions put characters across the ends of the reader's buffer.
    let text = "a\u{10a}\u{a00}\u{100}\u{a00}é😀\u{fffd}\n\nlast".repeat(9000);
    for form in forms(&text) {
        let file = file(&form);
        let input = Input::File(file.path());
        assert_eq!(input.text(SMALL_FILE).unwrap(), text);
        assert_eq!(input.bytes(SMALL_FILE).unwrap(), form);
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
    let long = file(&[b'a'; 20_000]);
    let errors: Vec<_> = Input::File(long.path())
        .lines(10)
        .unwrap()
        .map(|line| line.unwrap_err().to_string())
        .collect();
    assert_eq!(errors, ["line 1 is longer than the limit of 10 B"]);
}

#[test]
fn other_encodings_are_refused_with_their_cause_and_line() {
    use TextFault::{Malformed, Nul};

    let cases: [(&[u8], u64, TextFault); 9] = [
        (b"a\nlatin-1 \xe9\n", 2, Malformed),
        (b"a\ncut \xc3", 2, Malformed),
        (b"\xef\xbb\xbfa\n\xe9", 2, Malformed),
        // UTF-16 with half a unit, and with half a pair.
        (b"\xff\xfea\0\n\0b", 2, Malformed),
        (b"\xff\xfea\0\n\0\x3d\xd8b\0", 2, Malformed),
        // UTF-32, and UTF-16 without a mark.
        (b"\xff\xfe\0\0a\0\0\0", 1, Nul),
        (b"\0\0\xfe\xff\0\0\0a", 1, Nul),
        (&utf16("a\né"), 1, Nul),
        (b"a\n\nb\0\nc", 3, Nul),
    ];
    for (bytes, line, fault) in cases {
        let expected = InputError::NotText { line, fault }.to_string();
        let file = file(bytes);
        let input = Input::File(file.path());
        assert_eq!(input.text(100).unwrap_err().to_string(), expected);
        assert_eq!(input.secret().unwrap_err().to_string(), expected);
        let mut lines: Vec<_> = input.lines(100).unwrap().collect();
        assert_eq!(lines.len() as u64, line, "{bytes:?}");
        assert_eq!(lines.pop().unwrap().unwrap_err().to_string(), expected);
    }
}

#[test]
fn a_secret_with_a_replacement_character_is_refused() {
    for form in forms("gr\u{fffd}n") {
        let secret = Input::File(file(&form).path()).secret();
        assert!(matches!(secret, Err(InputError::DamagedSecret)));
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
