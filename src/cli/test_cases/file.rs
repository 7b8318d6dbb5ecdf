//! The file of cases.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};

use jetsink_base::input::expand_home;
use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_operations::cases::{ExpectedRow, METADATA_FIELDS, TestCase};
use serde::Deserialize;
use serde_json::Value;
use toml::Spanned;

use crate::message::{Document, HeaderLines, MessageError, read_bytes, read_text};
use crate::signing::SignWith;

/// Why the cases cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum CasesError {
    #[error(transparent)]
    Unreadable(MessageError),
    #[error("{}: there is no [[case]]", path.display())]
    Empty { path: PathBuf },
    #[error("{}:{line}: {what}", path.display())]
    InvalidValue {
        path: PathBuf,
        line: usize,
        what: String,
    },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Cases {
    #[serde(default)]
    case: Vec<Spanned<RawCase>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawCase {
    name: String,
    subject: String,
    #[serde(default)]
    headers: HeaderLines,
    payload: Option<String>,
    payload_base64: Option<String>,
    payload_file: Option<PathBuf>,
    /// A text, or a time of TOML.
    stored_at: Option<toml::Value>,
    sign: Option<SignWith>,
    #[serde(default)]
    assume_signed: bool,
    expect: Spanned<String>,
    stage: Option<String>,
    stored_payload: Option<String>,
    #[serde(default)]
    stored_headers: BTreeMap<String, String>,
    table: Option<String>,
    rows: Option<Vec<ExpectedRow>>,
    #[serde(default)]
    metadata: BTreeMap<String, Value>,
}

/// Reads the cases. Files that they name are relative to the directory of the file.
pub(super) fn read(path: &Path) -> Result<Vec<TestCase>, CasesError> {
    let text = &read_text(path).map_err(CasesError::Unreadable)?;
    let file = CaseFile { path, text };
    let document: Cases = toml::from_str(text).map_err(|error| {
        file.error_at(
            error.span().map_or(0, |span| span.start),
            error.message().to_owned(),
        )
    })?;
    if document.case.is_empty() {
        return Err(CasesError::Empty {
            path: path.to_path_buf(),
        });
    }
    let mut names = HashSet::new();
    let mut cases = Vec::with_capacity(document.case.len());
    for raw in document.case {
        let at = raw.span().start;
        let case = file.case(raw)?;
        if !names.insert(case.name.clone()) {
            return Err(file.error_at(at, "another case has the same name".into()));
        }
        cases.push(case);
    }
    Ok(cases)
}

struct CaseFile<'a> {
    path: &'a Path,
    text: &'a str,
}

impl CaseFile<'_> {
    fn error_at(&self, offset: usize, what: String) -> CasesError {
        let line = 1 + self
            .text
            .bytes()
            .take(offset)
            .filter(|byte| *byte == b'\n')
            .count();
        CasesError::InvalidValue {
            path: self.path.to_path_buf(),
            line,
            what,
        }
    }

    fn case(&self, raw: Spanned<RawCase>) -> Result<TestCase, CasesError> {
        let at = raw.span().start;
        let raw = raw.into_inner();
        let invalid = |what: String| self.error_at(at, what);
        let expect_at = raw.expect.span().start;
        let expect = raw.expect.into_inner();
        let stage = raw.stage;
        check_expected(&expect, stage.as_deref())
            .map_err(|what| self.error_at(expect_at, what.to_owned()))?;
        let of_stored = [
            ("stored_payload", raw.stored_payload.is_some()),
            ("stored_headers", !raw.stored_headers.is_empty()),
            ("table", raw.table.is_some()),
            ("rows", raw.rows.is_some()),
        ];
        if let Some((key, _)) = of_stored.iter().find(|(_, is_set)| *is_set)
            && !matches!(expect.as_str(), "pass" | "warn")
        {
            return Err(invalid(format!(
                "{key} needs expect = \"pass\" or \"warn\""
            )));
        }
        let has_payload = raw.payload.is_some() || raw.payload_base64.is_some();
        let document = Document {
            subject: raw.subject,
            headers: raw.headers,
            payload: raw.payload,
            payload_base64: raw.payload_base64,
            stored_at: raw.stored_at.map(|time| {
                time.as_str()
                    .map_or_else(|| time.to_string(), str::to_owned)
            }),
        };
        let mut message = document.message().map_err(invalid)?;
        if let Some(file) = raw.payload_file {
            if has_payload {
                return Err(invalid(
                    "set only one of payload, payload_base64 and payload_file".into(),
                ));
            }
            let file = self.path.with_file_name("").join(expand_home(&file));
            message.payload = read_bytes(&file).map_err(|error| invalid(error.to_string()))?;
        }
        if let Some(unknown) = raw
            .metadata
            .keys()
            .find(|field| !METADATA_FIELDS.contains(&field.as_str()))
        {
            let what = format!(
                "metadata has no field {unknown}; it has {}",
                METADATA_FIELDS.join(", ")
            );
            return Err(invalid(what));
        }
        Ok(TestCase {
            message,
            name: raw.name,
            sign: raw.sign.map(|SignWith(key)| key.beside(self.path)),
            assume_signed: raw.assume_signed,
            expect,
            stage,
            metadata: raw.metadata,
            stored_payload: raw.stored_payload,
            stored_headers: raw.stored_headers,
            table: raw.table,
            rows: raw.rows,
        })
    }
}

fn check_expected(expect: &str, stage: Option<&str>) -> Result<(), &'static str> {
    let stages = [
        Stage::Authenticity,
        Stage::Size,
        Stage::Policy,
        Stage::Transform,
    ];
    if stage.is_some_and(|stage| !stages.iter().any(|known| known.as_str() == stage)) {
        return Err("stage must be authenticity, size, policy or transform");
    }
    match expect {
        "pass" | "warn" | "skip" if stage.is_some() => {
            Err("stage applies only if expect is a reason code; remove stage")
        }
        "pass" | "warn" | "skip" => Ok(()),
        code if ReasonCode::ALL.iter().any(|known| known.as_str() == code) => Ok(()),
        _ => Err(
            "expect must be pass, warn, skip or a reason code (docs/reference/codes.md#reason-codes)",
        ),
    }
}
