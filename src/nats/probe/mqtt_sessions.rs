//! The sessions of the server's MQTT gateway. The gateway keeps one message for each connected client
//! in a stream, on a subject that ends with a hash of the client id.

use sha2::{Digest as _, Sha256};

use crate::{Connection, stream_subjects};

const SESSIONS_STREAM: &str = "$MQTT_sess";
const HASH_DIGITS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
const HASH_LENGTH: usize = 8;

impl Connection {
    /// Whether the gateway of this account knows the client. False also without the permission to ask.
    pub async fn has_mqtt_session(&self, client_id: &str) -> bool {
        // A JetStream domain adds a token.
        for prefix in ["$MQTT.sess", "$MQTT.sess.*"] {
            let filter = format!("{prefix}.{}", session_hash(client_id));
            match stream_subjects(self, SESSIONS_STREAM, &filter, 1).await {
                Ok(Some(subjects)) if subjects.is_empty() => {}
                Ok(_) => return true,
                Err(_) => return false,
            }
        }
        false
    }
}

fn session_hash(client_id: &str) -> String {
    let digest = Sha256::digest(client_id);
    let digit = |byte: &u8| HASH_DIGITS.get(usize::from(*byte) % HASH_DIGITS.len());
    let digits = digest.iter().take(HASH_LENGTH).filter_map(digit);
    digits.copied().map(char::from).collect()
}
