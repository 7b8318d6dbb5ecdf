//! What carries the packets: TCP, optionally with TLS, optionally with WebSocket.

use std::sync::Arc;

use axum::http::HeaderValue;
use axum::http::header::SEC_WEBSOCKET_PROTOCOL;
use bytes::BytesMut;
use futures_util::{SinkExt as _, StreamExt as _};
use jetsink_base::tls::VerifyMode;
use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_sinks_contract::url::UrlSettings as _;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_websockets::{ClientBuilder, Config, Limits, Message, WebSocketStream};

use super::error::LinkError;
use super::settings::{Broker, MqttSettings};

/// The largest WebSocket frame that jetsink sends. Brokers and proxies limit frames, and a packet may span several.
const MAX_FRAME_BYTES: usize = 64 << 10;
/// The largest WebSocket message that jetsink reads. A publisher gets only short responses.
const MAX_MESSAGE_BYTES: usize = 1 << 20;

/// TCP, with or without TLS.
pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// A stream of bytes to the broker and back.
pub(super) enum Transport {
    Plain(Box<dyn Socket>),
    WebSocket(Box<WebSocketStream<Box<dyn Socket>>>),
}

impl Transport {
    /// Connects to `sink.mqtt.url`. The caller sets the deadline.
    pub(super) async fn open(settings: &MqttSettings) -> Result<Self, LinkError> {
        let broker = settings
            .current_url()
            .and_then(|url| Broker::parse(&url))
            .map_err(|text| LinkError::Setup(text.into()))?;
        let failed = |error: std::io::Error| LinkError::Setup(Detail::foreign(error));
        let stream = TcpStream::connect((&*broker.host, broker.port))
            .await
            .map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        let socket: Box<dyn Socket> = if broker.has_tls {
            start_tls(settings, &broker.host, stream)
                .await
                .map_err(LinkError::Setup)?
        } else {
            Box::new(stream)
        };
        match &broker.websocket_url {
            None => Ok(Self::Plain(socket)),
            Some(url) => start_websocket(url, socket).await.map_err(LinkError::Setup),
        }
    }

    /// Sends the bytes and empties the buffer. An error is not reported here: the next read fails too, after the responses that
    /// have arrived.
    pub(super) async fn send(&mut self, bytes: &mut BytesMut) {
        if bytes.is_empty() {
            return;
        }
        match self {
            Self::Plain(socket) => {
                if socket.write_all(bytes).await.is_ok() {
                    let _next_read_fails = socket.flush().await;
                }
                bytes.clear();
            }
            Self::WebSocket(socket) => {
                let _next_read_fails = socket.send(Message::binary(bytes.split())).await;
            }
        }
    }

    /// Waits for bytes and appends them. Cancel-safe.
    pub(super) async fn receive(&mut self, bytes: &mut BytesMut) -> Result<(), LinkError> {
        match self {
            Self::Plain(socket) => {
                bytes.reserve(4096);
                match socket.read_buf(bytes).await {
                    Ok(0) => Err(LinkError::Closed),
                    Ok(_) => Ok(()),
                    Err(error) => Err(LinkError::Broken(Detail::foreign(error))),
                }
            }
            Self::WebSocket(socket) => loop {
                match socket.next().await.ok_or(LinkError::Closed)? {
                    Ok(message) if message.is_binary() => {
                        bytes.extend_from_slice(message.as_payload());
                        return Ok(());
                    }
                    Ok(message) if message.is_close() => return Err(LinkError::Closed),
                    Ok(message) if message.is_text() => return Err(LinkError::Malformed),
                    Ok(_ping_or_pong) => {}
                    Err(error) => return Err(LinkError::Broken(Detail::foreign(error))),
                }
            },
        }
    }
}

async fn start_tls(
    settings: &MqttSettings,
    host: &str,
    stream: TcpStream,
) -> Result<Box<dyn Socket>, Detail> {
    let name =
        ServerName::try_from(host.to_owned()).map_err(|error| format!("sink.mqtt.url: {error}"))?;
    let mut config = settings.tls.client("mqtt", VerifyMode::Host)?;
    config.alpn_protocols = settings
        .alpn
        .iter()
        .map(|protocol| protocol.as_bytes().to_vec())
        .collect();
    match TlsConnector::from(Arc::new(config))
        .connect(name, stream)
        .await
    {
        Ok(secured) => Ok(Box::new(secured)),
        Err(error) => Err(Detail::new(
            format!(
                "the TLS handshake with the broker failed: {error}; {}",
                tls_advice(&error)
            ),
            KnownCause::named_by(&error.to_string()),
        )),
    }
}

fn tls_advice(error: &std::io::Error) -> &'static str {
    let no_protocol = rustls::Error::AlertReceived(rustls::AlertDescription::NoApplicationProtocol);
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(cause) if *cause == no_protocol => "check sink.mqtt.alpn",
        Some(rustls::Error::InvalidCertificate(_)) => {
            "if the broker uses a private CA, set sink.mqtt.ca_file"
        }
        Some(_) | None => "check that the port of sink.mqtt.url is the broker's TLS port",
    }
}

async fn start_websocket(url: &str, socket: Box<dyn Socket>) -> Result<Transport, Detail> {
    let failed = |error| {
        format!(
            "the WebSocket handshake with the broker failed: {error}; check the port and the \
             path of sink.mqtt.url"
        )
    };
    let client = ClientBuilder::new()
        .uri(url)
        .map_err(|error| format!("sink.mqtt.url: {error}"))?
        .config(Config::default().frame_size(MAX_FRAME_BYTES))
        .limits(Limits::default().max_payload_len(Some(MAX_MESSAGE_BYTES)))
        .add_header(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("mqtt"))
        .map_err(failed)?;
    let (socket, _response) = client.connect_on(socket).await.map_err(failed)?;
    Ok(Transport::WebSocket(Box::new(socket)))
}
