//! The server, the link or the sink fails while the daemon runs. No message may be lost.

mod ack_denied;
mod clean_restarts;
mod deleted_source;
mod gone_backwards;
mod lost_interest;
mod low_max_deliver;
mod removed_in_flight;
mod revoked_permissions;
mod server;
mod sink_down;
mod slow_link;
mod timeouts;
