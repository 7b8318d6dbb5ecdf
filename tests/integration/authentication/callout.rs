//! An auth callout that needs a user and a token at once.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::StreamExt as _;
use jetsink_harness::RigPlan;
use nkeys::KeyPair;
use serde_json::{Value, json};

use super::Way;

const TOKEN: &str = "token-for-the-callout";

fn signed(issuer: &KeyPair, mut claims: Value) -> String {
    claims["iss"] = json!(issuer.public_key());
    let parts = [json!({ "typ": "JWT", "alg": "ed25519-nkey" }), claims];
    let text = parts
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    format!(
        "{text}.{}",
        URL_SAFE_NO_PAD.encode(issuer.sign(text.as_bytes()).unwrap())
    )
}

/// The response of the callout service.
fn decision(issuer: &KeyPair, request: &[u8]) -> String {
    let claims = URL_SAFE_NO_PAD
        .decode(request.split(|byte| *byte == b'.').nth(1).unwrap())
        .unwrap();
    let request = &serde_json::from_slice::<Value>(&claims).unwrap()["nats"];
    let (user, sent) = (&request["user_nkey"], &request["connect_opts"]);
    let mut response = json!({ "type": "authorization_response", "version": 2 });
    if sent["user"] == "sentinel" && sent["pass"] == "password" && sent["auth_token"] == TOKEN {
        let limits = json!({ "type": "user", "version": 2, "subs": -1, "data": -1, "payload": -1 });
        response["jwt"] = json!(signed(
            issuer,
            json!({ "sub": user, "aud": "$G", "nats": limits })
        ));
    } else {
        response["error"] = json!("refused");
    }
    signed(
        issuer,
        json!({ "sub": user, "aud": request["server_id"]["id"], "nats": response }),
    )
}

#[tokio::test]
async fn a_user_and_a_token_are_sent_together() {
    let issuer = KeyPair::new_account();
    let block = format!(
        "authorization {{ timeout: 10\nusers: [ {{ user: service, password: service }} ]\n\
         auth_callout {{ issuer: {}, auth_users: [ service ] }} }}",
        issuer.public_key()
    );
    let rig = RigPlan {
        login: Some(("service", "service")),
        ..RigPlan::unlimited_deliveries()
    }
    .server(&block)
    .start()
    .await;
    let client = rig.client.core().clone();
    let mut requests = client.subscribe("$SYS.REQ.USER.AUTH").await.unwrap();
    rig.client.stream_info("SRC").await;
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            client
                .publish(
                    request.reply.unwrap(),
                    decision(&issuer, &request.payload).into(),
                )
                .await
                .unwrap();
        }
    });
    let with = |token| {
        let user = Way::default()
            .set("nats.user", "sentinel")
            .set("nats.password_env", "PASSWORD");
        let both = user
            .environment("PASSWORD", "password")
            .set("nats.token_env", "TOKEN");
        both.environment("TOKEN", token).secret(token)
    };
    with(TOKEN).carries(&rig).await;
    with("another-token")
        .is_refused(&rig.server.url(), &["nats.password_env", "nats.token_env"])
        .await;
}
