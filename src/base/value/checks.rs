//! The check of a section's values: everything that is wrong, each with its key and the remedy.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{InvalidValue, duration, instance, is_not_set};
use crate::derived_durable::{is_derived, position_advice};
use crate::input::expand_home;

/// Collects what is wrong in one section. Keys are those of the section, without its name.
#[derive(Debug, Default)]
pub struct Checks<'a> {
    section: &'a str,
    written: Vec<&'a str>,
    instance: Option<&'a str>,
    /// What stands for `{partition}`; `None` without partitions.
    partition: Option<&'a str>,
    without_bodies: bool,
    pipeline: Option<PipelineValues>,
    /// What follows the remedy for a mistake with which a line can have run.
    position_advice: String,
    mistakes: Vec<Mistake>,
    warnings: Vec<String>,
    /// Those of the `warnings` that concern a variable of the process.
    pub environment_warnings: Vec<String>,
}

/// What a sink's settings can depend on, outside their own table.
#[derive(Clone, Debug)]
pub struct PipelineValues {
    pub stream: String,
    /// `consumer.durable`, which all partitions of the pipeline share.
    pub durable: String,
    /// The transform can mark messages as deletes.
    pub makes_deletes: bool,
    /// `delivery.retry.max`.
    pub max_retry_delay: Duration,
}

/// A value that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistake {
    /// The key with the value, or several keys that do not fit together.
    pub keys: Vec<String>,
    /// What is wrong, and what to do.
    pub wrong: InvalidValue,
}

impl<'a> Checks<'a> {
    /// For the section of this name, in which these keys and tables are written.
    #[must_use]
    pub fn new(section: &'a str, written: Vec<&'a str>) -> Self {
        Self {
            section,
            written,
            ..Self::default()
        }
    }

    /// Prepares the checks for a sink. `instance` replaces `{instance}`. `without_bodies`: the durable delivers headers only.
    #[must_use]
    pub fn for_sink(self, instance: Option<&'a str>, without_bodies: bool) -> Self {
        Self {
            instance,
            without_bodies,
            ..self
        }
    }

    /// Lets `partition` replace `{partition}` wherever `{instance}` is replaced.
    pub fn for_partition(self, partition: Option<&'a str>) -> Self {
        Self { partition, ..self }
    }

    /// Names the pipeline of the sink. The name of its durable can depend on the values.
    pub fn for_pipeline(mut self, pipeline: PipelineValues) -> Self {
        if is_derived(&pipeline.durable) {
            self.position_advice = position_advice(&pipeline.durable);
        }
        self.pipeline = Some(pipeline);
        self
    }

    /// `None` unless a sink is checked as part of a configuration.
    pub const fn pipeline(&self) -> Option<&PipelineValues> {
        self.pipeline.as_ref()
    }

    /// Refuses a `demand` for TLS that the endpoint in `key` would overrule.
    pub fn refuse_plain_endpoint(&mut self, key: &str, demand: &str, remedy: &str) {
        self.refuse(
            key,
            format!("the connection would have no TLS, although {demand} asks for it"),
            format!("{remedy}, or remove {demand}{}", self.position_advice),
        );
    }

    /// The whole path of a key, for texts that name it.
    #[must_use]
    pub fn path_of(&self, key: &str) -> String {
        if self.section.is_empty() {
            key.to_owned()
        } else if key.is_empty() {
            self.section.to_owned()
        } else {
            format!("{}.{key}", self.section)
        }
    }

    /// The keys and tables that someone has written, in the order of the file.
    #[must_use]
    pub fn written(&self) -> &[&'a str] {
        &self.written
    }

