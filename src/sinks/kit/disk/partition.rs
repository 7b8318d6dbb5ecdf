//! The setting `partition`: a template that assigns each record to a subdirectory, on disk or in a
//! bucket.
//!
//! Version 0.1.0 named some directories differently: it escaped each `/` in the format of a time,
//! and in a bucket it kept the `_` at the start of a value. Sinks that recognize a message by its
//! directory also look in that *legacy* directory.

use std::borrow::Cow;

use jetsink_base::clock::Timestamp;
use jetsink_base::reason::ReasonCode;
use jetsink_base::value::Checks;
use jetsink_disposition::Refusal;
use jetsink_message::record::{Record, Template, TemplateError};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::name::{MAX_NAME_BYTES, escape, unescape};

/// Short names for frequent templates.
const SHORT_NAMES: [(&str, &str); 3] = [
    ("none", ""),
    ("subject", "{subject}"),
    ("day", "{timestamp:%Y-%m-%d}"),
];

/// How many directories a template can create in one directory. Without this limit, a template with
/// a new value for each message would fill the file system.
const MAX_DIRECTORIES: usize = 10_000;

/// How records are spread over directories: by a template with `/` between directories. `none`,
/// `subject` and `day` are short names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    text: String,
    /// One template for each level of directories.
    levels: Vec<Template>,
    /// The levels of the legacy directories.
    legacy_levels: Vec<Template>,
}

impl Default for Partition {
    fn default() -> Self {
        Self {
            text: "none".into(),
            levels: Vec::new(),
            legacy_levels: Vec::new(),
        }
    }
}

impl Partition {
    /// Reads a short name or a template.
    ///
    /// # Errors
    /// See [`TemplateError`].
    pub fn parse(text: &str) -> Result<Self, TemplateError> {
        let template = SHORT_NAMES
            .iter()
            .find(|(name, _)| *name == text)
            .map_or(text, |(_, template)| template);
        let legacy_levels = if template.is_empty() {
            Vec::new()
        } else {
            Template::parse(template)?.split('/')
        };
        let levels = legacy_levels.iter().flat_map(split_dates).collect();
        Ok(Self {
            text: text.to_owned(),
            levels,
            legacy_levels,
        })
    }

    /// Refuses a template with an empty level, and a constant text that is not a short name.
    pub fn check(&self, checks: &mut Checks<'_>) {
        let remedy = "write \"none\", \"subject\", \"day\", or a template such as \"{tokens[1]}/{timestamp:%Y-%m-%d}\"";
        if self.levels.iter().any(Template::is_empty) {
            checks.refuse("partition", "has a directory without a name", remedy);
        } else if !self.is_none()
            && !self.text.contains('{')
            && !SHORT_NAMES.iter().any(|(name, _)| *name == self.text)
        {
            checks.refuse("partition", "names one directory for all records", remedy);
        }
    }

    /// Returns the name of this setting if the template reads the payload.
    pub fn key_reading_body(&self) -> Option<String> {
        let reads_body = self.levels.iter().any(Template::reads_body);
        reads_body.then(|| "partition".to_owned())
    }

    /// Whether all records go to the base directory.
    pub const fn is_none(&self) -> bool {
        self.levels.is_empty()
    }

    /// Whether messages of the same time can go to different directories. Then a directory that
    /// fails stops only its own messages.
    pub fn separates_messages(&self) -> bool {
        self.levels.iter().any(Template::names_messages)
    }

    /// How many levels of directories there are.
    pub const fn depth(&self) -> usize {
        self.levels.len()
    }

    /// How many directories jetsink can create in one directory. The limit guards against values
    /// that producers choose, so it does not apply to a template that uses only the time.
    pub fn max_directories(&self) -> usize {
        if SHORT_NAMES.iter().any(|(name, _)| *name == self.text) || !self.separates_messages() {
            usize::MAX
        } else {
            MAX_DIRECTORIES
        }
    }

    /// The path of the directory for a message, below the base directory.
    ///
    /// # Errors
    /// The message lacks a value of the template, or a name would be too long.
    pub(crate) fn directory_of(&self, record: &Record) -> Result<String, Refusal> {
        self.path_of(&self.levels, record, |_, text| escape(text))
    }

