//! Explains why brokers cannot be reached. librdkafka reports most causes as a timeout.

use std::time::Duration;

use futures_util::future::select_ok;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::error::KafkaSinkError;
use super::settings::KafkaSettings;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Whether any of these addresses accepts a connection. The error is the last one.
async fn connect_to_any(addresses: &[String]) -> std::io::Result<()> {
    let connects: Vec<_> = addresses
        .iter()
        .map(|address| Box::pin(TcpStream::connect(address.clone())))
        .collect();
    if connects.is_empty() {
        return Ok(());
    }
    let (_connection, _others) = timeout(CONNECT_TIMEOUT, select_ok(connects)).await??;
    Ok(())
}

/// Records go to the addresses that the brokers advertise, and not to the bootstrap address.
///
/// # Errors
/// None of these addresses accepts a connection.
pub(super) async fn reach_advertised(addresses: &[String]) -> Result<(), KafkaSinkError> {
    let connected = connect_to_any(addresses).await;
    connected.map_err(|cause| KafkaSinkError::Advertised {
        addresses: addresses.join(", "),
        cause,
    })
}

/// Adds the likely remedy if a broker accepts connections, but has not responded to a request.
pub(super) async fn explain(error: KafkaSinkError, settings: &KafkaSettings) -> KafkaSinkError {
    let remedy = match (settings.sasl().is_some(), settings.has_tls()) {
        (false, false) => {
            "authentication, set sink.kafka.user or oauth2, and if it requires TLS, set \
             sink.kafka.tls = true"
        }
        (false, true) => "authentication, set sink.kafka.user, oauth2 or certificate_file",
        (true, false) => "TLS, set sink.kafka.tls = true",
        (true, true) => return error,
    };
    let is_silent = matches!(error, KafkaSinkError::Unreachable(_));
    let brokers: Vec<_> = settings.brokers.split(',').map(str::to_owned).collect();
    if is_silent && connect_to_any(&brokers).await.is_ok() {
        KafkaSinkError::Handshake {
            error: Box::new(error),
            remedy,
        }
    } else {
        error
    }
}
