//! `--to sqlite:FILE`.

use crate::base::value::InvalidValue;
use crate::sinks::{Address, Destination, Shorthand};

pub(super) const SHORTHAND: Shorthand = Shorthand {
    form: "sqlite:FILE",
    schemes: &["sqlite"],
    read,
};

fn read(address: &Address<'_>) -> Result<Destination, InvalidValue> {
    // As an absolute path this would be a file, and the check of the settings would not see it.
    let path = if address.rest() == ":memory:" {
        address.rest().to_owned()
    } else {
        address.path()?
    };
    Ok(Destination::new(format!("{path}\n{}", address.table))
        .with("path", path)
        .with("table", address.table))
}
