//! `--to FOLDER`.

use crate::base::value::Wrong;
use crate::sinks::{Address, Destination, Shorthand};

pub(super) const SHORTHAND: Shorthand = Shorthand {
    form: "FOLDER",
    schemes: &["", "file"],
    read,
};

fn read(address: &Address<'_>) -> Result<Destination, Wrong> {
    let path = address.path()?;
    Ok(Destination::new(path.clone()).with("directory", path))
}
