//! Signed messages, and secrets that must not appear in any output.

mod canaries;
mod secret_urls;