    /// The legacy path of the partition at `path`. `None` if it is the same, or was too long to
    /// exist.
    pub fn legacy_directory(&self, path: &str) -> Option<String> {
        if self.levels.len() == self.legacy_levels.len() {
            return None;
        }
        let mut texts = path.split('/').map(unescape);
        let names = self.legacy_levels.iter().map(|level| {
            let name = escape(
                &texts
                    .by_ref()
                    .take(split_dates(level).len())
                    .collect::<Vec<_>>()
                    .join("/"),
            );
            (name.len() <= MAX_NAME_BYTES).then_some(name)
        });
        Some(names.collect::<Option<Vec<_>>>()?.join("/"))
    }

    /// The current and the legacy directory for messages with this timestamp, as far as the time
    /// determines them. The flag is true if more levels follow, so that a search must be recursive.
    pub fn directories_at(&self, stored_at: Timestamp) -> Vec<(String, bool)> {
        let mut directories = vec![
            directory_at(&self.levels, stored_at),
            directory_at(&self.legacy_levels, stored_at),
        ];
        directories.dedup();
        directories
    }

    /// Joins the levels. `name_of` turns the text of a level into the name of its directory.
    fn path_of(
        &self,
        levels: &[Template],
        record: &Record,
        name_of: fn(&Template, &str) -> String,
    ) -> Result<String, Refusal> {
        let mut path = String::new();
        let mut level_text = String::new();
        for level in levels {
            level_text.clear();
            level.fill(record, &mut level_text).map_err(|missing| {
                Refusal::by_sink(format!(
                    "{missing}, which partition = {:?} needs",
                    self.text
                ))
            })?;
            let name = name_of(level, &level_text);
            if name.len() > MAX_NAME_BYTES {
                return Err(Refusal {
                    reason: ReasonCode::NameTooLong,
                    detail: format!(
                        "the directory of this message would need a name of {} bytes; {MAX_NAME_BYTES} are possible",
                        name.len()
                    ),
                });
            }
            if !path.is_empty() {
                path.push('/');
            }
            path.push_str(&name);
        }
        Ok(path)
    }
}

/// Splits a level at the slashes of its time format, so that `%Y/%m/%d` makes three levels.
/// `dt=%Y/%m/%d` stays one level, since query engines read it as one column value. A format that
/// would make a directory without a name is not split either.
fn split_dates(level: &Template) -> Vec<Template> {
    let levels = level.split_with_time_formats('/');
    let is_column = |level: &Template| level.to_string().contains('=');
    let is_one_value = levels.first().is_some_and(is_column) && !levels.iter().all(is_column);
    if is_one_value || levels.iter().any(Template::is_empty) {
        vec![level.clone()]
    } else {
        levels
    }
}

/// Escapes the text of a level, and each `=` that can come from a message.
fn escape_for_table(level: &Template, text: &str) -> String {
    let literal_equals_signs = if level.quotes_messages() {
        level.prefix()
    } else {
        text
    }
    .matches('=')
    .count();
    escape(text)
        .replace('=', "%3D")
        .replacen("%3D", "=", literal_equals_signs)
}

/// Returns the path of the leading levels that the time alone determines, and whether further
/// levels follow.
fn directory_at(levels: &[Template], stored_at: Timestamp) -> (String, bool) {
    let names: Vec<_> = levels
        .iter()
        .map_while(|level| level.at(stored_at))
        .map(|name| escape(&name))
        .collect();
    (names.join("/"), names.len() < levels.len())
}

impl Partition {
    /// Like [`directory_of`](Self::directory_of), for directories that query engines read as a
    /// table. Those read `name=value` as a column, and skip a directory that begins with `_`. So
    /// both characters are escaped where they come from a message.
    pub fn table_directory_of(&self, record: &Record) -> Result<String, Refusal> {
        self.path_of(&self.levels, record, |level, text| {
            let name = escape_for_table(level, text);
            match name.strip_prefix('_') {
                Some(rest) if level.quotes_messages() && level.prefix().is_empty() => {
                    format!("%5F{rest}")
                }
                Some(_) | None => name,
            }
        })
    }

    /// As [`table_directory_of`](Self::table_directory_of), for the legacy directory, which is
    /// usually the same.
    pub fn legacy_table_directory_of(&self, record: &Record) -> Option<String> {
        self.path_of(&self.legacy_levels, record, escape_for_table)
            .ok()
    }

