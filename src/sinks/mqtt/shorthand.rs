//! `--to mqtt://HOST`.

use super::settings::Broker;
use crate::base::value::InvalidValue;
use crate::sinks::{Address, Destination, Shorthand};

pub(super) const SHORTHAND: Shorthand = Shorthand {
    form: "mqtt://HOST (also mqtts://)",
    schemes: &["mqtt", "mqtts"],
    read,
};

fn read(address: &Address<'_>) -> Result<Destination, InvalidValue> {
    let remedy = "write it like mqtt://host:1883; to authenticate, set JETSINK_SINK__MQTT__USER and \
         JETSINK_SINK__MQTT__PASSWORD_FILE";
    let Broker { host, port, .. } = Broker::parse(&address.text.to_owned().into())
        .map_err(|cause| InvalidValue::new(cause, remedy))?;
    Ok(Destination::new(format!("{}:{port}", host.to_lowercase())).with("url", address.text))
}
