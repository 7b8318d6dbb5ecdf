//! The name by which a user accepts a destination, as in `destination_changed:https://example.com`.
//! Users keep its beginnings in their files, so its form must not change.

use std::fmt;

use jetsink_base::secret::Secret;
use jetsink_base::value::Url;
use url::Position;

/// A name is cut at these characters.
const SEPARATORS: [char; 4] = ['/', '?', '&', ' '];

/// `Display` shows the beginning that certainly has no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DestinationName {
    server: String,
    shown: String,
    whole: Secret,
}

impl DestinationName {
    /// `within` names the table or the topic at the `server`, and can be empty. Neither has a secret.
    pub fn new(server: &str, within: &str) -> Self {
        let shown = join(server, within);
        Self {
            server: server.to_owned(),
            whole: Secret::new(shown.clone()),
            shown,
        }
    }

    /// The program is shown, and its arguments are not.
    pub fn of_command(shown_program: &str, command: &[String]) -> Self {
        let arguments = command.iter().skip(1).map(|word| format!(" {word}"));
        Self {
            whole: Secret::new(format!("{shown_program}{}", String::from_iter(arguments))),
            ..Self::new(shown_program, "")
        }
    }

    /// `None` if no part of the URL can be shown.
    pub fn of_url(url: &Url, within: &str) -> Option<Self> {
        let server = url.origin()?;
        let (shown, place) = match url.shown_path() {
            Some(path) => {
                let place = join(&server, path);
                (join(&place, within), place)
            }
            None => {
                let parsed = url::Url::parse(url.expose()).ok()?;
                let rest = &parsed[Position::BeforePath..Position::AfterQuery];
                (server.clone(), format!("{server}{rest}"))
            }
        };
        Some(Self {
            whole: Secret::new(join(&place, within)),
            server,
            shown,
        })
    }

    /// The name of everything at the same server.
    pub fn of_server(&self) -> Self {
        Self::new(&self.server, "")
    }

    /// Whether the name begins with this text, which does not end within one of its parts.
    pub fn begins_with(&self, beginning: &str) -> bool {
        let Some(rest) = self.whole.expose().strip_prefix(beginning) else {
            return false;
        };
        let ends_part =
            rest.is_empty() || rest.starts_with(SEPARATORS) || beginning.ends_with(SEPARATORS);
        (ends_part && !beginning.is_empty()) || beginning == self.server
    }
}

fn join(place: &str, part: &str) -> String {
    let needs_slash = !part.is_empty() && !place.ends_with(['/', ':']);
    format!("{place}{}{part}", if needs_slash { "/" } else { "" })
}

impl fmt::Display for DestinationName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.shown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_url(url: &str, within: &str) -> DestinationName {
        DestinationName::of_url(&url.to_owned().into(), within).unwrap()
    }

    #[test]
    fn a_name_shows_no_login_and_no_path_that_can_be_secret() {
        let command = ["curl".to_owned(), "--user=a:b".to_owned()];
        for (name, shown) in [
            (of_url("https://u:p@a.test/T0/x?k=1", ""), "https://a.test"),
            (of_url("http://a.test:81", ""), "http://a.test:81"),
            (
                of_url("postgres://u:p@db/shop", "t"),
                "postgres://db/shop/t",
            ),
            (of_url("mqtt://a.test", "b/c"), "mqtt://a.test/b/c"),
            (DestinationName::of_command("curl", &command), "curl"),
            (DestinationName::new("stream:", "A/b"), "stream:A/b"),
        ] {
            assert_eq!(name.to_string(), shown);
            assert!(name.begins_with(shown), "{shown}");
            assert!(name.begins_with(&name.of_server().to_string()), "{shown}");
        }
    }

    #[test]
    fn a_beginning_counts_only_in_whole_parts() {
        let name = of_url("https://a.test/v2/orders?code=DE", "");
        for (beginning, expected) in [
            ("https://a.test/", true),
            ("https://a.test/v2", true),
            ("https://a.test/v2/orders?code=DE", true),
            ("https://a.test/v", false),
            ("https://a.test/v1", false),
            ("https://a", false),
            ("", false),
        ] {
            assert_eq!(name.begins_with(beginning), expected, "{beginning}");
        }
        for other in ["https://a.test.evil.test/v2", "https://a.test:8443/v2"] {
            assert!(!of_url(other, "").begins_with("https://a.test"), "{other}");
        }
    }
}
