//! `--to -`.

use super::settings::StdoutSettings;
use crate::base::value::InvalidValue;
use crate::sinks::{Address, Destination, Forms, Shorthand};

impl Shorthand for StdoutSettings {
    fn forms(&self) -> Forms {
        Forms {
            formats: &[("ndjson", &[]), ("text", &[])],
            ..Forms::new("- (standard output)", &["-"])
        }
    }

    fn read(&self, _address: &Address<'_>) -> Result<Destination, InvalidValue> {
        Ok(Destination::new(String::new()))
    }
}
