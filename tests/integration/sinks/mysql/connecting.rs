//! TLS, sockets, and URLs that cannot work.

use std::fs;
use std::path::Path;

use jetsink_conformance::write_now;
use jetsink_harness::servers::Mysql;
use jetsink_harness::{Daemon, Rig};
use jetsink_sinks_kit::conformance::messages;

use super::{open, stored};
use crate::sinks::postgres::tls::certificate;

async fn assert_refused(url: &str, lines: &str, words: &str) {
    let why = open(url, &format!("table = 'orders'\n{lines}"))
        .await
        .unwrap_err()
        .to_string();
    assert!(
        why.contains(words) && !why.contains("of-the-tests"),
        "{url}: {why}"
    );
}

async fn assert_stores(url: &str, lines: &str, sequence: u64) {
    let sink = open(url, &format!("table = 'orders'\n{lines}"))
        .await
        .unwrap();
    assert_eq!(write_now(&*sink, messages([sequence])).await, []);
}

#[tokio::test]
async fn each_setting_of_the_connection_has_its_effect() {
    let folder = tempfile::tempdir().unwrap();
    let [trusted, foreign] =
        ["trusted", "foreign"].map(|name| certificate(folder.path(), name, |_| {}));
    let key = trusted.with_extension("key");
    let mut server = Mysql::start().await;
    let (by_address, by_name) = (server.url(), server.url().replace("127.0.0.1", "localhost"));
    let [unverified, verified] =
        ["REQUIRED", "VERIFY_IDENTITY"].map(|mode| format!("{by_name}?ssl-mode={mode}"));
    let trusting = |file: &Path| format!("ca_file = {file:?}");

    assert_stores(
        &format!("{by_name}?socket={}", server.socket().display()),
        "",
        1,
    )
    .await;
    assert_refused(&format!("{by_name}?ssl-mode=PREFERRED"), "", "ssl-mode").await;
    assert_refused(
        &format!("{by_name}?password=of-the-tests"),
        "",
        "has an option other than",
    )
    .await;
    assert_refused(&unverified, &trusting(&trusted), "would not check").await;
    assert_refused(
        &by_name.replace("/shop", "/other"),
        "",
        "may not use the database",
    )
    .await;
    assert_refused(
        &by_name.replace("sink:", "sink:x"),
        "",
        "refuses the user or the password",
    )
    .await;
    // MySQL makes itself a certificate.
    if Mysql::is_mariadb() {
        assert_refused(&unverified, "", "the server has no TLS").await;
    }

    let options = [("ca", &trusted), ("cert", &trusted), ("key", &key)];
    let options = options.map(|(name, file)| format!("--ssl-{name}={}", file.display()));
    server.restart_with(options.into()).await;
    server.sql("ALTER USER sink REQUIRE SSL").await;
    assert_refused(&by_name, "", "refuses the user").await;
    assert_refused(&verified, "", "certificate").await;
    assert_refused(&by_name, &trusting(&foreign), "certificate").await;
    assert_refused(&by_address, &trusting(&trusted), "not valid for name").await;
    assert_refused(&by_name, &trusting(&key), "sink.mysql.ca_file").await;
    assert_stores(&by_name, &trusting(&trusted), 2).await;
    assert_stores(&unverified, "", 3).await;

    // The system's roots are trusted, and a new password is read at the next connect.
    let rig = Rig::start().await;
    let password = folder.path().join("password");
    fs::write(&password, "outdated").unwrap();
    let mut settings = rig.settings();
    settings
        .unset("sink")
        .set("sink.type", "mysql")
        .set("sink.mysql.url", verified.replace(":of-the-tests", ""))
        .set("sink.mysql.password_file", password.to_str().unwrap())
        .set("sink.mysql.table", "daemon");
    let mut daemon = Daemon::start(&settings, &[("SSL_CERT_FILE", trusted.to_str().unwrap())]);
    daemon
        .not_ready_because("refuses the user or the password")
        .await;
    fs::write(&password, "of-the-tests").unwrap();
    rig.client.publish("src.a", "{}").await;
    rig.drained().await;
    daemon.stop().await;
    assert_eq!(stored(&server, "daemon").await, [1]);

    server.sql("ALTER USER sink REQUIRE X509").await;
    assert_refused(&by_name, &trusting(&trusted), "refuses the user").await;
    let identity = format!("certificate_file = {trusted:?}\nkey_file = {key:?}");
    assert_stores(&by_name, &format!("{}\n{identity}", trusting(&trusted)), 4).await;
    assert_eq!(stored(&server, "orders").await, [1, 2, 3, 4]);
}