    /// Whether someone has written this key, or a key in this table.
    #[must_use]
    pub fn is_written(&self, key: &str) -> bool {
        let is_within = |written: &str| {
            written
                .strip_prefix(key)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        self.written.iter().any(|written| is_within(written))
    }

    /// Notes a mistake.
    pub fn refuse(&mut self, key: &str, what: impl Into<String>, remedy: impl Into<String>) {
        self.refuse_together(&[key], what, remedy);
    }

    /// Notes that the values of several keys do not fit together. The message names the first one that is written.
    pub fn refuse_together(
        &mut self,
        keys: &[&str],
        what: impl Into<String>,
        remedy: impl Into<String>,
    ) {
        let keys = keys.iter().map(|key| self.path_of(key)).collect();
        self.mistakes.push(Mistake {
            keys,
            wrong: InvalidValue::new(what, remedy),
        });
    }

    /// Notes a mistake in the values of these keys, unless the condition holds.
    pub fn require(&mut self, holds: bool, keys: &[&str], what: &str, remedy: &str) {
        if !holds {
            self.refuse_together(keys, what, remedy);
        }
    }

    /// Refuses each text in the list `key` that is not the exact name of one header.
    pub fn header_names(&mut self, key: &str, names: &[String]) {
        let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b":,\"{}".contains(&byte);
        for (index, name) in names.iter().enumerate() {
            let key = format!("{key}[{index}]");
            if name.contains('*') {
                let what = "has a *, but header names cannot have wildcards";
                self.refuse(&key, what, "list each header");
            } else if !name.bytes().all(is_allowed) {
                self.refuse(
                    &key,
                    "is not the name of a header",
                    "list each name alone, in visible ASCII characters without a colon, a comma, quotes or braces",
                );
            }
        }
    }

    /// Notes that a required key is missing.
    pub fn missing(&mut self, key: &str, remedy: &str) {
        self.refuse(key, "is missing", remedy);
    }

    /// Adds a warning: a value is allowed, but could be a mistake.
    pub fn warn(&mut self, text: impl Into<String>) {
        self.warnings.push(text.into());
    }

    /// Adds a warning about a variable. A process with several pipelines gives it only once.
    pub fn warn_of_environment(&mut self, text: &str) {
        self.warn(text);
        self.environment_warnings.push(text.to_owned());
    }

    /// Requires a path, and replaces `{instance}` and a leading `~` in it.
    pub fn path(&mut self, key: &str, path: &mut PathBuf, remedy: &str) {
        if is_not_set(path) {
            self.missing(key, remedy);
            return;
        }
        let mut text = path.to_string_lossy().into_owned();
        self.replace_instance(key, &mut text);
        let text = expand_home(Path::new(&text)).to_string_lossy().into_owned();
        if text.starts_with(['~', '$']) {
            self.refuse(
                key,
                "begins with a character that only a shell expands",
                "write the absolute path",
            );
        }
        if text
            .split_once("://")
            .is_some_and(|(scheme, _)| !scheme.contains('/'))
        {
            self.refuse(
                key,
                "is a local path, but looks like a URL",
                "write a path, or choose another sink.type; to keep these local files, put ./ in front",
            );
        }
        *path = text.into();
    }

    /// Replaces `{instance}` in a text by `JETSINK_INSTANCE` or the host name, and `{partition}` by
    /// the number of the partition.
    pub fn replace_instance(&mut self, key: &str, text: &mut String) {
        match instance::expand_with_partition(text, self.instance, self.partition) {
            Ok(expanded) => *text = expanded,
            Err(InvalidValue { what, remedy }) => self.refuse(key, what, remedy),
        }
    }

    /// What stands for `{partition}`; `None` without partitions.
    pub const fn partition(&self) -> Option<&'a str> {
        self.partition
    }

    /// Requires a duration of at least `least`.
    pub fn at_least(&mut self, key: &str, value: impl Into<Duration>, least: Duration) {
        let value = value.into();
        if value < least {
            let (value, least) = (duration::format(value), duration::format(least));
            self.refuse(
                key,
                format!("{value} is too short"),
                format!("write \"{least}\" or more"),
            );
        }
    }

    /// Requires a text without white space at its ends, since jetsink compares the text with trimmed texts.
    pub fn trimmed(&mut self, key: &str, text: &str) {
        if text.trim() != text {
            self.refuse(
                key,
                "begins or ends with white space: it could never match",
                "remove it",
            );
        }
    }

    /// Checks a section with `enabled` and `rules`, so that nobody relies on a check that has no effect. Rules turn
    /// their section on, so it is off beside them only if `enabled = false` is written.
    pub fn switch(&mut self, enabled: bool, has_rules: bool) {
        let section = self.section;
        if !enabled && has_rules {
            self.refuse_together(
                &["rules", "enabled"],
                format!("there are rules, but {section} is off, so jetsink would ignore them"),
                format!("remove {section}.enabled, or remove the rules"),
            );
        }
        if enabled && !has_rules {
            self.refuse_together(
                &["enabled", "rules"],
                format!("{section} is on without a rule, so no message would match a rule"),
                format!("add [[{section}.rules]], or set {section}.enabled = false"),
            );
        }
    }

    /// Call this when the value of `key` means that only message bodies are stored. A durable with headers only has none.
    pub fn needs_bodies(&mut self, key: &str, instead: &str) {
        if self.without_bodies {
            self.refuse(
                key,
                "a headers-only durable gives no payloads to store",
                format!("set {instead}, or consumer.headers_only = \"refused\""),
            );
        }
    }

    /// Everything that is wrong, and the warnings.
    #[must_use]
    pub fn into_findings(self) -> (Vec<Mistake>, Vec<String>) {
        (self.mistakes, self.warnings)
    }
}
