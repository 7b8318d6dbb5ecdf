//! Which language a configuration is written in.

use std::path::Path;

use jetsink_base::value::InvalidValue;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Language {
    Toml,
    Yaml,
    Json,
}

impl Language {
    /// The language that the extension names; else the one that the text begins in; else TOML.
    ///
    /// # Errors
    /// The text is in another language than the extension says.
    pub(super) fn choose(path: &Path, text: &str) -> Result<Self, InvalidValue> {
        match (Self::of_name(path), Self::of_text(text)) {
            // JSON is a subset of YAML.
            (Some(Self::Yaml), Some(Self::Json)) => Ok(Self::Yaml),
            (Some(named), Some(found)) if named != found => Err(InvalidValue::new(
                format!(
                    "the text begins as {}, but the file name says {}",
                    found.name(),
                    named.name()
                ),
                format!(
                    "name the file .{}, or write {}",
                    found.name().to_lowercase(),
                    named.name()
                ),
            )),
            (named, found) => Ok(named.or(found).unwrap_or(Self::Toml)),
        }
    }

    fn of_name(path: &Path) -> Option<Self> {
        match path.extension()?.to_ascii_lowercase().to_str()? {
            "toml" => Some(Self::Toml),
            "yaml" | "yml" => Some(Self::Yaml),
            "json" => Some(Self::Json),
            _ => None,
        }
    }

    /// The first line that is not a comment tells the languages apart.
    fn of_text(text: &str) -> Option<Self> {
        let line = text
            .lines()
            .map(str::trim)
            .find(|line| !line.is_empty() && !line.starts_with('#'))?;
        if line.starts_with("---") || line.starts_with("%YAML") {
            return Some(Self::Yaml);
        }
        match line.chars().find(|sign| "{[=:".contains(*sign))? {
            '{' if line.starts_with('{') => Some(Self::Json),
            '[' if line.starts_with('[') => Some(Self::Toml),
            '=' => Some(Self::Toml),
            ':' => Some(Self::Yaml),
            _ => None,
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Toml => "TOML",
            Self::Yaml => "YAML",
            Self::Json => "JSON",
        }
    }
}
