//! The URL of a sink: written as `url`, or kept like a password in `url_file`, `url_env` or
//! `url_credential`.
//!
//! Each of the last three keys names a *secret source*, which is read whenever the URL is needed.

use jetsink_base::error::chain;
use jetsink_base::secret::SecretSource;
use jetsink_base::secret_setting;
use jetsink_base::value::{Checks, InvalidValue, Mistake, Url};

secret_setting! {
    pub UrlSource, "the URL, instead of `url`": "url_file", "url_env", "url_credential"
}

/// The settings of a sink that has a URL.
pub trait UrlSettings {
    /// The table of the sink in the configuration.
    const SECTION: &'static str;
    /// A valid URL, for error messages.
    const EXAMPLE: &'static str;

    /// Returns the value of `url`, and the keys that can replace it.
    fn url_keys(&self) -> (&Url, &UrlSource);

    /// Checks a URL and the settings that depend on it, wherever the URL comes from.
    fn check_url(&self, url: &Url, checks: &mut Checks<'_>);

    /// Requires exactly one of the keys, and checks the URL. A secret source that cannot be read is
    /// accepted, because configurations are also checked on machines that lack their secrets.
    fn check_url_keys(&self, checks: &mut Checks<'_>) {
        let (inline_url, source) = self.url_keys();
        let Some(source) = source.source() else {
            if inline_url.is_not_set() {
                let remedy = format!("write it like \"{}\", or set url_file", Self::EXAMPLE);
                return checks.missing("url", &remedy);
            }
            return self.check_url(inline_url, checks);
        };
        let key = key_of(&source);
        if !inline_url.is_not_set() {
            let what = format!(
                "both {} and {} give the URL",
                checks.path_of("url"),
                checks.path_of(key)
            );
            return checks.refuse_together(&[key, "url"], what, "keep one of them");
        }
        if let Ok(url) = read(&source) {
            let (mistakes, warnings) = check_secret_url(self, &url, &source);
            mistakes
                .into_iter()
                .for_each(|InvalidValue { what, remedy }| checks.refuse(key, what, remedy));
            warnings
                .into_iter()
                .for_each(|warning| checks.warn(warning));
        }
    }

    /// Returns the URL. A file can change, so each call reads and checks it again.
    ///
    /// # Errors
    /// It cannot be read or used. The text names the key and the cause.
    fn current_url(&self) -> Result<Url, String> {
        let (inline_url, source) = self.url_keys();
        let Some(source) = source.source() else {
            return Ok(inline_url.clone());
        };
        let with_key = |cause: String| format!("{}.{}: {cause}", Self::SECTION, key_of(&source));
        let url = read(&source).map_err(with_key)?;
        match check_secret_url(self, &url, &source).0.first() {
            Some(InvalidValue { what, remedy }) => Err(with_key(format!("{what}; {remedy}"))),
            None => Ok(url),
        }
    }

    /// Returns the URL for display, without its secrets. If it cannot be read, returns its
    /// location.
    fn shown_url(&self) -> String {
        let (inline_url, source) = self.url_keys();
        let Some(source) = source.source() else {
            return inline_url.to_string();
        };
        self.current_url().map_or_else(
            |_| format!("the URL in {}", source.place()),
            |url| url.to_string(),
        )
    }
}

const fn key_of(source: &SecretSource) -> &'static str {
    match source {
        SecretSource::File(_) => "url_file",
        SecretSource::Environment(_) => "url_env",
        SecretSource::Credential(_) => "url_credential",
        SecretSource::Inline(_) => "url",
    }
}

/// Reads a URL from a secret source, and trims it: unlike a password, a URL never begins or ends
/// with white space.
fn read(source: &SecretSource) -> Result<Url, String> {
    Ok(source
        .read()
        .map_err(|error| chain(&error))?
        .expose()
        .trim()
        .to_owned()
        .into())
}

/// The mistakes and the warnings of a URL that is kept outside the configuration.
fn check_secret_url<S: UrlSettings + ?Sized>(
    settings: &S,
    url: &Url,
    source: &SecretSource,
) -> (Vec<InvalidValue>, Vec<String>) {
    let place = source.place();
    // A URL parser would drop the line breaks and join the lines.
    if url.is_not_set() || url.expose().contains(char::is_control) {
        let what = if url.is_not_set() {
            "is empty"
        } else {
            "has several lines or a control character"
        };
        let remedy = format!("write only the URL there, like {}", S::EXAMPLE);
        return (
            vec![InvalidValue::new(format!("{place} {what}"), remedy)],
            Vec::new(),
        );
    }
    let mut checks = Checks::new(S::SECTION, Vec::new());
    settings.check_url(url, &mut checks);
    let (mistakes, warnings) = checks.into_findings();
    let with_location = |Mistake { keys, wrong }| {
        let key = keys.into_iter().next().unwrap_or_default();
        InvalidValue::new(
            format!("with the URL in {place}, {key}: {}", wrong.what),
            wrong.remedy,
        )
    };
    (mistakes.into_iter().map(with_location).collect(), warnings)
}
