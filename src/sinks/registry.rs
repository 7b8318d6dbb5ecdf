//! The `[sink]` table, made from the list of sinks in `lib.rs`.

use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::hazard::Hazard;
use jetsink_sinks_contract::{
    Abilities, FactsContext, ReadBack, ReadBackError, Shorthand, SinkFacts, TableOutline, WrittenIn,
};

/// Declares the sinks. The first one is the default.
macro_rules! sinks {
    ($default:ident: $settings:ty, $($(#[$condition:meta])* $name:ident: $others:ty,)*) => {
        $crate::registry::sinks!(@all $default, $default: $settings, $($(#[$condition])* $name: $others,)*);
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
            none: $crate::absent::NoSink,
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
            pub fn remedy_if_left_out(name: &str) -> Option<String> {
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
                    SinkType::none => $crate::NO_SINK,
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

            /// The name and the settings of each sink, whether it is chosen or not.
            fn all(&self) -> Vec<(&'static str, &dyn SinkSettings)> {
                vec![$($(#[$condition])* (stringify!($name), &self.$name),)*]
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

pub(crate) use sinks;

impl super::SinkTable {
    /// The table of a pipeline without a sink.
    pub fn absent() -> Self {
        Self {
            kind: super::SinkType::none,
            ..Self::default()
        }
    }

    /// The facts of the chosen sink, for settings that are still being loaded.
    pub fn facts(&self, stream: &str, durable: &str) -> SinkFacts {
        self.facts_as_written(stream, durable, WrittenIn::File)
    }

    /// The facts of the chosen sink.
    pub fn facts_as_written(
        &self,
        stream: &str,
        durable: &str,
        written_in: WrittenIn,
    ) -> SinkFacts {
        self.chosen().facts(&FactsContext {
            stream,
            durable,
            written_in,
            url_identity: crate::shorthand::url_identity,
        })
    }

    /// What the chosen sink can do besides writing.
    pub fn abilities(&self) -> Abilities<'_> {
        self.chosen().abilities()
    }

    /// `None` if the chosen sink has no columns.
    pub fn table_outline(&self) -> Option<TableOutline> {
        self.abilities().table?.outline()
    }

    /// See [`Tabular::hazards`](jetsink_sinks_contract::abilities::Tabular::hazards).
    pub async fn hazards(&self, stream: &str, is_new: bool) -> Option<Vec<Hazard>> {
        match self.abilities().table {
            Some(table) => table.hazards(stream, is_new).await,
            None => Some(Vec::new()),
        }
    }

    /// See [`Auditable::read_back`](jetsink_sinks_contract::abilities::Auditable::read_back).
    pub fn read_back(&self, source: &SourceNames) -> Result<Box<dyn ReadBack>, ReadBackError> {
        let audit = self.abilities().audit;
        audit.ok_or(ReadBackError::Unsupported)?.read_back(source)
    }

    /// What to do about a key that a sink lacks, if no other key takes its place.
    pub fn remedy_if_unsupported(path: &str) -> Option<&'static str> {
        let (name, key) = path.strip_prefix("sink.")?.split_once('.')?;
        let sinks = Self::default();
        let (_, sink) = sinks.all().into_iter().find(|(sink, _)| *sink == name)?;
        let mut unsupported = sink.abilities().unsupported_keys.iter();
        let (_, remedy) = unsupported.find(|(keys, _)| keys.contains(&key))?;
        Some(remedy)
    }

    /// The name and the shorthand of each sink that `--to` can name.
    pub(crate) fn shorthands(&self) -> Vec<(&'static str, &dyn Shorthand)> {
        let sinks = self.all().into_iter();
        sinks
            .filter_map(|(name, sink)| Some((name, sink.abilities().shorthand?)))
            .collect()
    }
}
