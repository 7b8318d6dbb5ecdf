//! Finds a durable with the same names in another domain of the account.
//!
//! The usual reply subject (`$JS.ACK.<stream>.<durable>.…`) does not name the domain. Where leaf
//! node connections join the domains of one account, every server with such a durable receives the
//! acknowledgement, and settles its own message with it (measured with 2.15.1). That message would
//! be lost.

use jetsink_jetstream::preflight::namesake;

use crate::client::connect::Connection;
use crate::error::NatsError;
use crate::settings::ConsumerSettings;

/// Refuses to bind where the domain of the connected server has such a durable.
pub(super) async fn refuse_name_collision(
    connection: &Connection,
    settings: &ConsumerSettings,
    created: &str,
) -> Result<(), NatsError> {
    if !exists_in_local_domain(connection, settings, Some(created)).await {
        return Ok(());
    }
    Err(NatsError::Settings(
        namesake(&settings.stream, &settings.durable).text(),
    ))
}

/// Whether the domain of the connected server has another durable with these names. `created` is
/// the time at which our durable was created; `None` where it does not exist yet. Further domains
/// cannot be asked, since their names are not known.
pub(crate) async fn exists_in_local_domain(
    connection: &Connection,
    settings: &ConsumerSettings,
    created: Option<&str>,
) -> bool {
    let Some(local_api) = connection.api.of_this_server() else {
        return false;
    };
    let response = local_api
        .consumer(&settings.stream, &settings.durable)
        .await;
    // An equal creation time means the same durable: `nats.domain` is this server's domain. An
    // error means that there is no such durable, or that reading it is denied.
    response.is_ok_and(|other| Some(other.created.as_str()) != created)
}
