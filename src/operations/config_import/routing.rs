//! Translates the routes by which nats-sinks sends messages to several sinks.
//!
//! In jetsink each sink has its own pipeline, which must select the same messages. It does so with
//! subject filters on its durable and, where those are not enough, with a `keep` condition in the
//! expression language CEL.

use serde::Deserialize;
use serde_json::Value;

/// The section `routing`. Unknown keys are refused, because an ignored condition would widen a
/// route.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Routing {
    pub(super) enabled: bool,
    mode: Mode,
    no_match: NoMatch,
    default_targets: OneOrMany<RouteTarget>,
    routes: Vec<Route>,
    /// It sets only how long nats-sinks waits for optional sinks.
    #[serde(rename = "target_sink_types")]
    _target_sink_types: Value,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Mode {
    /// Only the first route that matches counts.
    #[default]
    First,
    All,
}

/// The treatment of a message that matches no route.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum NoMatch {
    #[default]
    Reject,
    DefaultRoute,
    Ignore,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Route {
    #[serde(rename = "name")]
    _name: String,
    #[serde(rename = "match")]
    conditions: Conditions,
    targets: OneOrMany<RouteTarget>,
}

/// The conditions of a route, all of which must hold. A list can also be written as a single value.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Conditions {
    subject: Option<String>,
    priority: Value,
    classification: Value,
    labels_all: Value,
    labels_any: Value,
    labels_none: Value,
    headers: Vec<HeaderCondition>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct HeaderCondition {
    name: String,
    values: Value,
}

#[derive(Debug, Deserialize)]
#[serde(
    untagged,
    expecting = "a target is the name of a sink, or an object with `sink`"
)]
enum RouteTarget {
    Name(String),
    Policy {
        sink: String,
        required: Option<bool>,
    },
}

#[derive(Debug, Default, Deserialize)]
#[serde(
    untagged,
    expecting = "targets are names of sinks, or objects with `sink`"
)]
enum OneOrMany<T> {
    #[default]
    None,
    Many(Vec<T>),
    One(T),
}

/// The messages that one sink gets.
#[derive(Debug)]
pub(super) struct SinkSelection {
    /// Narrower filters for its durable, if its routes allow them.
    pub(super) filters: Option<Vec<String>>,
    /// The CEL condition for keeping a message; `None` if the filters are enough.
    pub(super) keep: Option<String>,
}

impl Routing {
    /// The sinks that get messages, each once, in the order of the routes.
    pub(super) fn sinks(&self) -> Vec<&str> {
        let mut sinks = Vec::new();
        for sink in self.targets().map(RouteTarget::sink) {
            if !sinks.contains(&sink) {
                sinks.push(sink);
            }
        }
        sinks
    }

    fn targets(&self) -> impl Iterator<Item = &RouteTarget> {
        let of_routes = self.routes.iter().flat_map(|route| route.targets.all());
        of_routes.chain(self.fallback())
    }

    /// Returns the targets for messages that match no route.
    fn fallback(&self) -> &[RouteTarget] {
        match self.no_match {
            NoMatch::DefaultRoute => self.default_targets.all(),
            NoMatch::Reject | NoMatch::Ignore => &[],
        }
    }

