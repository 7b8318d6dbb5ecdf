//! The options in the query of a URL, as libpq, hosting providers and other drivers write them.

use std::path::PathBuf;

use jetsink_base::value::InvalidValue;
use jetsink_sinks_kit::tls::TlsFiles;
use percent_encoding::percent_decode_str;

use super::ssl_mode::Mode;

/// The options that the client library reads.
const LIBRARY_OPTIONS: [&str; 14] = [
    "user",
    "password",
    "dbname",
    "options",
    "application_name",
    "sslnegotiation",
    "connect_timeout",
    "tcp_user_timeout",
    "keepalives",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_retries",
    "channel_binding",
    "load_balance_hosts",
];

/// Options that change nothing for jetsink: it always needs a server that takes writes, has one
/// connection, and works behind a pooler.
const IGNORED_OPTIONS: [&str; 8] = [
    "target_session_attrs",
    "fallback_application_name",
    "sslcompression",
    "connection_limit",
    "pool_timeout",
    "pgbouncer",
    "supa",
    "uselibpqcompat",
];

/// The options, sorted by who reads them.
#[derive(Default)]
pub(super) struct Options {
    /// `host`, `hostaddr` and `port`, as they are written.
    pub(super) endpoints: Vec<String>,
    /// The other options that the client library reads.
    pub(super) for_library: Vec<String>,
    /// The strictest `sslmode`.
    pub(super) mode: Option<Mode>,
    /// The TLS files of the settings and of the URL.
    pub(super) files: TlsFiles,
}

impl Options {
    pub(super) fn parse(query: &str, files: &TlsFiles) -> Result<Self, InvalidValue> {
        let decode = |text| percent_decode_str(text).decode_utf8_lossy();
        let mut options = Self {
            files: files.clone(),
            ..Self::default()
        };
        // What follows a password can be the rest of it, behind an `&` that was not escaped.
        let mut may_be_secret = false;
        for option in query.split('&').filter(|option| !option.is_empty()) {
            let (name, value) = option.split_once('=').ok_or_else(|| unknown_option(None))?;
            let name = decode(name);
            match (&*name, &*decode(value)) {
                ("host" | "hostaddr" | "port", _) => options.endpoints.push(option.into()),
                (name, _) if LIBRARY_OPTIONS.contains(&name) => {
                    options.for_library.push(option.into())
                }
                ("keepalives_count", _) => options
                    .for_library
                    .push(format!("keepalives_retries={value}")),
                ("sslmode", mode) => {
                    options.mode = options
                        .mode
                        .max(Some(Mode::parse(mode).ok_or_else(weak_mode)?))
                }
                // Anyone can get a certificate from a public CA, so the host name must be checked
                // too.
                ("sslrootcert", "system") => options.mode = Some(Mode::VerifyFull),
                ("sslrootcert", path) => {
                    set_file(&mut options.files.ca_file, path, "sslrootcert", "ca_file")?
                }
                ("sslcert", path) => set_file(
                    &mut options.files.certificate_file,
                    path,
                    "sslcert",
                    "certificate_file",
                )?,
                ("sslkey", path) => {
                    set_file(&mut options.files.key_file, path, "sslkey", "key_file")?
                }
                (name, _) if IGNORED_OPTIONS.contains(&name) => {}
                ("gssencmode", "disable" | "prefer") | ("sslsni", "1") | ("schema", "public") => {}
                ("client_encoding", encoding)
                    if ["utf8", "utf-8"].contains(&&*encoding.to_lowercase()) => {}
                ("schema", _) => {
                    let remedy = "remove it, and write the schema before the table: table = \"sales.orders\"";
                    return Err(InvalidValue::new(
                        "has the option schema, which PostgreSQL does not know",
                        remedy,
                    ));
                }
                (name, _) => return Err(unknown_option(Some(name).filter(|_| !may_be_secret))),
            }
            may_be_secret |= name == "password";
        }
        Ok(options)
    }
}

fn set_file(
    file: &mut Option<PathBuf>,
    path: &str,
    option: &str,
    key: &str,
) -> Result<(), InvalidValue> {
    let path = jetsink_base::input::expand_home(path.as_ref()).into_owned();
    if file
        .replace(path.clone())
        .is_some_and(|other| other != path)
    {
        return Err(InvalidValue::new(
            format!("has the option {option}, and {key} names another file"),
            "remove one of them",
        ));
    }
    Ok(())
}

fn weak_mode() -> InvalidValue {
    InvalidValue::new(
        "has an sslmode that can send the password without encryption, or that does not exist",
        "write sslmode=verify-full, verify-ca, require or disable",
    )
}

fn unknown_option(name: Option<&str>) -> InvalidValue {
    let is_plain = |name: &&str| {
        name.len() <= 40
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphabetic() || byte == b'_')
    };
    match name.filter(is_plain) {
        Some(name) => InvalidValue::new(
            format!("has the option {name}, which jetsink does not support with this value"),
            "remove it",
        ),
        None => InvalidValue::new(
            "has an option that jetsink does not know",
            "remove it; in a password, write & as %26",
        ),
    }
}
