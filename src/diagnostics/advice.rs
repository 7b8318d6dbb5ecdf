//! Advice as data, and its words for a pipeline of flags or of a file.

use std::path::Path;

use jetsink_base::text::shell_word;

use super::FlagCommands;

/// What a user should do. Its words can depend on the [`PipelineForm`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Advice {
    /// A sentence that suits every pipeline.
    Plain(&'static str),
    /// A sentence that names the place of the sink's address between its two parts.
    AboutAddress(&'static str, &'static str),
    /// Give a setting this value, and configure each of `columns` with the value of the same name.
    Set {
        key: String,
        value: &'static str,
        columns: Vec<&'static str>,
    },
    /// Take the names of the configured columns from these.
    ChooseColumns(Vec<String>),
    /// Run the command that proposes columns for the existing table.
    ProposeColumns,
}

/// How the user has described a pipeline.
#[derive(Clone, Copy, Debug)]
pub enum PipelineForm<'a> {
    Flags(&'a FlagCommands),
    /// A configuration, with its path if it is a TOML file.
    File(Option<&'a Path>),
}

impl Advice {
    /// The words for a pipeline of this form. Each command has a line of its own.
    pub fn render(&self, form: PipelineForm<'_>) -> String {
        use PipelineForm::{File, Flags};

        match (self, form) {
            (Self::Plain(sentence), _) => (*sentence).to_owned(),
            (Self::AboutAddress(before, after), Flags(_)) => format!("{before}--to{after}"),
            (Self::AboutAddress(before, after), File(_)) => format!("{before}[sink]{after}"),
            (
                Self::Set {
                    key,
                    value,
                    columns,
                },
                Flags(commands),
            ) => {
                let mut text = format!("{}:\n  {}", commands.instruction, commands.run);
                text.extend(columns.iter().map(|name| format!(" --column {name}")));
                format!("{text} --set {key}={value}")
            }
            (
                Self::Set {
                    key,
                    value,
                    columns,
                },
                File(_),
            ) => {
                let mut text = format!("set {key} = {value}");
                if !columns.is_empty() {
                    text.push_str(", and add these lines to columns:");
                    text.extend(
                        columns
                            .iter()
                            .map(|name| format!("\n  {name} = \"{name}\"")),
                    );
                }
                text
            }
            (Self::ChooseColumns(names), Flags(_)) => {
                format!("In --column NAME=VALUE, choose from: {}", names.join(", "))
            }
            (Self::ChooseColumns(names), File(_)) => {
                format!("In the setting columns, choose from: {}", names.join(", "))
            }
            (Self::ProposeColumns, Flags(commands)) => {
                format!("{}:\n  {}", commands.instruction, commands.run_proposal)
            }
            (Self::ProposeColumns, File(path)) => {
                let file = shell_word(&path.unwrap_or_else(|| Path::new("FILE")).to_string_lossy());
                format!("run this, and start jetsink again:\n  jetsink columns -c {file} >> {file}")
            }
        }
    }
}

/// A remedy in the form in which it follows a semicolon.
pub(super) fn as_clause(remedy: &str) -> String {
    let mut characters = remedy.trim_end_matches('.').chars();
    let first = characters.next().map(|first| first.to_ascii_lowercase());
    first.into_iter().chain(characters).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clause_keeps_the_capitals_of_names() {
        assert_eq!(as_clause("Check the DNS."), "check the DNS");
    }

    #[test]
    fn each_advice_has_words_for_flags_and_for_a_file() {
        let commands = FlagCommands {
            run: "RUN".into(),
            run_proposal: "RUN PROPOSAL".into(),
            instruction: "run".into(),
        };
        let setting = Advice::Set {
            key: "a.b".into(),
            value: "true",
            columns: vec!["subject"],
        };
        for (advice, for_flags, for_file) in [
            (Advice::Plain("Wait."), "Wait.", "Wait."),
            (
                Advice::AboutAddress("Check ", "."),
                "Check --to.",
                "Check [sink].",
            ),
            (
                setting,
                "run:\n  RUN --column subject --set a.b=true",
                "set a.b = true, and add these lines to columns:\n  subject = \"subject\"",
            ),
            (
                Advice::ChooseColumns(vec!["id".into(), "total".into()]),
                "In --column NAME=VALUE, choose from: id, total",
                "In the setting columns, choose from: id, total",
            ),
            (
                Advice::ProposeColumns,
                "run:\n  RUN PROPOSAL",
                "run this, and start jetsink again:\n  jetsink columns -c a.toml >> a.toml",
            ),
        ] {
            assert_eq!(advice.render(PipelineForm::Flags(&commands)), for_flags);
            let file = PipelineForm::File(Some(Path::new("a.toml")));
            assert_eq!(advice.render(file), for_file);
        }
    }
}
