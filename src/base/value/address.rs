//! Addresses of listeners as people write them.

use std::net::{Ipv4Addr, SocketAddr};

/// Reads an IP address and a port. `localhost:9464` is loopback, and `:9464` is every IPv4 interface. Other names are not resolved.
pub fn parse(text: &str) -> Option<SocketAddr> {
    let (host, port) = text.rsplit_once(':')?;
    let ip = match host.to_ascii_lowercase().as_str() {
        "" => Ipv4Addr::UNSPECIFIED,
        "localhost" => Ipv4Addr::LOCALHOST,
        _ => return text.parse().ok(),
    };
    Some(SocketAddr::from((ip, port.parse().ok()?)))
}

/// Whether a host is `localhost` or a loopback address, which may stand in brackets.
pub fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

/// Whether a text can be the name of a host.
pub fn is_host_name(text: &str) -> bool {
    let is_allowed = |sign: char| sign.is_ascii_alphanumeric() || "-._".contains(sign);
    !text.is_empty() && text.chars().all(is_allowed)
}
