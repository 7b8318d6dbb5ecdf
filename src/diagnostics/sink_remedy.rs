//! Chooses the remedy for a failure of the sink, from the words of its cause. The choice only
//! affects advice, never what happens to a message.

use super::Advice::{AboutAddress, Plain};
use super::{Advice, NotReady, PipelineForm, connection_limit};
use crate::base::tls::VERSION_1_REMEDY;

/// Words or error codes of the operating system, a library or a server, in lower case, and the
/// remedy for a sink that reports them. The first match applies. jetsink's own words do not belong
/// here, because anybody may reword them.
static SINK_CAUSES: [(&[&str], Advice); 13] = [
    (
        &[
            "too many connections",
            "max_client_conn",
            "(sqlstate 53300)",
            "(error 1040",
            "(error 1203",
            "(error 1226",
        ],
        Plain(connection_limit::DATABASE_REMEDY),
    ),
    (
        &["no space left", "disk quota exceeded", "disk is full"],
        Plain("Free some space on the disk that the sink writes to, or enlarge the disk."),
    ),
    (
        &["read-only file system"],
        Plain("Mount the sink's directory writable. Under systemd, add it to ReadWritePaths."),
    ),
    (
        &["connection refused"],
        AboutAddress(
            "Check that the sink's server is running, and that its address and port in ",
            " are right.",
        ),
    ),
    (
        &["failed to lookup address"],
        AboutAddress(
            "Check the host name in ",
            ", and that DNS resolves it on this machine.",
        ),
    ),
    (
        &["no route to host", "network is unreachable"],
        AboutAddress(
            "Check the address in ",
            ", and the network and firewalls on the way to that server.",
        ),
    ),
    (&["unsupportedcertversion"], Plain(VERSION_1_REMEDY)),
    (
        &["causedasendentity"],
        Plain(
            "The server's certificate is self-signed. Set the sink's ca_file to that certificate, which must have the host name in subjectAltName.",
        ),
    ),
    (
        &["invalid peer certificate"],
        AboutAddress(
            "Check that the server's certificate is valid for the host name in ",
            ", and that the sink trusts its CA.",
        ),
    ),
    (
        &["invalidcontenttype"],
        AboutAddress(
            "The server does not use TLS on this port. Check the scheme and the port in ",
            ".",
        ),
    ),
    (
        &["authentication failed"],
        Plain("Check the user name and the password that the sink uses."),
    ),
    (
        &["status 401"],
        Plain("Check the credentials that the sink sends, such as its token, password or API key."),
    ),
    (
        &["status 429"],
        Plain(
            "The destination asks for fewer requests, and jetsink keeps retrying. To stay below its quota, set delivery.rate_limit.",
        ),
    ),
];

impl NotReady {
    /// The remedy, or a more exact one for the failure that `detail` describes.
    pub(crate) fn remedy_for(self, detail: &str) -> String {
        if connection_limit::is_of_nats(detail) {
            return connection_limit::NATS_REMEDY.to_owned();
        }
        let is_of_sink = matches!(
            self,
            Self::SinkDown | Self::SinkPlaceDown | Self::MessagesWaiting
        );
        for_sink(detail)
            .filter(|_| is_of_sink)
            .unwrap_or_else(|| self.remedy().to_owned())
    }
}

/// What an operator can do about a failure of the sink, if its cause is a common one.
pub(crate) fn advice_for(detail: &str) -> Option<&'static Advice> {
    let detail = detail.to_lowercase();
    SINK_CAUSES
        .iter()
        .find(|(signs, _)| signs.iter().any(|sign| detail.contains(*sign)))
        .map(|(_, advice)| advice)
}

/// That advice in words, for a caller that does not know the form of the pipeline.
pub(crate) fn for_sink(detail: &str) -> Option<String> {
    advice_for(detail).map(|advice| advice.render(PipelineForm::File(None)))
}

/// The HTTP status of an error that the detail of a failure names.
pub(crate) fn error_status_in(detail: &str) -> Option<u16> {
    let (_, rest) = detail.split_once("status ")?;
    let digits = rest.split(|sign: char| !sign.is_ascii_digit()).next()?;
    digits
        .parse()
        .ok()
        .filter(|status| (400..600).contains(status))
}

/// A remedy in the form in which it follows a semicolon.
pub(crate) fn as_clause(remedy: &str) -> String {
    let mut characters = remedy.trim_end_matches('.').chars();
    let first = characters.next().map(|first| first.to_ascii_lowercase());
    first.into_iter().chain(characters).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failure_of_the_sink_gets_a_remedy_for_the_sink() {
        let refused = "Connection refused";
        for reason in [
            NotReady::SinkDown,
            NotReady::SinkPlaceDown,
            NotReady::MessagesWaiting,
        ] {
            assert!(reason.remedy_for(refused).contains("[sink]"));
            assert_eq!(reason.remedy_for("no such table"), reason.remedy());
        }
        assert!(
            NotReady::Disconnected
                .remedy_for(refused)
                .contains("[nats]")
        );
    }

    #[test]
    fn a_clause_keeps_the_capitals_of_names() {
        assert_eq!(as_clause("Check the DNS."), "check the DNS");
    }

    #[test]
    fn each_cause_of_a_sink_failure_has_its_remedy() {
        for (detail, expected) in [
            ("No space left on device (os error 28)", "Free some space"),
            ("Read-only file system (os error 30)", "ReadWritePaths"),
            ("cannot connect: Connection refused", "server is running"),
            ("failed to lookup address information", "DNS"),
            ("No route to host (os error 113)", "firewalls"),
            ("invalid peer certificate: UnknownIssuer", "trusts its CA"),
            ("corrupt message of type InvalidContentType", "the scheme"),
            ("password authentication failed", "the password"),
            ("any words (SQLSTATE 53300)", "pooler"),
            ("any words (error 1040)", "pooler"),
            ("responds with status 401", "credentials"),
            ("responds with status 429", "rate_limit"),
        ] {
            let remedy = for_sink(detail).unwrap();
            assert!(remedy.contains(expected), "{detail}: {remedy}");
        }
        assert_eq!(for_sink("table orders does not exist"), None);
    }
}
