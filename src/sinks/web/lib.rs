//! What the sinks that speak HTTP share. Start at [`client`].
//!
//! | module | what it provides |
//! |---|---|
//! | [`transport`] | connections, and reading responses |
//! | [`client`] | requests with credentials, timeouts and current certificates |
//! | [`oauth`] | access tokens by OAuth 2.0 client credentials |
//! | `aws_signature` | signatures of requests to AWS |
//! | `bucket`, `cloud_variables` | the clients of S3, Google Cloud Storage and Azure, and their environment variables |
//!
//! The last three need the feature `cloud`.

#[cfg(feature = "cloud")]
pub mod aws_signature;
#[cfg(feature = "cloud")]
pub mod bucket;
pub mod client;
#[cfg(feature = "cloud")]
pub mod cloud_variables;
pub mod oauth;
pub mod transport;
