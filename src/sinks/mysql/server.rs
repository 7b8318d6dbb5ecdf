//! The URL: where the server is, and whether the connection has TLS.

use jetsink_base::tls::VerifyMode;
use jetsink_base::value::InvalidValue;
use jetsink_base::value::address::is_loopback;
use jetsink_sinks_kit::tls::TlsFiles;
use percent_encoding::percent_decode_str;
use zeroize::Zeroizing;

pub(super) const SCHEMES: &[&str] = &["mysql", "mariadb"];
const DEFAULT_PORT: u16 = 3306;

/// The server of a URL.
pub(super) struct Server {
    /// The host name or address. An IPv6 address has no brackets.
    pub(super) host: String,
    pub(super) port: u16,
    /// A Unix socket, instead of host and port.
    pub(super) socket: Option<String>,
    pub(super) user: String,
    pub(super) password: Option<Zeroizing<String>>,
    pub(super) database: String,
    /// How the server's certificate is verified. `None`: without TLS.
    pub(super) tls: Option<VerifyMode>,
}

impl Server {
    /// Reads the URL. Errors quote nothing of it, since a password with odd characters can stand
    /// anywhere.
    pub(super) fn parse(text: &str, files: &TlsFiles) -> Result<Self, InvalidValue> {
        let url = url::Url::parse(text).map_err(|_| invalid())?;
        let is_split_password = url.path().contains('@') || url.fragment().is_some();
        let host = url
            .host_str()
            .filter(|host| !host.contains([',', '(', '%']));
        let host = host.filter(|_| SCHEMES.contains(&url.scheme()) && !is_split_password);
        let mut server = Self {
            host: host
                .ok_or_else(invalid)?
                .trim_matches(['[', ']'])
                .to_lowercase(),
            port: url.port().unwrap_or(DEFAULT_PORT),
            socket: None,
            user: decoded(url.username())?,
            password: url.password().map(decoded).transpose()?.map(Zeroizing::new),
            database: decoded(url.path().trim_matches('/'))?,
            tls: None,
        };
        let mut written_mode = None;
        for (name, value) in url.query_pairs() {
            match &*name.to_ascii_lowercase() {
                "ssl-mode" | "ssl_mode" | "sslmode" => written_mode = Some(ssl_mode(&value)?),
                "socket" => server.socket = Some(value.into_owned()),
                _ => {
                    return Err(InvalidValue::new(
                        "has an option other than ssl-mode and socket",
                        "remove it: jetsink always uses utf8mb4, writes times in UTC, and takes \
                         certificates from ca_file, certificate_file and key_file",
                    ));
                }
            }
        }
        let needs_tls = files.is_set() || !server.is_on_this_machine();
        server.tls = written_mode.unwrap_or_else(|| needs_tls.then_some(VerifyMode::Host));
        server.check(files)?;
        Ok(server)
    }

    fn check(&self, files: &TlsFiles) -> Result<(), InvalidValue> {
        if self.user.is_empty() || self.database.is_empty() {
            return Err(InvalidValue::new(
                "lacks the user or the database",
                "write it like \"mysql://user@host:3306/database\"",
            ));
        }
        if self.socket.is_some() && self.tls.is_some() {
            return Err(InvalidValue::new(
                "names a socket, which has no TLS",
                "remove socket, or ssl-mode and the TLS files",
            ));
        }
        if self.tls == Some(VerifyMode::Nothing) && files.ca_file.is_some() {
            return Err(InvalidValue::new(
                "has ssl-mode=REQUIRED, which would not check the certificate against ca_file",
                "remove ssl-mode, or ca_file",
            ));
        }
        Ok(())
    }

    fn is_on_this_machine(&self) -> bool {
        self.socket.is_some() || is_loopback(&self.host)
    }
}

/// Also reads PostgreSQL's names for the modes.
fn ssl_mode(text: &str) -> Result<Option<VerifyMode>, InvalidValue> {
    match &*text.to_ascii_lowercase().replace('-', "_") {
        "disabled" | "disable" => Ok(None),
        "required" | "require" => Ok(Some(VerifyMode::Nothing)),
        "verify_identity" | "verify_full" => Ok(Some(VerifyMode::Host)),
        // PREFERRED lets anybody on the way switch TLS off. With VERIFY_CA the client library
        // checks the host name all the same.
        _ => Err(InvalidValue::new(
            "has an ssl-mode that jetsink does not support",
            "write VERIFY_IDENTITY, REQUIRED (encrypted, but the server can be anyone) or DISABLED",
        )),
    }
}

fn decoded(part: &str) -> Result<String, InvalidValue> {
    let text = percent_decode_str(part).decode_utf8();
    text.map(String::from).map_err(|_| invalid())
}

fn invalid() -> InvalidValue {
    InvalidValue::new(
        "is not a URL of MySQL",
        "write it like \"mysql://user@host:3306/database\", with one host; in a password, write / as \
         %2F, ? as %3F and # as %23",
    )
}
