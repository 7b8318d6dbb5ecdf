//! Pulls messages: one inbox, at most two open pulls, and a reaction to every status of the server.
//!
//! [`pull`] has the loop. `inbox` keeps what has arrived, `open_pulls` counts what may still
//! arrive, `pace` delays pulls after a refusal, and `pin` knows whether another daemon has its
//! turn. `arrivals` reads deliveries, and `status_handler` reacts to statuses. `throughput` sizes
//! the pulls for the link, and `congestion` notices when the link does not carry them. `closing`
//! ends the pulls early at a stop, and `unpin` gives up the pin after it.

mod arrivals;
mod closing;
mod congestion;
mod inbox;
mod large;
pub(super) mod open_pulls;
mod pace;
mod pin;
pub(super) mod pull;
mod responses;
pub(crate) mod status;
mod status_handler;
mod throughput;
mod unpin;

pub(super) use arrivals::read_headers;
