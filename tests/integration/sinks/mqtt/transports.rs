//! WebSocket, with and without TLS, and ALPN.

use std::sync::Arc;

use jetsink_conformance::write_now;
use jetsink_delivery::Sink;
use jetsink_harness::servers::Mosquitto;
use jetsink_harness::{Server, ServerPlan, Subscriber, free_port};
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::{OpenError, SinkSettings as _};
use jetsink_sinks_kit::conformance::{large_message, messages};
use jetsink_sinks_mqtt::MqttSettings;
use rcgen::{CertifiedKey, KeyPair};
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::PrivatePkcs8KeyDer;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;

async fn open(lines: &str) -> Result<Arc<dyn Sink>, OpenError> {
    let settings: MqttSettings =
        toml::from_str(&format!("client_id = \"jetsink\"\n{lines}")).unwrap();
    settings.open(&SourceNames::shared("ORDERS", "sink")).await
}

fn certificate() -> CertifiedKey<KeyPair> {
    rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap()
}

#[tokio::test]
async fn messages_reach_the_gateway_over_websocket() {
    let folder = tempfile::tempdir().unwrap();
    let (ca_file, key_file) = (
        folder.path().join("server.pem"),
        folder.path().join("server.key"),
    );
    let certified = certificate();
    std::fs::write(&ca_file, certified.cert.pem()).unwrap();
    std::fs::write(&key_file, certified.signing_key.serialize_pem()).unwrap();
    let tls = format!("tls {{ cert_file: {ca_file:?}, key_file: {key_file:?} }}");
    for (scheme, listener, client) in [
        ("ws", "no_tls: true", String::new()),
        ("wss", &tls, format!("ca_file = {ca_file:?}")),
    ] {
        let port = free_port();
        let extra =
            format!("max_payload: 1MB\nwebsocket {{ listen: \"127.0.0.1:{port}\", {listener} }}");
        let mut plan = ServerPlan {
            extra,
            ..ServerPlan::default()
        };
        let gateway = plan.open_mqtt_gateway();
        let _server = Server::start(&plan).await;
        let subscriber = Subscriber::start(gateway).await;
        let sink = open(&format!("url = \"{scheme}://localhost:{port}\"\n{client}"))
            .await
            .unwrap();
        let mut batch = messages(0..500);
        batch[7] = large_message(7, 500_000);
        assert_eq!(write_now(&*sink, batch).await, []);
        assert_eq!(sink.probe().await, Ok(()));
        assert!(
            subscriber.numbers().await.into_iter().eq(0..500),
            "{scheme}"
        );
    }
}

#[tokio::test]
async fn a_port_without_websocket_is_named_and_the_query_is_not() {
    let broker = Mosquitto::start(super::OPEN).await;
    let error = open(&format!(
        "url = \"ws://127.0.0.1:{}/mqtt?token=CANARY\"",
        broker.port()
    ))
    .await
    .unwrap_err();
    let error = error.to_string();
    assert!(
        error.contains("WebSocket handshake") && !error.contains("CANARY"),
        "{error}"
    );
}

#[tokio::test]
async fn alpn_selects_the_broker_on_a_shared_port() {
    let broker = Mosquitto::start(super::OPEN).await;
    let certified = certificate();
    let ca_file = broker.folder().join("ca.pem");
    std::fs::write(&ca_file, certified.cert.pem()).unwrap();
    let key = PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der());
    let mut config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certified.cert.der().clone()], key.into())
        .unwrap();
    config.alpn_protocols = vec![b"x-mqtt".to_vec()];
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (port, target) = (listener.local_addr().unwrap().port(), broker.port());
    let _front = AbortOnDropHandle::new(tokio::spawn(async move {
        loop {
            let Ok(mut client) = acceptor.accept(listener.accept().await.unwrap().0).await else {
                continue;
            };
            if client.get_ref().1.alpn_protocol().is_some() {
                let mut server = TcpStream::connect(("127.0.0.1", target)).await.unwrap();
                let _ended = tokio::io::copy_bidirectional(&mut client, &mut server).await;
            }
        }
    }));
    let lines = format!("url = \"mqtts://localhost:{port}\"\nca_file = {ca_file:?}\n");
    assert!(open(&lines).await.is_err());
    let error = open(&format!("{lines}alpn = \"other\""))
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("sink.mqtt.alpn"), "{error}");
    let sink = open(&format!("{lines}alpn = \"x-mqtt\"")).await.unwrap();
    assert_eq!(write_now(&*sink, messages(0..10)).await, []);
}
