//! The errors of the cluster, and who is to blame for them.
//!
//! The `reason` of an error quotes values of the document. It is only matched here, and never
//! passed on. Matches are anchored at its start, where a publisher's text cannot stand.

use std::fmt;
use std::time::Duration;

use jetsink_diagnostics::{Detail, KnownCause};
use jetsink_disposition::{Fault, Refusal};
use jetsink_message::record::Template;
use serde::Deserialize;

use super::index_name;

/// Types of errors that only a document causes.
const OF_DOCUMENT: [&str; 3] = [
    "document_parsing_exception",
    "mapper_parsing_exception",
    "strict_dynamic_mapping_exception",
];

/// The start of a reason that blames the document, and what it means.
const REASONS_OF_DOCUMENT: [(&str, &str); 9] = [
    ("Document contains at least one immense term", TOO_LONG),
    ("mapper [", TWO_TYPES),
    ("can't merge a non object mapping", TWO_TYPES),
    ("object mapping for [", TWO_TYPES),
    ("Limit of mapping depth", TOO_DEEP),
    ("The depth of the ", TOO_DEEP),
    (
        "mapping set to strict",
        "the mapping is strict, and lacks one of its fields; the mark of a delete needs the boolean field deleted",
    ),
    ("documents must contain a single-valued timestamp", NO_TIME),
    (
        "data stream timestamp field [@timestamp] is missing",
        NO_TIME,
    ),
];
const TOO_LONG: &str = "a keyword is longer than 32766 bytes";
const TWO_TYPES: &str = "a field has values of two types";
const TOO_DEEP: &str = "it is nested too deeply";
const NO_TIME: &str = "a data stream needs the field @timestamp";

/// The start of a reason that blames the index or the settings, and the remedy.
const REASONS_OF_INDEX: [(&str, &str); 6] = [
    (
        "index request targeting data stream [",
        "is a data stream that takes no routing; remove sink.elasticsearch.routing",
    ),
    (
        "routing is required for [",
        "requires routing; set sink.elasticsearch.routing",
    ),
    (
        "pipeline with id [",
        "needs an ingest pipeline that does not exist; create it",
    ),
    (
        "only write ops with an op_type of create",
        "is a data stream, which cannot replace documents; remove sink.elasticsearch.id, or name an index",
    ),
    (
        "no write index is defined",
        "is an alias without a write index; set is_write_index for one of its indices",
    ),
    (
        "Validation Failed: 1: this action would add",
        "cannot be created, since the cluster has too many shards; delete indices, or raise cluster.max_shards_per_node",
    ),
];

/// The start of Elasticsearch's reason for a status 403, and the remedy.
const FORBIDDEN_ACTIONS: [(&str, &str); 4] = [
    (
        "action [indices:data/write/index:op_type/index]",
        "does not let these credentials replace documents; grant the privilege index",
    ),
    (
        "action [indices:data/write/delete]",
        "does not let these credentials delete documents; grant the privilege delete",
    ),
    ("action [indices:admin/auto_create]", CREATION_FORBIDDEN),
    (
        "action [indices:admin/mapping/auto_put]",
        "does not let these credentials add fields to its mapping; grant the privilege auto_configure",
    ),
];
pub(super) const CREATION_FORBIDDEN: &str =
    "does not exist; create it, or grant the privilege create_index";
/// The remedy if the reason names no single action.
const FORBIDDEN: &str = "may not be written with these credentials; grant the privilege create_doc, \
    or index if sink.elasticsearch.id is set; also grant delete for deletes = \"remove\", and \
    create_index for a new index";

/// The `error` of a response or of an item.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ServerError {
    #[serde(rename = "type")]
    kind: String,
    reason: Option<String>,
    caused_by: Option<Box<Self>>,
}

/// Who is to blame for an error.
pub(super) enum Blame {
    /// With an explanation that has no value of it.
    Document(String),
    /// The mapping would get more fields than this.
    FieldLimit(usize),
    /// With the rest of a sentence that begins with the index.
    Index(&'static str),
    Load,
    Unclear,
}

impl ServerError {
    /// An empty error if the body has none, as with the errors of a proxy.
    pub(super) fn of_response(body: &[u8]) -> Self {
        #[derive(Deserialize)]
        struct Response {
            error: ServerError,
        }
        let response = serde_json::from_slice::<Response>(body);
        response.map(|response| response.error).unwrap_or_default()
    }

