use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;

use super::{LIMIT, decoder, outcome};
use crate::transform::decode::Encoding;

fn gzip(body: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(body).unwrap();
    encoder.finish().unwrap()
}

/// A frame with the body `{}` that asks for a window of 2 to this power.
fn zstd_with_window(window_log: u8) -> Vec<u8> {
    let descriptor = (window_log - 10) << 3;
    vec![
        0x28, 0xb5, 0x2f, 0xfd, 0, descriptor, 0x11, 0, 0, b'{', b'}',
    ]
}

#[test]
fn damaged_gzip_is_refused() {
    let whole = gzip(b"{}");
    let mut wrong_checksum = whole.clone();
    wrong_checksum[whole.len() - 5] ^= 1;
    for (body, expected) in [
        (&b""[..], "the payload is empty"),
        (
            &whole[..whole.len() - 1],
            "unexpected end of file at offset",
        ),
        (&wrong_checksum, "matching checksum at offset"),
        (
            &[&whole[..], b"trailing text"].concat(),
            "invalid gzip header at offset",
        ),
        (br#"{"order":17}"#, "; the payload looks like JSON"),
        (&zstd_with_window(10), "; the payload looks like zstd"),
    ] {
        // The checksum counts also for a body of exactly the limit.
        let error = outcome(&decoder(Encoding::Gzip, 2), body);
        assert!(
            error.starts_with("gzip: ") && error.contains(expected),
            "{error}"
        );
    }
}

#[test]
fn zeros_after_the_last_gzip_member_are_ignored() {
    let members = [gzip(b"[1,"), gzip(b"2]")].concat();
    let padded = [&members[..], &[0; 512]].concat();
    assert_eq!(outcome(&decoder(Encoding::Gzip, 5), &padded), "[1,2]");
    let too_large = outcome(&decoder(Encoding::Gzip, 4), &padded);
    assert!(too_large.starts_with("gzip: "), "{too_large}");
    for damaged in [[&padded[..], &members].concat(), vec![0; 512]] {
        let error = outcome(&decoder(Encoding::Gzip, LIMIT), &damaged);
        assert!(error.contains("invalid gzip header"), "{error}");
    }
}

#[test]
fn damaged_zstd_is_refused() {
    let whole = zstd_with_window(10);
    for (body, expected) in [
        (&b""[..], "the payload is empty"),
        (&whole[..whole.len() - 1], "incomplete frame at offset 10"),
        (
            &[&whole[..], b"trailing text"].concat(),
            "unknown frame descriptor at offset 11",
        ),
        (&gzip(b"{}"), "; the payload looks like gzip"),
    ] {
        let error = outcome(&decoder(Encoding::Zstd, LIMIT), body);
        assert!(
            error.starts_with("zstd: ") && error.contains(expected),
            "{error}"
        );
    }
}

#[test]
fn a_zstd_window_may_have_8_mib_or_the_size_of_the_limit() {
    let refused = "zstd: frame requires too much memory for decoding at offset 0";
    for (window_log, limit, expected) in [
        (23, 2, "{}"),
        (24, LIMIT, refused),
        (24, 16 << 20, "{}"),
        (31, LIMIT, refused),
    ] {
        let decoder = decoder(Encoding::Zstd, limit);
        assert_eq!(outcome(&decoder, &zstd_with_window(window_log)), expected);
    }
}
