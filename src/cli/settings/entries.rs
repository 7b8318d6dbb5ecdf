//! The sections and settings in the JSON Schema of the configuration.

use serde_json::Value;

/// A section or a setting.
pub(super) struct SchemaEntry<'a> {
    /// The whole name, without the indices of lists: `transform.rules.mask`.
    pub(super) path: String,
    schema: &'a Value,
}

impl<'a> SchemaEntry<'a> {
    pub(super) const fn root(schema: &'a Value) -> Self {
        Self {
            path: String::new(),
            schema,
        }
    }

    pub(super) fn name(&self) -> &str {
        self.path.rsplit('.').next().unwrap_or_default()
    }

    /// Whether it only groups settings, so that it takes no value itself.
    pub(super) fn is_section(&self) -> bool {
        self.schema.get("properties").is_some()
    }

    /// The settings of a section, or the keys of the tables in a list or a map.
    pub(super) fn children(&self) -> Vec<Self> {
        let properties = self
            .forms()
            .into_iter()
            .find_map(|form| form.get("properties")?.as_object());
        let child = |(name, schema): (&String, &'a Value)| Self {
            path: match self.path.as_str() {
                "" => name.clone(),
                path => format!("{path}.{name}"),
            },
            schema,
        };
        properties.into_iter().flatten().map(child).collect()
    }

    /// All entries below this one, each before its children.
    pub(super) fn descendants(&self) -> Vec<Self> {
        let mut all = Vec::new();
        for child in self.children() {
            let below = child.descendants();
            all.push(child);
            all.extend(below);
        }
        all
    }

    /// Its own schema, and those of its members and of their short and long forms.
    fn forms(&self) -> Vec<&'a Value> {
        let mut forms = vec![self.schema];
        let mut position = 0;
        while let Some(form) = forms.get(position).copied() {
            forms.extend(
                ["items", "additionalProperties"]
                    .iter()
                    .filter_map(|key| form.get(key)),
            );
            forms.extend(
                form.get("anyOf")
                    .and_then(Value::as_array)
                    .into_iter()
                    .flatten(),
            );
            position += 1;
        }
        forms
    }

    /// The whole description, on one line.
    pub(super) fn description(&self) -> String {
        description_of(self.schema)
    }

    /// The first sentence of the description.
    pub(super) fn summary(&self) -> String {
        let description = self.description();
        let mut summary = String::new();
        for sentence in description.split_inclusive(". ") {
            summary.push_str(sentence);
            let is_in_code = summary.matches('`').count() % 2 == 1;
            if !is_in_code {
                break;
            }
        }
        summary.trim_end().to_owned()
    }

    /// Whether the description or a choice has this word, which is in lower case.
    pub(super) fn mentions(&self, word: &str) -> bool {
        let choices = self
            .choices()
            .into_iter()
            .flat_map(|(value, meaning)| [value, meaning]);
        let mut texts = choices.chain([self.description()]);
        texts.any(|text| text.to_lowercase().replace('-', "_").contains(word))
    }

    /// The default in TOML.
    pub(super) fn default(&self) -> Option<String> {
        let value = toml::Value::try_from(self.schema.get("default")?);
        value.ok().map(|value| value.to_string())
    }

    /// The values that it takes, each with its meaning, which can be empty.
    pub(super) fn choices(&self) -> Vec<(String, String)> {
        let mut choices = Vec::new();
        for form in self.forms() {
            let listed = |key| {
                form.get(key)
                    .and_then(Value::as_array)
                    .into_iter()
                    .flatten()
            };
            choices.extend(listed("enum").map(|value| (value.to_string(), String::new())));
            let described = listed("oneOf").filter_map(|choice| {
                Some((choice.get("const")?.to_string(), description_of(choice)))
            });
            choices.extend(described);
        }
        choices
    }

    /// The kind of its value, such as `duration` or `list`.
    pub(super) fn kind(&self) -> Option<String> {
        let text = |key| self.schema.get(key).and_then(Value::as_str);
        Some(match text("type")? {
            "string" => text("format")
                .filter(|form| *form != "line")
                .unwrap_or("text")
                .replace(['-', '_'], " "),
            "array" => "list".to_owned(),
            "object" => "table".to_owned(),
            other => other.to_owned(),
        })
    }
}

fn description_of(schema: &Value) -> String {
    let text = schema.get("description").and_then(Value::as_str);
    Vec::from_iter(text.unwrap_or_default().split_whitespace()).join(" ")
}
