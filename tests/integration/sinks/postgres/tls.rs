//! Each TLS setting has its effect at a real server.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use jetsink_conformance::write_now;
use jetsink_harness::servers::Postgres;
use jetsink_harness::{Daemon, Rig};
use jetsink_sinks_kit::conformance::messages;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};

use super::{open, refusal, stored};

/// Writes a self-signed certificate for `localhost` as `name.pem`, and its key as `name.key`.
pub(crate) fn certificate(
    folder: &Path,
    name: &str,
    change: impl FnOnce(&mut CertificateParams),
) -> PathBuf {
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    change(&mut params);
    let pair = KeyPair::generate().unwrap();
    let file = folder.join(format!("{name}.pem"));
    fs::write(&file, params.self_signed(&pair).unwrap().pem()).unwrap();
    let key = file.with_extension("key");
    fs::write(&key, pair.serialize_pem()).unwrap();
    fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).unwrap();
    file
}

async fn restart_with(server: &mut Postgres, certificate: &Path) {
    let key = certificate.with_extension("key");
    for (name, value) in [
        ("ssl", Path::new("on")),
        ("ssl_cert_file", certificate),
        ("ssl_key_file", &key),
    ] {
        server
            .sql(&format!("ALTER SYSTEM SET {name} = '{}'", value.display()))
            .await;
    }
    server.restart().await;
}

fn with(ca_file: &Path) -> String {
    format!("table = \"orders\"\nca_file = {ca_file:?}")
}

#[tokio::test]
async fn a_ca_file_decides_which_server_is_trusted() {
    let folder = tempfile::tempdir().unwrap();
    let [own, foreign] = ["own", "foreign"].map(|name| certificate(folder.path(), name, |_| {}));
    let mut server = Postgres::start().await;
    restart_with(&mut server, &own).await;
    // As Notepad saves it.
    let text = format!(
        "\u{feff}{}",
        fs::read_to_string(&own).unwrap().replace('\n', "\r\n")
    );
    let utf16 = folder.path().join("utf16.pem");
    fs::write(
        &utf16,
        text.encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect::<Vec<_>>(),
    )
    .unwrap();

    let by_name = server.url().replace("127.0.0.1", "localhost") + "?hostaddr=127.0.0.1";
    for (sequence, url) in [
        (1, format!("{}?sslmode=require", server.url())),
        (2, by_name),
    ] {
        let why = refusal(&url, &with(&foreign)).await;
        assert!(why.contains("certificate"), "{why}");
        let sink = open(&url, &with(&utf16)).await.unwrap();
        assert_eq!(write_now(&*sink, messages([sequence])).await, []);
    }
    assert_eq!(stored(&server, "orders").await, [1, 2]);
}

#[tokio::test]
async fn a_self_signed_ca_can_be_the_servers_certificate_until_it_expires() {
    let folder = tempfile::tempdir().unwrap();
    let [own, foreign, expired] =
        [("own", 4000), ("foreign", 4000), ("expired", 2001)].map(|(name, year)| {
            certificate(folder.path(), name, |params| {
                params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
                params.not_after = date_time_ymd(year, 1, 1);
            })
        });
    let mut server = Postgres::start().await;
    let url = format!("{}?sslmode=require", server.url());
    restart_with(&mut server, &own).await;
    assert!(refusal(&url, &with(&foreign)).await.contains("certificate"));
    assert_eq!(
        write_now(&*open(&url, &with(&own)).await.unwrap(), messages([1])).await,
        []
    );
    restart_with(&mut server, &expired).await;
    assert!(refusal(&url, &with(&expired)).await.contains("expired"));
}

#[tokio::test]
async fn the_variables_of_libpq_take_effect_or_get_a_warning() {
    let (rig, server) = (Rig::start().await, Postgres::start().await);
    let mut settings = rig.settings();
    settings.unset("sink").set("sink.type", "postgres");
    settings
        .set("sink.postgres.url", server.url())
        .set("sink.postgres.table", "orders");
    let mut daemon = Daemon::start(
        &settings,
        &[
            ("PGSSLMODE", "verify-full"),
            ("PGSSLROOTCERT", "/etc/ca.pem"),
        ],
    );
    daemon.not_ready_because("the server has no TLS").await;
    daemon
        .logs("does not read the variable PGSSLROOTCERT")
        .await;
    assert_eq!(server.sql("SELECT to_regclass('orders')").await, ["NULL"]);
}
