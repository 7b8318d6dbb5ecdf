//! The `[sink]` table, made from the list of sinks in `mod.rs`.

/// Declares the sinks. The first one is the default.
macro_rules! sinks {
    ($default:ident: $settings:ty, $($(#[$condition:meta])* $name:ident: $others:ty,)*) => {
        $crate::sinks::registry::sinks!(@all $default, $default: $settings, $($(#[$condition])* $name: $others,)*);
    };
    (@all $default:ident, $($(#[$condition:meta])* $name:ident: $settings:ty,)*) => {
        /// Where jetsink stores messages.
        #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        #[serde(default, deny_unknown_fields)]
        pub struct SinkTable {
            /// The sink to use. Its settings are in the table of the same name.
            #[serde(rename = "type")]
            pub kind: SinkType,
            #[serde(skip)]
            none: $crate::sinks::absent::NoSink,
            $(
                #[doc = concat!("Settings of the ", stringify!($name), " sink.")]
                // Empty, so that the schema keeps the doc comment of the sink's settings type.
                #[schemars(description = "")]
                $(#[$condition])*
                pub $name: $settings,
            )*
        }

        /// The name of a sink.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        #[expect(non_camel_case_types, reason = "a variant is the name that stands in the configuration")]
        pub enum SinkType {
            $(
                #[doc = concat!("The ", stringify!($name), " sink.")]
                $(#[$condition])*
                $name,
            )*
            /// The pipeline only watches its durable. No configuration can name this.
            #[serde(skip)]
            none,
        }

        impl Default for SinkType {
            fn default() -> Self {
                Self::$default
            }
        }

        impl SinkTable {
            /// Every sink of this build.
            pub const NAMES: &'static [&'static str] = &[$($(#[$condition])* stringify!($name),)*];

            /// What to do about a sink that this build leaves out. Its Cargo feature has its name.
            pub(crate) fn remedy_if_left_out(name: &str) -> Option<String> {
                let is_left_out = [$(stringify!($name),)*].contains(&name) && !Self::NAMES.contains(&name);
                is_left_out.then(|| format!(
                    "this build has no {name} sink: use a package or the image, or build with `--features {name}`"
                ))
            }

            /// The name of the chosen sink.
            #[must_use]
            pub const fn name(&self) -> &'static str {
                match self.kind {
                    $($(#[$condition])* SinkType::$name => stringify!($name),)*
                    SinkType::none => $crate::sinks::NO_SINK,
                }
            }

            /// The settings of the chosen sink.
            #[must_use]
            pub fn chosen(&self) -> &dyn SinkSettings {
                match self.kind {
                    $($(#[$condition])* SinkType::$name => &self.$name,)*
                    SinkType::none => &self.none,
                }
            }

            /// The whole paths of the keys for which the chosen sink takes a value from the payload.
            pub(crate) fn keys_reading_body(&self) -> Vec<String> {
                let keys = self.chosen().keys_reading_body().into_iter();
                keys.map(|key| format!("sink.{}.{key}", self.name())).collect()
            }

            /// The name and the form of each sink that `--to` can name.
            pub(crate) fn shorthands(&self) -> Vec<(&'static str, Shorthand)> {
                let all = [$($(#[$condition])* (stringify!($name), self.$name.shorthand()),)*];
                all.into_iter().filter_map(|(name, shorthand)| Some((name, shorthand?))).collect()
            }

            /// The settings of the chosen sink, to change them.
            pub fn chosen_mut(&mut self) -> &mut dyn SinkSettings {
                match self.kind {
                    $($(#[$condition])* SinkType::$name => &mut self.$name,)*
                    SinkType::none => &mut self.none,
                }
            }
        }
    };
}

pub(in crate::sinks) use sinks;

impl super::SinkTable {
    /// The table of a pipeline without a sink.
    pub(crate) fn absent() -> Self {
        Self {
            kind: super::SinkType::none,
            ..Self::default()
        }
    }

    /// Whether each batch becomes a file of its own in a local directory.
    pub(crate) fn writes_local_objects(&self) -> bool {
        #[cfg(feature = "object_store")]
        if self.kind == super::SinkType::object_store {
            return self.object_store.directory.is_some();
        }
        false
    }

    /// If the sink runs a command for each message, says what that command gets.
    pub(crate) fn input_of_command(&self) -> Option<&'static str> {
        let runs_commands = self.kind == super::SinkType::exec && self.exec.each_message;
        runs_commands.then_some(
            "The command gets the payload on standard input, and only the variables PATH, HOME and MESSAGE_*;\n\
             sink.exec.pass_environment adds others.",
        )
    }

    /// If the sink writes to a search index, says how to get searchable fields, or how to handle deletes.
    pub(crate) fn search_advice(&self) -> Option<&'static str> {
        #[cfg(feature = "elasticsearch")]
        if self.kind == super::SinkType::elasticsearch {
            return self.elasticsearch.search_advice();
        }
        None
    }

    /// What a repair can spoil, because the destination removes or merges rows by itself.
    #[cfg_attr(
        not(feature = "clickhouse"),
        expect(clippy::unused_async, reason = "only that sink asks its server")
    )]
    pub(crate) async fn repair_risks(&self) -> Vec<String> {
        #[cfg(feature = "clickhouse")]
        if self.is(super::SinkType::clickhouse) {
            let risks = Box::pin(self.clickhouse.repair_risks()).await;
            return risks.unwrap_or_default();
        }
        Vec::new()
    }

    /// What to do about a key that a sink lacks, if no other key takes its place.
    pub(crate) fn remedy_if_unsupported(path: &str) -> Option<&'static str> {
        // Files that `show-config` of 0.10.0 has printed have this key.
        if path == "sink.file.layout" {
            return Some(
                "remove it if it is \"segments\"; for \"one_file_per_message\", set sink.type = \"files\" \
                 and rename [sink.file] to [sink.files], which continues the directory",
            );
        }
        let key = path.strip_prefix("sink.iceberg.")?;
        let is_for_databases = ["key", "delete_when", "rows", "parent_key"].contains(&key);
        is_for_databases.then_some(
            "remove it: the iceberg sink appends one row for each message; a view can show the \
             newest row of each key (docs/guides/iceberg-sink.md)",
        )
    }
}
