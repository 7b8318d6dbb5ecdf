//! `--to stream:NAME/SUBJECT`: another stream of the same servers.

use crate::base::value::InvalidValue;
use crate::sinks::{Address, Destination, Shorthand};

pub(super) const SHORTHAND: Shorthand = Shorthand {
    form: "stream:NAME/SUBJECT",
    schemes: &["stream"],
    read,
};

fn read(address: &Address<'_>) -> Result<Destination, InvalidValue> {
    let (stream, subject) = address.rest().split_once('/').ok_or_else(|| {
        InvalidValue::new(
            "names no subject for the copies",
            "write it like 'stream:ARCHIVE/archive.{subject}'",
        )
    })?;
    Ok(Destination::new(address.rest().to_owned())
        .with("stream", stream)
        .with("subject", subject))
}