    /// The names of the levels with the form `name=value`.
    pub fn columns(&self) -> impl Iterator<Item = &str> {
        self.levels
            .iter()
            .filter_map(|level| Some(level.prefix().split_once('=')?.0))
    }

    /// Whether all messages of one second have the same directory.
    pub fn keeps_seconds_together(&self) -> bool {
        !self.separates_messages()
            && self.directories_at(Timestamp(0)) == self.directories_at(Timestamp(999_999_999))
    }
}

impl Serialize for Partition {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for Partition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

impl JsonSchema for Partition {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Partition".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        Template::json_schema(generator)
    }
}

#[cfg(test)]
mod tests {
    use jetsink_message::envelope::builder::envelope;

    use super::*;

    #[test]
    fn only_directories_that_producers_name_are_limited() {
        let limit = |text| Partition::parse(text).unwrap().max_directories();
        assert_eq!(limit("{timestamp:%Y-%m-%dT%H}"), usize::MAX);
        assert_eq!(limit("{tokens[1]}/{timestamp:%Y}"), MAX_DIRECTORIES);
    }

    #[test]
    fn no_message_chooses_a_directory_outside() {
        let directory = |partition: &str, subject: &str| {
            let message = envelope(1)
                .subject(subject)
                .payload(r#"{"region":"../../etc"}"#)
                .build();
            Partition::parse(partition)
                .unwrap()
                .directory_of(&Record::new(message))
                .map_err(|refusal| refusal.reason)
        };
        assert_eq!(directory("none", "a"), Ok(String::new()));
        assert_eq!(directory("subject", "a/b.c"), Ok("a%2Fb.c".into()));
        assert_eq!(
            directory("{tokens[0]}/region={payload.region}", ".a"),
            Ok("%/region=..%2F..%2Fetc".into())
        );
        assert_eq!(
            directory("{payload.zone}", "a"),
            Err(ReasonCode::SinkRefused)
        );
        assert_eq!(
            directory("{subject}", &"a".repeat(300)),
            Err(ReasonCode::NameTooLong)
        );
    }

    #[test]
    fn a_slash_in_the_format_of_a_time_separates_directories() {
        let mut message = envelope(1).subject(".a/b").build();
        message.stored_at =
            jetsink_base::clock::Timestamp::from_rfc3339("2026-12-26T04:00:00Z").unwrap();
        let message = Record::new(message);
        for (template, directory, former) in [
            ("{timestamp:%Y/%m/%d}", "2026/12/26", Some("2026%2F12%2F26")),
            (
                "{subject}/{timestamp:%Y/.%m}{subject}",
                "%2Ea%2Fb/2026/%2E12.a%2Fb",
                Some("%2Ea%2Fb/2026%2F.12.a%2Fb"),
            ),
            (
                "{timestamp:y=%Y/m=%m}",
                "y=2026/m=12",
                Some("y=2026%2Fm=12"),
            ),
            (
                "{timestamp:%Y/../..}",
                "2026/%2E./%2E.",
                Some("2026%2F..%2F.."),
            ),
            ("dt={timestamp:%Y/%m/%d}", "dt=2026%2F12%2F26", None),
            ("{timestamp:%Y/}", "2026%2F", None),
            ("{timestamp:%Y}/{timestamp:%m}", "2026/12", None),
        ] {
            let partition = Partition::parse(template).unwrap();
            assert_eq!(partition.directory_of(&message).unwrap(), directory);
            assert_eq!(
                partition.legacy_directory(directory).as_deref(),
                former,
                "{template}"
            );
            let mut checks = Checks::default();
            partition.check(&mut checks);
            assert_eq!(checks.into_findings().0, [], "{template}");
        }
    }

    #[test]
    fn a_text_that_names_no_directories_is_refused() {
        for (text, mistakes) in [
            ("none", 0),
            ("day", 0),
            ("{subject}", 0),
            ("dya", 1),
            ("/{subject}", 1),
            ("{subject}/", 1),
        ] {
            let mut checks = Checks::default();
            Partition::parse(text).unwrap().check(&mut checks);
            assert_eq!(checks.into_findings().0.len(), mistakes, "{text}");
        }
    }
}
