//! Why flags describe no pipeline.

use jetsink_base::derived_durable::position_advice;

#[derive(Debug, thiserror::Error)]
pub enum DraftError {
    #[error(
        "--set {0} changes the source or the destination, so two jobs could share a durable \
         and split its messages; name the durable with --durable"
    )]
    NeedsDurable(String),
    #[error(
        "a document has one id, so --key takes one field here. To join several, also add \
         --set 'sink.{sink}.id=payload.shop + \"/\" + payload.sku'"
    )]
    SeveralIds { sink: String },
    #[error(
        "--to: {scheme}:// has no TLS, so the password or API key would travel to another host in the clear; \
         write {scheme}+https://, or {scheme}+http:// to send it without TLS{}",
        .derived_durable.as_deref().map(position_advice).unwrap_or_default()
    )]
    PlainLogin {
        scheme: String,
        derived_durable: Option<String>,
    },
}
