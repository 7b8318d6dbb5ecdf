//! Every way to authenticate and to connect that the configuration has, with real servers. Each error must name the key and the
//! remedy, and show no secret.

mod callout;
mod certificates;
mod changed_secrets;
mod contexts;
mod credentials;
mod dlq;
mod domains;
mod fixture;
mod imported;
mod inboxes;
mod jwts;
mod passwords;
mod rotated_certificates;
mod server_lists;
mod tls;
mod tls_refused;
mod websocket;

use self::certificates::{Authority, Pair};
use self::fixture::Way;
use self::jwts::{Account, Operator, User};
