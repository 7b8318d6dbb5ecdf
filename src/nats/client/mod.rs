//! The client of the server: connection and authentication, contexts of the `nats` command,
//! requests.

pub(super) mod alarm;
pub(super) mod api;
mod authentication;
pub(super) mod connect;
mod connect_error;
pub(super) mod context;
pub(super) mod denied;
pub(super) mod link;
mod placeholder;
mod reconnect;
pub(super) mod requests;
mod self_signed;
pub(super) mod shared_polls;
mod tls_files;
