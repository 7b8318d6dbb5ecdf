//! Keeps credentials out of the destinations that people query. An archive has all headers, so that
//! a restore gives the original message.

use std::borrow::Cow;

use jetsink_base::secret::names_credential;

use crate::envelope::Headers;

/// Which headers a destination gets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum HeaderFilter {
    #[default]
    All,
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

    pub fn omits(&self, name: &str) -> bool {
        match self {
            Self::All => false,
            Self::WithoutCredentials { kept } => {
                names_credential(name) && !kept.iter().any(|kept| kept.eq_ignore_ascii_case(name))
            }
        }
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
        let filtered = HeaderFilter::keeping(&["token-count".to_owned()]).apply(&headers);
        let names = Vec::from_iter(filtered.iter().map(|(name, _)| name));
        assert_eq!(names, ["Tag", "Token-Count"]);
        assert_eq!(*HeaderFilter::All.apply(&headers), headers);
    }
}
