//! `--to -`.

use jetsink_base::value::InvalidValue;
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};

use super::settings::StdoutSettings;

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