    pub(super) fn is(&self, kind: &str) -> bool {
        self.kind == kind
    }

    /// The status alone misleads: a closed index gives 400, and a full disk 429.
    pub(super) fn blame(&self, status: u16) -> Blame {
        if let Some(limit) = self.field_limit() {
            return Blame::FieldLimit(limit);
        }
        let explanation = self.explanation(&REASONS_OF_DOCUMENT);
        if OF_DOCUMENT.contains(&self.kind.as_str()) || (status == 400 && explanation.is_some()) {
            let field = self.field().map(|name| format!(" in field {name}"));
            let explanation = explanation.map(|text| format!(": {text}"));
            return Blame::Document(format!(
                "{self}{}{}",
                field.unwrap_or_default(),
                explanation.unwrap_or_default()
            ));
        }
        if let Some(remedy) = self.explanation(&REASONS_OF_INDEX) {
            return Blame::Index(remedy);
        }
        match (self.kind.as_str(), status) {
            ("cluster_block_exception", 429) => Blame::Index(
                "is read-only, probably because a disk of the cluster is full; free some space",
            ),
            ("cluster_block_exception", 403) => {
                Blame::Index("is blocked for writes; remove the block from its index.blocks")
            }
            ("index_closed_exception", _) => Blame::Index("is closed; open it"),
            ("index_not_found_exception", _) => Blame::Index("does not exist; create it"),
            ("invalid_index_name_exception", _) => {
                Blame::Index("has a name that the cluster does not allow")
            }
            (_, 403) => Blame::Index(self.explanation(&FORBIDDEN_ACTIONS).unwrap_or(FORBIDDEN)),
            (_, 429 | 503) => Blame::Load,
            _ => Blame::Unclear,
        }
    }

    /// Whether the cluster has guessed two types for a new field.
    pub(super) fn is_mapping_conflict(&self) -> bool {
        self.is("illegal_argument_exception") && self.after("mapper [").is_some()
    }

    /// Whether an index template says that the name is that of a data stream.
    pub(super) fn wants_data_stream(&self) -> bool {
        self.reasons()
            .any(|reason| reason.ends_with("use create data stream api instead"))
    }

    /// The reasons of the error and its causes, without the `[line:column]` of Elasticsearch 8.
    fn reasons(&self) -> impl Iterator<Item = &str> {
        std::iter::successors(Some(self), |error| error.caused_by.as_deref())
            .filter_map(|error| error.reason.as_deref())
            .map(|reason| {
                let position = reason
                    .strip_prefix('[')
                    .and_then(|rest| rest.split_once("] "));
                position.map_or(reason, |(_, rest)| rest)
            })
    }

    fn after(&self, start: &str) -> Option<&str> {
        self.reasons().find_map(|reason| reason.strip_prefix(start))
    }

