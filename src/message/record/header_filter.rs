//! Keeps credentials out of the destinations (docs/reference/formats.md#credentials-in-headers).

use std::borrow::Cow;

use jetsink_base::secret::{ACCESS_HEADERS, names_credential};

use crate::envelope::Headers;

/// Which headers a destination gets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum HeaderFilter {
    #[default]
    All,
    /// Leaves out the usual headers that give access, unless they are `kept`. A name that only looks
    /// like a credential's stays, so that a restore gives the original message.
    WithoutAccess { kept: Vec<String> },
    /// Leaves out the names that look like those of credentials, unless they are `kept`.
    WithoutCredentials { kept: Vec<String> },
}

impl HeaderFilter {
    /// The filter of a sink with these `keep_headers`.
    pub fn keeping(names: &[String]) -> Self {
        Self::WithoutCredentials {
            kept: names.to_vec(),
        }
    }

    /// The filter of files or objects with these `keep_headers`.
    pub fn of_archive(names: &[String]) -> Self {
        Self::WithoutAccess {
            kept: names.to_vec(),
        }
    }

    pub fn omits(&self, name: &str) -> bool {
        let is_named = |other: &str| other.eq_ignore_ascii_case(name);
        let (is_credential, kept) = match self {
            Self::All => return false,
            Self::WithoutAccess { kept } => (ACCESS_HEADERS.into_iter().any(is_named), kept),
            Self::WithoutCredentials { kept } => (names_credential(name), kept),
        };
        is_credential && !kept.iter().any(|kept| is_named(kept))
    }

    pub fn apply<'a>(&self, headers: &'a Headers) -> Cow<'a, Headers> {
        if !headers.iter().any(|(name, _)| self.omits(name)) {
            return Cow::Borrowed(headers);
        }
        let mut passed = Headers::new();
        for (name, value) in headers.iter().filter(|(name, _)| !self.omits(name)) {
            passed.append(name, value.clone());
        }
        Cow::Owned(passed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_left_out_unless_they_are_kept() {
        let mut headers = Headers::new();
        for name in ["Authorization", "Tag", "X-Auth-Token", "Token-Count"] {
            headers.append(name, "1");
        }
        let kept = |name: &str| [name.to_owned()];
        for (filter, expected) in [
            (
                HeaderFilter::keeping(&kept("token-count")),
                "Tag Token-Count",
            ),
            (
                HeaderFilter::of_archive(&[]),
                "Tag X-Auth-Token Token-Count",
            ),
            (
                HeaderFilter::of_archive(&kept("authorization")),
                "Authorization Tag X-Auth-Token Token-Count",
            ),
        ] {
            let filtered = filter.apply(&headers);
            let names = Vec::from_iter(filtered.iter().map(|(name, _)| name));
            assert_eq!(names.join(" "), expected);
        }
        assert_eq!(*HeaderFilter::All.apply(&headers), headers);
    }
}
