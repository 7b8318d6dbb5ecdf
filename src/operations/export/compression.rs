//! Writes text to a file, compressed or as it is.

use std::fs::File;
use std::io::{self, Write as _};

use flate2::write::GzEncoder;

use super::layout::ExportCompression;

/// A file with its compressor. Only [`finish`](Self::finish) writes the trailer.
pub(super) enum TextFile {
    Plain(File),
    /// The encoder writes its trailer when it is dropped, so it must not own the file.
    Gzip(Box<GzEncoder<Vec<u8>>>, File),
    Zstd(Box<zstd::Encoder<'static, File>>),
}

impl TextFile {
    pub(super) fn new(file: File, compression: ExportCompression) -> io::Result<Self> {
        Ok(match compression {
            ExportCompression::None => Self::Plain(file),
            ExportCompression::Gzip => {
                let encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
                Self::Gzip(Box::new(encoder), file)
            }
            ExportCompression::Zstd => {
                let mut encoder = zstd::Encoder::new(file, zstd::DEFAULT_COMPRESSION_LEVEL)?;
                encoder.include_checksum(true)?;
                Self::Zstd(Box::new(encoder))
            }
        })
    }

    pub(super) fn write(&mut self, text: &[u8]) -> io::Result<()> {
        match self {
            Self::Plain(file) => file.write_all(text),
            Self::Gzip(encoder, file) => {
                encoder.write_all(text)?;
                file.write_all(encoder.get_ref())?;
                encoder.get_mut().clear();
                Ok(())
            }
            Self::Zstd(encoder) => encoder.write_all(text),
        }
    }

    pub(super) fn finish(self) -> io::Result<File> {
        match self {
            Self::Plain(file) => Ok(file),
            Self::Gzip(encoder, mut file) => {
                file.write_all(&encoder.finish()?)?;
                Ok(file)
            }
            Self::Zstd(encoder) => encoder.finish(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    fn decompress(bytes: &[u8], compression: ExportCompression) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        match compression {
            ExportCompression::None => text.extend(bytes),
            ExportCompression::Gzip => {
                flate2::read::GzDecoder::new(bytes).read_to_end(&mut text)?;
            }
            ExportCompression::Zstd => text = zstd::decode_all(bytes)?,
        }
        Ok(text)
    }

    #[test]
    fn only_a_finished_file_can_be_decompressed() {
        let text = "a line\n".repeat(50_000);
        for compression in [ExportCompression::Gzip, ExportCompression::Zstd] {
            for is_finished in [true, false] {
                let path = tempfile::NamedTempFile::new().unwrap();
                let mut file = TextFile::new(path.reopen().unwrap(), compression).unwrap();
                file.write(text.as_bytes()).unwrap();
                file.write(text.as_bytes()).unwrap();
                if is_finished {
                    file.finish().unwrap();
                } else {
                    drop(file);
                }
                let read = decompress(&std::fs::read(&path).unwrap(), compression).ok();
                let expected = is_finished.then(|| text.repeat(2).into_bytes());
                assert!(read == expected, "{compression:?}, {is_finished}");
            }
        }
    }
}