    fn explanation(&self, known: &[(&str, &'static str)]) -> Option<&'static str> {
        let found = known.iter().find(|(start, _)| self.after(start).is_some());
        found.map(|(_, explanation)| *explanation)
    }

    fn field_limit(&self) -> Option<usize> {
        let (limit, _) = self.after("Limit of total fields [")?.split_once(']')?;
        limit.parse().ok()
    }

    /// The field of the mapping that does not take its value.
    fn field(&self) -> Option<&str> {
        let starts = [
            "failed to parse field [",
            "object mapping for [",
            "mapper [",
        ];
        let rest = starts.into_iter().find_map(|start| self.after(start))?;
        let (name, _) = rest.split_once(']')?;
        is_identifier(name).then_some(name)
    }
}

/// Shows only the type.
impl fmt::Display for ServerError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(if is_identifier(&self.kind) {
            &self.kind
        } else {
            "no type of error"
        })
    }
}

impl fmt::Debug for ServerError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

fn is_identifier(text: &str) -> bool {
    let is_allowed = |sign: char| sign.is_ascii_alphanumeric() || "_-.@".contains(sign);
    (1..=100).contains(&text.len()) && text.chars().all(is_allowed)
}

/// Why a request has failed as a whole.
#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error("{}", .0.detail())]
    Transport(Fault),
    #[error("the cluster refuses the password or API key (status 401)")]
    WrongCredentials,
    #[error(
        "the cluster requires authentication (status 401); set api_key_file, or a user in the URL and password_file"
    )]
    NoCredentials,
    #[error(
        "AWS refuses the signature of the request; check the key, aws_region, aws_service and the clock"
    )]
    WrongSignature,
    #[error("AWS requires signed requests; set sink.elasticsearch.aws_region")]
    NoSignature,
    #[error(
        "the server does not respond like Elasticsearch or OpenSearch; the URL must be that of the REST API, usually port 9200, without an index"
    )]
    OtherServer,
    /// With the rest of a sentence that begins with the index.
    #[error("the index {0}")]
    Index(String),
    #[error("the cluster responds with status {status} ({error})")]
    Status {
        status: u16,
        error: ServerError,
        retry_after: Option<Duration>,
    },
}

impl From<Fault> for RequestError {
    fn from(fault: Fault) -> Self {
        Self::Transport(fault)
    }
}

impl RequestError {
    pub(super) fn is(&self, kind: &str) -> bool {
        matches!(self, Self::Status { error, .. } if error.is(kind))
    }

    /// Whether the credentials lack a privilege.
    pub(super) fn is_forbidden(&self) -> bool {
        matches!(self, Self::Status { status: 403, .. }) && !self.is("cluster_block_exception")
    }

    /// Whether the cluster does not take this request, so that sending it again would not help.
    pub(super) fn is_refusal(&self) -> bool {
        self.is_forbidden()
            || matches!(
                self,
                Self::Status {
                    status: 400 | 404 | 405 | 410,
                    ..
                }
            )
    }

    /// Whether another node may do better.
    pub(super) const fn blames_node(&self) -> bool {
        matches!(
            self,
            Self::Transport(_)
                | Self::Status {
                    status: 502..=504,
                    ..
                }
        )
    }

    pub(super) fn is_missing_index(&self) -> bool {
        self.is("index_not_found_exception")
    }

    /// The fault of a request about one index.
    pub(super) fn into_fault(self, template: &Template, name: &str) -> Fault {
        if let Self::Index(cause) = &self {
            return index_name::down(template, name, cause);
        }
        if let Self::Status { status, error, .. } = &self
            && let Blame::Index(cause) = error.blame(*status)
        {
            return index_name::down(template, name, cause);
        }
        self.into_cluster_fault()
    }

    /// The fault of a request that concerns all indices.
    pub(super) fn into_cluster_fault(self) -> Fault {
        let detail = self.to_string();
        let (status, retry_after) = match self {
            Self::Transport(fault) => return fault,
            Self::WrongCredentials | Self::NoCredentials => {
                return Fault::sink_down(Detail::new(detail, KnownCause::HttpStatus(401)));
            }
            Self::WrongSignature | Self::NoSignature | Self::OtherServer | Self::Index(_) => {
                return Fault::sink_down(detail);
            }
            // Elasticsearch refuses the whole request of a user who may write to no index.
            Self::Status {
                status: 403, error, ..
            } if error.is("security_exception") => {
                return Fault::sink_down(format!("{detail}: the index {FORBIDDEN}"));
            }
            Self::Status {
                status,
                retry_after,
                ..
            } => (status, retry_after),
        };
        let detail = Detail::new(detail, KnownCause::HttpStatus(status));
        match status {
            413 => Fault::Refused(Refusal::by_sink(
                "the request is too large for the cluster or its proxy (status 413)",
            )),
            429 | 503 => Fault::Throttled {
                detail,
                retry_after,
            },
            403 => Fault::sink_down(format!(
                "{detail}: the credentials lack a privilege, or the cluster is read-only"
            )),
            300..400 | 404 | 405 => Fault::sink_down(format!("{detail}: {}", Self::OtherServer)),
            _ => Fault::Transient {
                detail,
                retry_after,
            },
        }
    }
}
