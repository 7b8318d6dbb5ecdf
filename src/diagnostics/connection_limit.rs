//! The advice for a server that has too many connections, and the test for such a refusal by NATS.

pub(crate) const NATS_REMEDY: &str = "Raise max_connections of the NATS account or server, or connect \
    through a leaf node, which needs one connection for all pipelines (docs/guides/pipelines.md#connections).";
pub(crate) const DATABASE_REMEDY: &str = "Raise the limit on connections, or connect through a pooler, such \
    as PgBouncer in transaction mode for PostgreSQL. To protect the application, give jetsink a role of its own with a \
    CONNECTION LIMIT (docs/guides/pipelines.md#connections).";

/// The NATS protocol has no codes for its errors, so only the text tells.
pub(crate) fn is_of_nats(error: &str) -> bool {
    error.to_lowercase().contains("connections exceeded")
}