    /// Returns the filters and the condition that select the messages of `sink`. `consumed` are the
    /// subject filters of the original durable.
    pub(super) fn selection(&self, sink: &str, consumed: &[String]) -> SinkSelection {
        // One condition for each route to the sink. An empty string is always true.
        let mut alternatives = Vec::new();
        let mut subjects = Some(Vec::new());
        let mut depends_on_subject_only = true;
        let numbered = self.routes.iter().enumerate();
        for (index, route) in numbered.filter(|(_, route)| route.leads_to(sink)) {
            // In the mode `first`, an earlier route to other sinks takes messages from this route.
            let preceding = if self.mode == Mode::First { index } else { 0 };
            let earlier = self.routes.iter().take(preceding);
            let shadowing: Vec<_> = earlier
                .filter(|other| !other.leads_to(sink) && other.can_match_with(route))
                .collect();
            depends_on_subject_only &= shadowing.is_empty() && route.is_subject_only();
            let mut terms = route.terms();
            terms.extend(shadowing.into_iter().map(Route::negation));
            alternatives.push(terms.join(" && "));
            subjects = subjects.map(|known| [known, route.subjects_within(consumed)].concat());
        }
        // A default target also gets the messages that no other route matches, on any subject.
        if self.fallback().iter().any(|target| target.sink() == sink) {
            let others = self.routes.iter().filter(|route| !route.leads_to(sink));
            let terms: Vec<_> = others.map(Route::negation).collect();
            alternatives.push(terms.join(" && "));
            subjects = None;
        }
        let filters = subjects.and_then(disjoint);
        let gets_all = alternatives.iter().any(String::is_empty)
            || (filters.is_some() && depends_on_subject_only);
        SinkSelection {
            filters,
            keep: (!gets_all).then(|| alternatives.join("\n|| ")),
        }
    }

    /// Returns a warning for each routing feature in use that jetsink lacks.
    pub(super) fn left_out(&self, consumed: &[String]) -> Vec<String> {
        let mut lines = Vec::new();
        let is_routed = |filter: &String| {
            let mut routes = self.routes.iter().filter(|route| route.is_subject_only());
            routes.any(|route| intersection(route.subject(), filter).as_ref() == Some(filter))
        };
        if self.no_match == NoMatch::Reject && !consumed.iter().all(is_routed) {
            lines.push(
                "routing.no_match: a message that no route matches gets no dead letter, and no \
                 pipeline stores it; to keep such messages, choose \"default_route\" and import again"
                    .to_owned(),
            );
        }
        if self.targets().any(RouteTarget::is_optional) {
            lines.push(
                "routing: no sink is optional in jetsink: if a sink is down, its messages wait on \
                 the stream, and the other sinks continue"
                    .to_owned(),
            );
        }
        lines
    }
}

impl Route {
    fn leads_to(&self, sink: &str) -> bool {
        self.targets
            .all()
            .iter()
            .any(|target| target.sink() == sink)
    }

    fn subject(&self) -> &str {
        self.conditions.subject.as_deref().map_or(">", str::trim)
    }

    fn can_match_with(&self, other: &Self) -> bool {
        intersection(self.subject(), other.subject()).is_some()
    }

    fn subjects_within(&self, filters: &[String]) -> Vec<String> {
        let common = |filter: &String| intersection(self.subject(), filter);
        filters.iter().filter_map(common).collect()
    }

    fn is_subject_only(&self) -> bool {
        self.conditions.beyond_subject().is_empty()
    }

    /// The expressions that are all true if the route matches.
    fn terms(&self) -> Vec<String> {
        let subject = subject_term(self.subject()).into_iter();
        subject.chain(self.conditions.beyond_subject()).collect()
    }

    /// Returns a CEL expression that is true if the route does not match.
    fn negation(&self) -> String {
        match self.terms().join(" && ") {
            always if always.is_empty() => "false".to_owned(),
            matches => format!("!({matches})"),
        }
    }
}

impl Conditions {
    /// Returns a CEL expression for each condition other than the subject.
    fn beyond_subject(&self) -> Vec<String> {
        let mut terms = Vec::new();
        for (field, values) in [
            ("priority", texts(&self.priority)),
            ("classification", texts(&self.classification)),
        ] {
            if !values.is_empty() {
                terms.push(format!("{field} in {}", literal(values)));
            }
        }
        terms.extend(label_terms(&self.labels_all));
        for (sign, labels) in [("", &self.labels_any), ("!", &self.labels_none)] {
            let any = label_terms(labels).join(" || ");
            if !any.is_empty() {
                terms.push(format!("{sign}({any})"));
            }
        }
        // nats-sinks ignores the case of the name.
        terms.extend(self.headers.iter().map(|header| {
            format!(
                "headers.exists(name, name.lowerAscii() == {} && headers[name] in {})",
                literal(header.name.to_ascii_lowercase()),
                literal(texts(&header.values)),
            )
        }));
        terms
    }
}

