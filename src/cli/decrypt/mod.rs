//! `jetsink decrypt`: a filter that replaces the envelopes in lines of JSON by their bodies.

mod indented;
mod keys;
mod line;

use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use jetsink_base::input::{Input, InputError};
use jetsink_base::text::counted;

use self::indented::{Joiner, Numbered};
pub(super) use self::keys::Keys;
use self::line::{Filter, Found};
use super::{Done, EXIT_DATA, fail, output};

/// A payload of 64 MiB, the most that a server accepts, in base64 twice.
const MAX_LINE_BYTES: u64 = 128 << 20;

#[derive(Debug, Args)]
#[command(mut_arg("keys", |keys| Keys::with_short_name(keys).required(true)))]
pub(super) struct Arguments {
    #[command(flatten)]
    keys: Keys,
    /// Files with a record, a row or an envelope on each line; without any, standard input
    #[arg(value_name = "FILE", default_value = "-", hide_default_value = true)]
    files: Vec<PathBuf>,
    /// Write only the decrypted payloads, byte for byte, with nothing between them
    #[arg(long)]
    raw: bool,
    /// Do not compare the stream, sequence and time of an envelope with those of its record
    #[arg(long)]
    ignore_identity: bool,
}

/// How many lines had each result.
#[derive(Default)]
struct Tally {
    plain: usize,
    failed: usize,
}

/// What ends the command early.
enum Stop {
    Input(InputError),
    Output(io::Error),
}

pub(super) fn run(arguments: &Arguments) -> Done {
    let filter = Filter {
        decryptor: arguments.keys.read().map_err(|why| fail(EXIT_DATA, &why))?,
        is_raw: arguments.raw,
        ignores_identity: arguments.ignore_identity,
    };
    let mut out = BufWriter::new(io::stdout().lock());
    let mut tally = Tally::default();
    for file in &arguments.files {
        let input = Input::argument(file);
        match decrypt(input, &filter, &mut tally, &mut out) {
            Ok(()) => {}
            Err(Stop::Input(error)) => {
                let text = format!(
                    "cannot read {input}: {error}. Compressed files and Parquet must be converted to lines of JSON first"
                );
                return Err(fail(EXIT_DATA, &text));
            }
            // The reader has all that it wants, as `head` has.
            Err(Stop::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => break,
            Err(Stop::Output(error)) => {
                return Err(fail(
                    1,
                    &format!("cannot write to standard output: {error}"),
                ));
            }
        }
    }
    if tally.plain > 0 {
        let lines = counted(tally.plain, "line");
        output::to_stderr(&format!("{lines} had no envelope\n"));
    }
    if tally.failed > 0 {
        let lines = counted(tally.failed, "line");
        return Err(fail(1, &format!("{lines} could not be decrypted")));
    }
    Ok(ExitCode::SUCCESS)
}

/// A line that does not open is reported and left out.
fn decrypt(
    input: Input<'_>,
    filter: &Filter,
    tally: &mut Tally,
    out: &mut impl Write,
) -> Result<(), Stop> {
    let lines = input.lines(MAX_LINE_BYTES).map_err(Stop::Input)?;
    let mut decrypted = Vec::new();
    let mut handle = |(number, text): Numbered| {
        if text.trim().is_empty() {
            return Ok(());
        }
        decrypted.clear();
        match filter.apply(text.trim(), &mut decrypted) {
            Ok(found) => {
                tally.plain += usize::from(found == Found::NoEnvelope);
                out.write_all(&decrypted).map_err(Stop::Output)
            }
            Err(error) => {
                tally.failed += 1;
                output::to_stderr(&format!("{input}, line {number}: {error}\n"));
                Ok(())
            }
        }
    };
    let mut joiner = Joiner::new(MAX_LINE_BYTES);
    for (number, line) in (1_u64..).zip(lines) {
        let texts = joiner.push(number, line.map_err(Stop::Input)?);
        texts.into_iter().flatten().try_for_each(&mut handle)?;
    }
    joiner.finish().map(handle).transpose()?;
    out.flush().map_err(Stop::Output)
}
