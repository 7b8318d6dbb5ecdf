//! Building blocks that several sinks share. Nothing here depends on a particular sink.
//!
//! | module | for | what it provides |
//! |---|---|---|
//! | `driver` | every sink | the write loop: requests, order, pacing, timeouts |
//! | `conformance` | every sink | the test messages of the conformance suite and of `jetsink plugin test` |
//! | `disk` | sinks that write files | the locked directory, file names, syncs |
//! | `forwarding` | brokers | which headers are passed on |
//! | `format` | sinks that write files or objects | reading records back |
//! | `masking` | previews | which configured texts may be shown |
//! | `tls` | network sinks | certificates and the TLS client |

pub mod conformance;
pub mod discarded;
pub mod disk;
pub mod driver;
pub mod format;
pub mod forwarding;
pub mod masking;
pub mod tls;
