//! `--to sqlite:FILE`.

use jetsink_base::value::InvalidValue;
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};

use super::settings::SqliteSettings;

impl Shorthand for SqliteSettings {
    fn forms(&self) -> Forms {
        Forms {
            ..Forms::new("sqlite:FILE", &["sqlite"])
        }
    }

    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue> {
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
}
