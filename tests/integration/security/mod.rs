//! Signed messages, and secrets that must not appear in any output.

mod canaries;
mod credentials;
mod hidden_values;
mod secret_urls;
