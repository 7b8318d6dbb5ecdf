//! Building blocks that several sinks share. Nothing here depends on a particular sink.
//!
//! | module | for | what it provides |
//! |---|---|---|
//! | `driver` | every sink | the write loop: requests, order, pacing, timeouts |
//! | `aws_signature` | sinks that call AWS | signatures of HTTP requests |
//! | `conformance` | every sink | the test messages of the conformance suite and of `jetsink plugin test` |
//! | `disk` | sinks that write files | the locked directory, file names, syncs |
//! | `bucket` | sinks that write objects | the clients of S3, Google Cloud Storage and Azure |
//! | `forwarding` | brokers | which headers are passed on |
//! | `format` | sinks that write files or objects | reading records back |
//! | `masking` | previews | which configured texts may be shown |
//! | `oauth` | network sinks | access tokens by OAuth 2.0 client credentials |
//! | `parquet` | sinks that write Parquet | typed columns, row groups, files |
//! | `url` | network sinks | the `url` setting and its secret forms |
//! | `tls` | network sinks | certificates and the TLS client |
//! | `web` | sinks that speak HTTP | connections, and reading responses |
//! | `web_client` | sinks that speak HTTP | requests with credentials, timeouts and current certificates |

#[cfg(feature = "testing")]
pub use driver::simulated::{Endpoint, Gateway, SimulatedHttp};

#[cfg(any(feature = "elasticsearch", feature = "iceberg"))]
pub(super) mod aws_signature;
#[cfg(feature = "object_store")]
pub(super) mod bucket;
#[cfg(any(feature = "elasticsearch", feature = "object_store"))]
pub(super) mod cloud_variables;
pub(crate) mod conformance;
#[cfg(any(feature = "elasticsearch", feature = "mqtt"))]
pub(super) mod discarded;
pub(super) mod disk;
pub(super) mod driver;
pub(super) mod format;
#[cfg(any(feature = "kafka", feature = "mqtt"))]
pub(super) mod forwarding;
pub(super) mod masking;
#[cfg(feature = "_web")]
pub(super) mod oauth;
#[cfg(feature = "object_store")]
pub(super) mod parquet;
#[cfg(feature = "_tls")]
pub mod tls;
#[cfg(feature = "_url")]
pub(super) mod url;
#[cfg(feature = "_web")]
pub(super) mod web;
#[cfg(feature = "_web")]
pub(super) mod web_client;
