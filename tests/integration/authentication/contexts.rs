//! A context of the nats command brings servers, authentication and TLS files.

use std::fs;
use std::path::Path;

use async_nats::ConnectOptions;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_harness::{Jetsink, Rig, RigPlan, dlq};
use nkeys::KeyPair;
use serde_json::{Value, json};

use super::tls::Site;
use super::{Account, Authority, Operator, Way};

const TOKEN: &str = "CANARY-TOKEN-CANARY";
const PASSWORD: &str = "CANARY-PASSWORD";

/// Writes the context to the folder of the nats command. The daemon uses it.
fn way(folder: &Path, context: &Value) -> Way {
    let contexts = folder.join("nats").join("context");
    fs::create_dir_all(&contexts).unwrap();
    fs::write(contexts.join("production.json"), context.to_string()).unwrap();
    Way::default()
        .set("nats.context", "production")
        .environment("XDG_CONFIG_HOME", folder.to_str().unwrap())
}

async fn rig(authorization: &str, options: ConnectOptions) -> Rig {
    RigPlan::unlimited_deliveries()
        .server(authorization)
        .start_as(options)
        .await
}

#[tokio::test]
async fn users_and_tokens_stand_in_a_context() {
    let users = format!("authorization {{ user: sink, password: \"{PASSWORD}\" }}");
    let options = ConnectOptions::with_user_and_password("sink".into(), PASSWORD.into());
    let with_user = rig(&users, options).await;
    let context = json!({ "url": with_user.server.url(), "user": "sink", "password": PASSWORD, "color_scheme": "" });
    way(with_user.folder(), &context)
        .secret(PASSWORD)
        .carries(&with_user)
        .await;
    let context =
        json!({ "url": with_user.server.url(), "user": "sink", "password": "CANARY-OF-ANOTHER" });
    let wrong = way(with_user.folder(), &context).secret("CANARY-OF-ANOTHER");
    wrong
        .is_refused(
            "",
            &["\"sink\"", "nats.context \"production\"", "does not know"],
        )
        .await;

    let token = format!("authorization {{ token: \"{TOKEN}\" }}");
    let with_token = rig(&token, ConnectOptions::with_token(TOKEN.into())).await;
    let context = json!({ "url": with_token.server.url(), "token": TOKEN });
    way(with_token.folder(), &context)
        .secret(TOKEN)
        .carries(&with_token)
        .await;
    let context = json!({ "url": with_token.server.url(), "token": "CANARY-OF-ANOTHER" });
    let wrong = way(with_token.folder(), &context).secret("CANARY-OF-ANOTHER");
    wrong
        .is_refused(
            "",
            &["the token", "nats.context \"production\"", "does not know"],
        )
        .await;
}

#[tokio::test]
async fn a_context_names_the_file_of_an_nkey_seed() {
    let keys = KeyPair::new_user();
    let seed = keys.seed().unwrap();
    let users = format!(
        "authorization {{ users: [ {{ nkey: {} }} ] }}",
        keys.public_key()
    );
    let rig = rig(&users, ConnectOptions::with_nkey(seed.clone())).await;
    let file = rig.folder().join("sink.nk");
    let context = json!({ "url": rig.server.url(), "nkey": file.to_str().unwrap() });
    fs::write(&file, &seed).unwrap();
    way(rig.folder(), &context)
        .secret(&seed)
        .carries(&rig)
        .await;
    let stranger = KeyPair::new_user().seed().unwrap();
    fs::write(&file, &stranger).unwrap();
    let wrong = way(rig.folder(), &context).secret(&stranger);
    wrong
        .is_refused("", &["the nkey", "sink.nk", "nats.context \"production\""])
        .await;
    fs::remove_file(&file).unwrap();
    wrong
        .does_not_start(
            "",
            &["nats.context \"production\"", "sink.nk", "No such file"],
        )
        .await;
}

#[tokio::test]
async fn a_context_names_a_credentials_file_in_the_home_folder() {
    let (operator, account) = (Operator::new(), Account::new("A"));
    let configuration = operator
        .configuration(&[&account])
        .replace("max_payload: 65536", "");
    let rig = rig(&configuration, account.user("test", None).options()).await;
    let context = json!({ "url": rig.server.url(), "creds": "~/sink.creds" });
    let user = account.user("sink", None);
    let way = way(rig.folder(), &context).environment("HOME", rig.folder().to_str().unwrap());
    user.write(&rig.folder().join("sink.creds"));
    way.clone()
        .secret(&user.secrets[0])
        .secret(&user.secrets[1])
        .carries(&rig)
        .await;
    let stranger = Account::new("B").user("sink", None);
    stranger.write(&rig.folder().join("sink.creds"));
    let words = [
        "the JWT",
        "sink.creds",
        "nats.context \"production\"",
        "does not know",
    ];
    way.secret(&stranger.secrets[0])
        .secret(&stranger.secrets[1])
        .is_refused("", &words)
        .await;
}

