//! The Cloud ID of a deployment in Elastic Cloud: its name, a colon, and the base64 of
//! `domain[:port]$elasticsearch[:port]$kibana`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use jetsink_base::value::Url;

/// The URL of Elasticsearch. `None`: the text is not a Cloud ID.
pub(super) fn url(cloud_id: &str) -> Option<Url> {
    let encoded = cloud_id.trim().rsplit(':').next()?.trim_end_matches('=');
    let decoded = String::from_utf8(STANDARD_NO_PAD.decode(encoded).ok()?).ok()?;
    let mut parts = decoded.split('$');
    let domain = parts.next()?;
    let cluster = parts.next()?;
    let (domain, port) = domain.split_once(':').unwrap_or((domain, "443"));
    let (cluster, port) = cluster.split_once(':').unwrap_or((cluster, port));
    let port: u16 = port.parse().ok()?;
    let is_name = |name: &str| {
        let is_allowed = |sign: char| sign.is_ascii_alphanumeric() || "-.".contains(sign);
        !name.is_empty() && name.chars().all(is_allowed)
    };
    (is_name(domain) && is_name(cluster))
        .then(|| format!("https://{cluster}.{domain}:{port}").into())
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    #[test]
    fn a_cloud_id_names_host_and_port() {
        for (content, expected) in [
            ("eu.example$abc$def", Some("https://abc.eu.example:443")),
            ("eu.example:9243$abc$", Some("https://abc.eu.example:9243")),
            ("eu.example:1$abc:2", Some("https://abc.eu.example:2")),
            ("eu.example", None),
            ("eu.example$$def", None),
            ("eu.example$a/b", None),
        ] {
            let found = url(&format!("my:shop:{}", STANDARD.encode(content)));
            assert_eq!(found.as_ref().map(Url::expose), expected, "{content}");
        }
    }
}