impl RouteTarget {
    fn sink(&self) -> &str {
        let (Self::Name(sink) | Self::Policy { sink, .. }) = self;
        sink
    }

    fn is_optional(&self) -> bool {
        matches!(self, Self::Policy { required, .. } if *required == Some(false))
    }
}

impl<T> OneOrMany<T> {
    fn all(&self) -> &[T] {
        match self {
            Self::None => &[],
            Self::Many(many) => many,
            Self::One(one) => std::slice::from_ref(one),
        }
    }
}

/// Returns a CEL expression that matches the subject pattern, or `None` if every subject matches.
fn subject_term(pattern: &str) -> Option<String> {
    if pattern == ">" {
        return None;
    }
    if !pattern.split('.').any(|token| token == "*" || token == ">") {
        return Some(format!("subject == {}", literal(pattern)));
    }
    let tokens = pattern.split('.').map(|token| match token {
        "*" => "[^.]+".to_owned(),
        ">" => ".+".to_owned(),
        text => regex::escape(text),
    });
    let regex = format!("^{}$", tokens.collect::<Vec<_>>().join("[.]"));
    Some(format!("subject.matches({})", literal(regex)))
}

/// Returns a CEL test for each label. One string can hold several labels, separated by semicolons.
fn label_terms(labels: &Value) -> Vec<String> {
    let texts = texts(labels);
    let labels = texts.iter().flat_map(|text| text.split(';')).map(str::trim);
    let labels = labels.filter(|label| !label.is_empty());
    labels
        .map(|label| format!("{} in labels", literal(label)))
        .collect()
}

/// The values of a condition as nats-sinks compares them: as trimmed text.
fn texts(values: &Value) -> Vec<String> {
    match values {
        Value::Null => Vec::new(),
        Value::Array(values) => values.iter().flat_map(texts).collect(),
        Value::String(text) => vec![text.trim().to_owned()],
        Value::Bool(_) | Value::Number(_) | Value::Object(_) => vec![values.to_string()],
    }
}

/// Formats a string or a list as a CEL literal, which has the same syntax as JSON.
fn literal(value: impl Into<Value>) -> String {
    value.into().to_string()
}

/// Returns the pattern for the subjects that match both patterns, or `None` if no subject does.
fn intersection(left: &str, right: &str) -> Option<String> {
    let mut left = left.split('.');
    let mut right = right.split('.');
    let mut tokens = Vec::new();
    loop {
        match (left.next(), right.next()) {
            (None, None) => break,
            (Some(">"), Some(token)) => tokens.extend([token].into_iter().chain(&mut right)),
            (Some(token), Some(">")) => tokens.extend([token].into_iter().chain(&mut left)),
            (Some("*"), Some(token)) | (Some(token), Some("*")) => tokens.push(token),
            (Some(one), Some(other)) if one == other => tokens.push(one),
            (_, _) => return None,
        }
    }
    Some(tokens.join("."))
}

/// Drops each pattern that another pattern covers. Returns `None` if none is left or some still
/// overlap, since a server refuses overlapping filters.
fn disjoint(mut patterns: Vec<String>) -> Option<Vec<String>> {
    patterns.sort();
    patterns.dedup();
    let is_covered = |pattern: &String| {
        let mut others = patterns.iter().filter(|other| *other != pattern);
        others.any(|other| intersection(pattern, other).as_ref() == Some(pattern))
    };
    let widest = patterns.iter().filter(|pattern| !is_covered(pattern));
    let widest: Vec<_> = widest.cloned().collect();
    let overlaps = |pattern: &String| {
        let mut others = widest.iter().filter(|other| *other != pattern);
        others.any(|other| intersection(pattern, other).is_some())
    };
    (!widest.is_empty() && !widest.iter().any(overlaps)).then_some(widest)
}
