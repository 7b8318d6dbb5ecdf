//! The common causes of failures, each with its advice. A cause only affects advice, never what
//! happens to a message.

use jetsink_base::tls::VERSION_1_REMEDY;

use super::Advice::{self, AboutAddress, Plain};
use super::PipelineForm;
use super::advice::as_clause;

/// A cause that is set where an error of the system, a library or a server enters jetsink. Of
/// several causes, the first in this order tells the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KnownCause {
    NatsConnectionLimit,
    DatabaseConnectionLimit,
    DiskFull,
    ReadOnlyFileSystem,
    ConnectionRefused,
    UnknownHost,
    NoRoute,
    CertificateOfVersion1,
    SelfSignedCertificate,
    InvalidCertificate,
    PortWithoutTls,
    WrongLogin,
    HttpStatus(u16),
}

/// For errors that come without a code: their words in lower case. The first match applies.
const FOREIGN_WORDS: [(&str, KnownCause); 16] = [
    ("connections exceeded", KnownCause::NatsConnectionLimit),
    ("too many connections", KnownCause::DatabaseConnectionLimit),
    ("max_client_conn", KnownCause::DatabaseConnectionLimit),
    ("no space left", KnownCause::DiskFull),
    ("disk quota exceeded", KnownCause::DiskFull),
    ("disk is full", KnownCause::DiskFull),
    ("read-only file system", KnownCause::ReadOnlyFileSystem),
    ("connection refused", KnownCause::ConnectionRefused),
    ("failed to lookup address", KnownCause::UnknownHost),
    ("no route to host", KnownCause::NoRoute),
    ("network is unreachable", KnownCause::NoRoute),
    ("unsupportedcertversion", KnownCause::CertificateOfVersion1),
    ("causedasendentity", KnownCause::SelfSignedCertificate),
    ("invalid peer certificate", KnownCause::InvalidCertificate),
    ("invalidcontenttype", KnownCause::PortWithoutTls),
    ("authentication failed", KnownCause::WrongLogin),
];

impl KnownCause {
    /// The cause that an error names. It must have no words of jetsink, which anybody may change.
    pub fn named_by(foreign_error: &str) -> Option<Self> {
        let text = foreign_error.to_lowercase();
        FOREIGN_WORDS
            .into_iter()
            .find_map(|(words, cause)| text.contains(words).then_some(cause))
    }

    /// What an operator can do. `None` for a status that has no usual remedy.
    pub const fn advice(self) -> Option<Advice> {
        Some(match self {
            Self::NatsConnectionLimit => Plain(
                "Raise max_connections of the NATS account or server, or connect through a leaf \
                 node, which needs one connection for all pipelines \
                 (docs/guides/pipelines.md#connections).",
            ),
            Self::DatabaseConnectionLimit => Plain(
                "Raise the limit on connections, or connect through a pooler, such as PgBouncer in \
                 transaction mode for PostgreSQL. To protect the application, give jetsink a role \
                 of its own with a CONNECTION LIMIT (docs/guides/pipelines.md#connections).",
            ),
            Self::DiskFull => {
                Plain("Free some space on the disk that the sink writes to, or enlarge the disk.")
            }
            Self::ReadOnlyFileSystem => Plain(
                "Mount the sink's directory writable. Under systemd, add it to ReadWritePaths.",
            ),
            Self::ConnectionRefused => AboutAddress(
                "Check that the sink's server is running, and that its address and port in ",
                " are right.",
            ),
            Self::UnknownHost => AboutAddress(
                "Check the host name in ",
                ", and that DNS resolves it on this machine.",
            ),
            Self::NoRoute => AboutAddress(
                "Check the address in ",
                ", and the network and firewalls on the way to that server.",
            ),
            Self::CertificateOfVersion1 => Plain(VERSION_1_REMEDY),
            Self::SelfSignedCertificate => Plain(
                "The server's certificate is self-signed. Set the sink's ca_file to that \
                 certificate, which must have the host name in subjectAltName.",
            ),
            Self::InvalidCertificate => AboutAddress(
                "Check that the server's certificate is valid for the host name in ",
                ", and that the sink trusts its CA.",
            ),
            Self::PortWithoutTls => AboutAddress(
                "The server does not use TLS on this port. Check the scheme and the port in ",
                ".",
            ),
            Self::WrongLogin => Plain("Check the user name and the password that the sink uses."),
            Self::HttpStatus(401) => Plain(
                "Check the credentials that the sink sends, such as its token, password or API key.",
            ),
            Self::HttpStatus(429) => Plain(
                "The destination asks for fewer requests, and jetsink keeps retrying. To stay \
                 below its quota, set delivery.rate_limit.",
            ),
            Self::HttpStatus(_) => return None,
        })
    }

    /// The advice in words, for a caller that does not know the form of the pipeline.
    pub fn remedy(self) -> Option<String> {
        Some(self.advice()?.render(PipelineForm::File(None)))
    }

    /// The remedy in the form in which it follows a semicolon.
    pub fn clause(self) -> Option<String> {
        self.remedy().as_deref().map(as_clause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_common_error_has_its_remedy() {
        for (error, expected) in [
            ("No space left on device (os error 28)", "Free some space"),
            ("Read-only file system (os error 30)", "ReadWritePaths"),
            ("Connection refused", "server is running"),
            ("failed to lookup address information", "DNS"),
            ("No route to host (os error 113)", "firewalls"),
            ("invalid peer certificate: UnknownIssuer", "trusts its CA"),
            ("corrupt message of type InvalidContentType", "the scheme"),
            ("password authentication failed", "the password"),
            ("no more connections allowed (max_client_conn)", "pooler"),
            ("maximum connections exceeded", "leaf node"),
        ] {
            let remedy = KnownCause::named_by(error).unwrap().remedy().unwrap();
            assert!(remedy.contains(expected), "{error}: {remedy}");
        }
        assert_eq!(KnownCause::named_by("table orders does not exist"), None);
    }

    #[test]
    fn only_some_statuses_have_a_remedy() {
        let remedy = |status| KnownCause::HttpStatus(status).remedy();
        assert!(remedy(401).unwrap().contains("credentials"));
        assert!(remedy(429).unwrap().contains("rate_limit"));
        assert_eq!(remedy(500), None);
    }
}
