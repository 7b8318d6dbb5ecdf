//! `--to -`.

use crate::sinks::{Destination, Shorthand};

pub(super) const SHORTHAND: Shorthand = Shorthand {
    form: "- (standard output)",
    schemes: &["-"],
    read: |_| Ok(Destination::new(String::new())),
};
