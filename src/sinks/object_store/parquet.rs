//! Encodes Parquet objects. A row has the built-in columns, then the columns configured with
//! `value` (a field path), then those configured with `from` (an expression).

use std::sync::Arc;

use parquet::errors::Result;
use tracing::warn;

use super::settings::ObjectStoreSettings;
use super::value_column::Column;
use crate::base::log_throttle::LogThrottle;
use crate::disposition::Refusal;
use crate::message::envelope::Body;
use crate::message::record::Record;
use crate::sinks::RowValue;
use crate::sinks::kit::parquet::{
    BUILTIN_COLUMNS, ParquetEncoder, ParquetField, ParquetRow, RowGroup, builtin_fields,
    declared_fields,
};

/// Makes the rows of all objects.
pub(super) struct ObjectEncoder {
    encoder: ParquetEncoder,
    value_columns: Vec<(String, Column)>,
    log_throttle: LogThrottle<60>,
}

impl ObjectEncoder {
    pub(super) fn new(settings: &ObjectStoreSettings) -> Self {
        let declared = settings.declared_columns();
        let mut fields = builtin_fields();
        for (name, column) in &settings.columns {
            fields.push(ParquetField::optional(name, column.kind.stored_as()));
        }
        let value_positions = BUILTIN_COLUMNS.len()..fields.len();
        fields.extend(declared_fields(&declared));
        let mut encoder = ParquetEncoder::for_own_schema(fields, &declared, settings.payload_mode);
        encoder.leave_null(value_positions);
        Self {
            encoder,
            value_columns: settings.columns.clone().into_iter().collect(),
            log_throttle: LogThrottle::default(),
        }
    }

    /// The fields that `columns` adds.
    pub(super) fn configured_fields(&self) -> &[ParquetField] {
        let fields = self.encoder.fields();
        fields.get(BUILTIN_COLUMNS.len()..).unwrap_or_default()
    }

    fn read(&self, record: &Record, row: &mut ParquetRow) -> Result<(), Refusal> {
        self.encoder.read(record, row)?;
        let body = record.json_body();
        for (position, (name, column)) in (BUILTIN_COLUMNS.len()..).zip(&self.value_columns) {
            row.set(position, column.read(name, record, &body)?);
        }
        Ok(())
    }

    /// The row of a message, for `jetsink explain`.
    pub(super) fn preview(&self, record: &Record) -> Result<Vec<RowValue>, Refusal> {
        let mut row = ParquetRow::default();
        self.read(record, &mut row)?;
        Ok(self.encoder.show(&row))
    }

    /// Warns if the payload leaves the `value` columns NULL. A `from` column would refuse the
    /// message instead.
    pub(super) fn warn_of_unreadable_payload(&self, record: &Record) {
        let Some((column, problem)) = self.unreadable_payload(record) else {
            return;
        };
        if !self.log_throttle.is_due() {
            return;
        }
        let cause = match problem {
            UnreadablePayload::NotJson => {
                format!("it is not JSON: {}", record.json_body().why_not_json())
            }
            UnreadablePayload::Array => "it is an array".to_owned(),
        };
        warn!(
            stream_sequence = record.stream_sequence,
            column,
            cause,
            "a column cannot read the payload of a message, so that column is NULL; the row still \
             contains the whole payload. To reject such messages, declare the column with `from` \
             instead of `value`"
        );
    }

    /// The first column with `value` that can read nothing of this payload.
    pub(super) fn unreadable_payload(&self, record: &Record) -> Option<(&str, UnreadablePayload)> {
        let columns = self.value_columns.iter();
        let mut payload_columns = columns.filter(|(_, column)| column.value.is_within_payload());
        let (first, _) = payload_columns.clone().next()?;
        if record.body != Body::Present || record.is_delete() || record.ends_key() {
            return None;
        }
        if !record.json_body().is_json() {
            return Some((first.as_str(), UnreadablePayload::NotJson));
        }
        let is_array = record.payload.trim_ascii_start().starts_with(b"[");
        (is_array && payload_columns.all(|(_, column)| column.value.needs_object()))
            .then_some((first.as_str(), UnreadablePayload::Array))
    }
}

/// Why no column can take a field from a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnreadablePayload {
    NotJson,
    Array,
}

/// The columns of an object that is being made.
pub(super) struct Columns {
    encoder: Arc<ObjectEncoder>,
    row: ParquetRow,
    rows: RowGroup,
}

impl Columns {
    pub(super) fn new(encoder: &Arc<ObjectEncoder>) -> Self {
        Self {
            encoder: Arc::clone(encoder),
            row: ParquetRow::default(),
            rows: encoder.encoder.row_group(),
        }
    }

    /// Adds a message. One that is refused leaves nothing behind.
    pub(super) fn add(&mut self, record: &Record) -> Result<(), Refusal> {
        self.encoder.read(record, &mut self.row)?;
        self.rows.push(&mut self.row);
        Ok(())
    }

    /// The bytes of the object.
    pub(super) fn finish(self) -> Result<Vec<u8>> {
        self.encoder.encoder.file(self.rows)
    }
}
