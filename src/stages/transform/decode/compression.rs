//! Decompresses gzip and zstd payloads to at most `limit` bytes. Concatenated members or frames
//! give one body, as with the command-line tools.

use std::io::{self, Read};

use flate2::bufread::GzDecoder;

use super::error::{DecodeCause, DecodeFailure};

/// A zstd frame states how much memory its decoder must allocate. Up to 8 MiB is accepted whatever
/// the limit is: streaming encoders ask for that much even for a small body, up to level 19.
const USUAL_WINDOW_LOG: u32 = 23;

pub(super) fn gzip(input: &[u8], limit: usize) -> Result<Vec<u8>, DecodeFailure> {
    let mut rest = input;
    let mut body = Vec::new();
    loop {
        let member = append_up_to(GzDecoder::new(&mut rest), limit, &mut body);
        member.map_err(|cause| cause.at(input.len() - rest.len()))?;
        // Writers of fixed blocks pad with zeros, which the tool gzip ignores too.
        if rest.iter().all(|byte| *byte == 0) {
            return Ok(body);
        }
    }
}

pub(super) fn zstd(input: &[u8], limit: usize) -> Result<Vec<u8>, DecodeFailure> {
    let mut rest = input;
    let mut body = Vec::new();
    let frames = zstd_decoder(&mut rest, limit)
        .map_err(|error| cause_of(&error))
        .and_then(|decoder| append_up_to(decoder, limit, &mut body));
    frames.map_err(|cause| cause.at(input.len() - rest.len()))?;
    Ok(body)
}

fn zstd_decoder(input: impl io::BufRead, limit: usize) -> io::Result<impl Read> {
    let window_log = limit.next_power_of_two().ilog2();
    let mut decoder = zstd::stream::read::Decoder::with_buffer(input)?;
    decoder.window_log_max(window_log.max(USUAL_WINDOW_LOG))?;
    Ok(decoder)
}

/// Appends the decoder's whole output. Fails if `body` would exceed `limit` bytes.
fn append_up_to(decoder: impl Read, limit: usize, body: &mut Vec<u8>) -> Result<(), DecodeCause> {
    let mut bounded = decoder.take(limit.saturating_sub(body.len()) as u64);
    bounded
        .read_to_end(body)
        .map_err(|error| cause_of(&error))?;
    // If the body has exactly the size of the limit, this read also verifies the checksum.
    match bounded.into_inner().read(&mut [0]) {
        Ok(0) => Ok(()),
        Ok(_) => Err(DecodeCause::TooLarge),
        Err(error) => Err(cause_of(&error)),
    }
}

fn cause_of(error: &io::Error) -> DecodeCause {
    DecodeCause::Decompression(error.to_string().to_lowercase())
}
