//! What chooses the destination of a command besides its words: its variables and its working
//! directory.

use std::path::{Path, PathBuf};

use super::ExecSettings;

/// An argument with such an extension is the program of an interpreter, and holds no data.
const SCRIPT_EXTENSIONS: [&str; 9] = ["jar", "js", "lua", "mjs", "php", "pl", "py", "rb", "sh"];

impl ExecSettings {
    /// The setting `environment` as one text, which must never be shown.
    pub(crate) fn variables(&self) -> String {
        let variables = self.environment.iter();
        let lines = variables.map(|(name, value)| format!("{name}={value}"));
        lines.collect::<Vec<_>>().join("\n")
    }

    /// The working directory, if an argument seems to name a file relative to it.
    pub(crate) fn directory_of_arguments(&self) -> Option<PathBuf> {
        let mut arguments = self.command.iter().skip(1);
        arguments
            .any(|argument| is_relative_file(argument))
            .then(|| std::env::current_dir().ok())?
    }
}

fn is_relative_file(argument: &str) -> bool {
    let value = argument.rsplit('=').next().unwrap_or_default();
    let is_plain = |sign: char| sign.is_alphanumeric() || "._-/".contains(sign);
    let path = Path::new(value);
    let extension = path.extension().and_then(|extension| extension.to_str());
    let is_data = |extension: &str| {
        extension.starts_with(char::is_alphabetic) && !SCRIPT_EXTENSIONS.contains(&extension)
    };
    value.chars().all(is_plain) && path.is_relative() && extension.is_some_and(is_data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relative_data_file_counts_but_no_script_url_or_number() {
        for file in ["orders.db", "./out/a.txt", "--db=../orders.db"] {
            assert!(is_relative_file(file), "{file}");
        }
        for other in [
            "/srv/a.db",
            "plugin.py",
            "http://a.org/b.c",
            "0.5",
            ".id",
            "-v",
            "cat >> a.txt",
        ] {
            assert!(!is_relative_file(other), "{other}");
        }
    }
}
