//! The setting `replica`: the replication role, the query for what that role turns off, and the
//! texts that differ for a copy.

use jetsink_diagnostics::{Code, Finding};
use jetsink_disposition::{Fault, Refusal};
use jetsink_sinks_contract::sql::features::TableFeature::{
    Ancestor, Filling, Grant, Inheritable, Name, Required, Router, View,
};
use jetsink_sinks_table::ledger::{Execution, SavepointFailure};
use jetsink_sinks_table::{TableLayout, qualified};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error};

use super::{from_sequences, own_fault};
use crate::copy_text::text_literal;
use crate::query::{Responses, rows};

/// Sets the role until the transaction ends, so a pooler passes it on to nobody. A user who has the
/// role by default needs no privilege.
pub(super) const SET_ROLE: &str = "SELECT set_config('session_replication_role', 'replica', true) \
    WHERE current_setting('session_replication_role') <> 'replica'";

const SELECT_REMEDY: &str = "SELECT CASE WHEN current_setting('server_version_num')::int >= 150000 \
    THEN format('GRANT SET ON PARAMETER session_replication_role TO %I;', current_user) \
    ELSE format('ALTER ROLE %I SET session_replication_role = replica;', session_user) END";

/// The bits of `tgtype` for `BEFORE INSERT … FOR EACH ROW`.
const BEFORE_INSERT: u8 = 0b111;

/// Tries to set the role. The catalog cannot tell whether that works, since hosted servers allow it
/// by rules of their own.
pub(super) async fn verify_privilege(client: &Client) -> Result<(), Fault> {
    let mut responses = Responses::default();
    match responses
        .receive(client, &format!("{SELECT_REMEDY}; {SET_ROLE}"))
        .await
    {
        Err(error) if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
            let [remedy] = responses.texts::<1>().pop().unwrap_or_default();
            Err(Fault::sink_down(format!(
                "the user may not write as a replica; as a superuser, run: {remedy}"
            )))
        }
        result => result.map_err(|error| own_fault(&error)),
    }
}

/// Returns a note for each sequence whose column the messages supply, with the statement that
/// advances the sequence.
pub(super) async fn unadvanced_sequences(
    client: &Client,
    name: &str,
    layout: &TableLayout,
) -> Result<Vec<Finding>, Error> {
    let sql = format!(
        "SELECT attname, format('SELECT setval(%L, max(%I)) FROM %s;', seqrelid::regclass, attname, attrelid::regclass) {}",
        from_sequences(name)
    );
    let mut sequences = rows::<2>(client, &sql).await?;
    sequences.retain(|[column, _]| layout.can_write(column));
    let note = |[column, statement]: [String; 2]| Finding {
        remedy: format!("before an application writes to the copy, run: {statement}"),
        ..Finding::info(
            Code::SinkTable,
            format!("a replica does not advance the sequence of column {column} of table {name}"),
        )
    };
    Ok(sequences.into_iter().map(note).collect())
}

/// Turns the failure into a refusal that names the column, if the column's type cannot read a
/// value. Some types report that as a syntax error or an internal error.
pub(super) fn with_unreadable_column(
    mut failure: SavepointFailure,
    error: &Error,
    execution: &Execution<'_>,
) -> SavepointFailure {
    if let Some(error) = error.as_db_error()
        && (failure.fault.is_refusal()
            || matches!(error.code().code(), "0A000" | "42601" | "XX000"))
        && let Some(index) = error.where_().and_then(unreadable_parameter)
        && let Some((parameter, _)) = execution.arguments.get(index)
    {
        failure.fault = Fault::Refused(Refusal::by_sink(format!(
            "column {} ({}): the server cannot read the value (SQLSTATE {})",
            parameter.column.name,
            parameter.column.type_name,
            error.code().code()
        )));
    }
    failure
}

/// Returns the index of the parameter whose value the server was reading. The context then ends
/// with a line such as `unnamed portal parameter $2 = '...'`, in any language.
fn unreadable_parameter(context: &str) -> Option<usize> {
    let (_, remainder) = context.lines().last()?.split_once(" $")?;
    let (number, _) = remainder.split_once(' ').unwrap_or((remainder, ""));
    number.parse::<usize>().ok()?.checked_sub(1)
}

/// A trigger counts as routing if other tables inherit from its table, or if its function inserts
/// rows and only returns NULL.
pub(crate) fn select_features(name: &str) -> String {
    let table = select_oid(name);
    let triggers = format!("FROM pg_trigger WHERE tgrelid = {table} AND NOT tgisinternal");
    let before_insert = format!("{triggers} AND tgtype & {BEFORE_INSERT} = {BEFORE_INSERT}");
    format!(
        "SELECT '{Name}', oid::regclass FROM pg_class WHERE oid = {table};
         SELECT '{View}' FROM pg_class WHERE oid = {table} AND relkind = 'v';
         SELECT '{Inheritable}' FROM pg_class WHERE oid = {table} AND relkind = 'r';
         SELECT '{Grant}', '', format('GRANT USAGE, CREATE ON SCHEMA %s TO %I;', relnamespace::regnamespace, current_user)
            FROM pg_class WHERE oid = {table} AND NOT has_schema_privilege(relnamespace, 'USAGE');
         WITH RECURSIVE line (member) AS (SELECT {table} UNION SELECT inhparent FROM line
                JOIN pg_inherits ON inhrelid = member JOIN pg_class ON pg_class.oid = member WHERE relispartition)
            SELECT '{Ancestor}', member::regclass FROM line WHERE member <> {table};
         SELECT '{Router}', 'rule ' || rulename, format('ALTER TABLE %s DISABLE RULE %I;', ev_class::regclass, rulename)
            FROM pg_rewrite WHERE ev_class = {table} AND ev_enabled = 'O';
         SELECT '{Router}', 'trigger ' || tgname, format('ALTER TABLE %s DISABLE TRIGGER %I;', tgrelid::regclass, tgname)
            {before_insert} AND tgenabled = 'O' AND (
                EXISTS (SELECT FROM pg_inherits JOIN pg_class ON pg_class.oid = inhrelid
                    WHERE inhparent = tgrelid AND NOT relispartition)
                OR EXISTS (SELECT FROM pg_proc WHERE pg_proc.oid = tgfoid AND prosrc !~* 'return[[:space:]]+new'
                    AND prosrc ~* 'insert[[:space:]]+into.*return[[:space:]]+null'));
         SELECT '{Filling}', tgname, format('ALTER TABLE %s ENABLE ALWAYS TRIGGER %I;', tgrelid::regclass, tgname)
            {before_insert} AND tgenabled = 'O' ORDER BY 2;
         SELECT '{Required}', attname FROM pg_attribute JOIN pg_type ON pg_type.oid = atttypid
            WHERE attrelid = {table} AND attnum > 0 AND attnotnull AND NOT atthasdef AND attidentity = ''
            AND typdefaultbin IS NULL AND NOT EXISTS (SELECT {before_insert} AND tgenabled IN ('A', 'R'))
            ORDER BY attnum"
    )
}

/// Unlike `to_regclass`, this also finds a table whose schema the user may not use.
fn select_oid(name: &str) -> String {
    let mut parts = name.rsplit('.').map(text_literal);
    match (parts.next(), parts.next()) {
        (Some(table), Some(schema)) => format!(
            "(SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
             WHERE n.nspname = {schema} AND c.relname = {table})"
        ),
        _ => format!("to_regclass({})::oid", text_literal(&qualified(name))),
    }
}
