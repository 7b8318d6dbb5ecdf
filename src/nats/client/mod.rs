//! The way to the server: connection and sign-in, contexts of the `nats` command, requests.

pub(super) mod alarm;
pub(super) mod api;
mod authentication;
pub(super) mod connect;
pub(super) mod context;
pub(super) mod denied;
pub(super) mod link;
mod reconnect;
pub(super) mod requests;
pub(super) mod settings;
mod tls_files;
mod trouble;