#[tokio::test]
async fn a_context_holds_the_credentials_themselves() {
    let (operator, account) = (Operator::new(), Account::new("A"));
    let configuration = operator
        .configuration(&[&account])
        .replace("max_payload: 65536", "");
    let rig = rig(&configuration, account.user("test", None).options()).await;
    let user = account.user("sink", None);
    let embedded = |text: &str| format!("data:;base64,{}", STANDARD.encode(text));
    let jwt = user
        .credentials
        .lines()
        .find(|line| line.starts_with("eyJ"))
        .unwrap();
    for context in [
        json!({ "url": rig.server.url(), "creds": embedded(&user.credentials) }),
        json!({ "url": rig.server.url(), "user_jwt": jwt, "user_seed": embedded(&user.secrets[0]) }),
    ] {
        let way = way(rig.folder(), &context)
            .secret(&user.secrets[0])
            .secret(&user.secrets[1]);
        way.secret(&STANDARD.encode(&user.secrets[0]))
            .carries(&rig)
            .await;
    }
}

#[tokio::test]
async fn a_context_brings_tls_files() {
    let folder = tempfile::tempdir().unwrap();
    let authority = Authority::new("CA");
    let ca = authority.write(&folder.path().join("ca.pem"));
    let pair = authority.server(folder.path(), "server", &["127.0.0.1"]);
    let client = authority.client(folder.path(), "client", "sink@test");
    let block = pair.block(&format!(
        "ca_file: \"{}\", verify: true, handshake_first: true",
        ca.display()
    ));
    let options = ConnectOptions::new()
        .add_root_certificates(ca.clone())
        .add_client_certificate(client.certificate.clone(), client.key.clone())
        .tls_first();
    let rig = rig(&block, options).await;
    let mut context = json!({ "url": rig.server.url(), "ca": ca.to_str().unwrap(), "tls_first": true,
                              "cert": client.certificate.to_str().unwrap(), "key": client.key.to_str().unwrap() });
    way(rig.folder(), &context)
        .secret(&client.secret())
        .carries(&rig)
        .await;
    context["key"] = "".into();
    let half = way(rig.folder(), &context);
    half.does_not_start("", &["nats.context \"production\"", "only one"])
        .await;
}

#[tokio::test]
async fn a_ca_requires_tls() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let ca = Authority::new("CA").write(&rig.folder().join("ca.pem"));
    let context = json!({ "url": rig.server.url(), "ca": ca.to_str().unwrap() });
    rig.client.publish("src.a", "{}").await;
    way(rig.folder(), &context)
        .start(&rig)
        .logs("does not offer TLS")
        .await;
    let durable = rig.client.consumer_info("SRC", "w").await;
    assert_eq!(durable["delivered"]["stream_seq"], 0);
    let listed = dlq(
        &rig.server,
        &["ls", "--stream", "DLQ", "--tls-ca", ca.to_str().unwrap()],
    )
    .await;
    assert_ne!(listed.code, Some(0));
    assert!(listed.err.contains("does not offer TLS"), "{}", listed.err);
}

#[tokio::test]
async fn a_context_that_is_not_there_is_named_with_its_path() {
    let folder = tempfile::tempdir().unwrap();
    let way = way(folder.path(), &json!({})).set("nats.context", "other");
    way.does_not_start(
        "",
        &[
            "nats.context \"other\"",
            "nats/context/other.json",
            "cannot be read",
        ],
    )
    .await;
}

/// Runs the command of docs/guides/connecting.md, with another server and other files.
#[tokio::test]
async fn a_context_that_the_nats_command_has_made() {
    let site = Site::new();
    let (operator, account) = (Operator::new(), Account::new("A"));
    let configuration = operator
        .configuration(&[&account])
        .replace("max_payload: 65536", "");
    let configuration = format!("{configuration}\n{}", site.server.block(""));
    let options = account
        .user("test", None)
        .options()
        .add_root_certificates(site.ca.clone());
    let rig = rig(&configuration, options).await;
    let user = account.user("sink", None);
    let file = user.write(&rig.folder().join("sink.creds"));

    let page = include_str!("../../../docs/guides/connecting.md");
    let line = page
        .lines()
        .find(|line| line.starts_with("nats context add production"))
        .unwrap();
    let own = [
        (
            "nats.example:4222",
            format!("localhost:{}", rig.server.port()),
        ),
        ("/etc/jetsink/sink.creds", file.display().to_string()),
        ("/etc/jetsink/ca.pem", site.ca.display().to_string()),
    ];
    let line = own.iter().fold(line.to_owned(), |line, (text, own)| {
        assert!(line.contains(text), "{text} in {line}");
        line.replace(text, own)
    });
    let shell = Jetsink::shell(&line).env("XDG_CONFIG_HOME", rig.folder());
    shell.run().await.assert_success();
    let way = Way::default()
        .set("nats.context", "production")
        .environment("XDG_CONFIG_HOME", rig.folder().to_str().unwrap());
    way.secret(&user.secrets[0])
        .secret(&user.secrets[1])
        .carries(&rig)
        .await;
}
