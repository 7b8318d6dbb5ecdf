//! The steps that add a column where `jetsink columns --add` cannot.

use jetsink_base::text::shell_word;
use jetsink_config::Settings;
use jetsink_operations::setup::columns::AdditionPlan;
use jetsink_sinks_contract::TableOutline;

const NO_FILL: &str = "Earlier rows get no values, because no row says which message it is from.";

/// Returns why the command does not work for this pipeline, and what to do instead.
pub(super) fn steps(
    settings: &Settings,
    outline: &TableOutline,
    plan: &AdditionPlan,
) -> Option<String> {
    let lines = indented_lines(plan);
    let section = format!("[sink.{}.columns]", settings.sink.name());
    if outline.follows_source {
        return Some(
            "--add is not needed with follow_source: add the column to the table, and jetsink finds it there".to_owned(),
        );
    }
    if settings.sink_facts().has_ledger() {
        let statements = if outline.has_merge_key {
            "\n   Then add each column to the statements in sql, as in coupon = coalesce(:coupon, coupon).\
             \n   If a null must clear the column, repeat your jetsink init with another --output\
             \n   instead, and take the field's two lines and the statements from that file."
        } else if outline.has_statements {
            "\n   Then add each column with its parameter, such as :coupon, to the statements in sql."
        } else {
            ""
        };
        return Some(format!(
            "--add does not work with a ledger. To store a further field:\n\
             1. Add its column to the table.\n\
             2. Add its line to {section}.{lines}{statements}\n\
             3. Restart jetsink.\n{NO_FILL}"
        ));
    }
    let obstacle =
        several_tables(settings, outline).or_else(|| outline.rows.as_ref().map(|_| "rows"))?;
    let names = match plan.names().as_slice() {
        [] => "COLUMN".to_owned(),
        names => shell_word(&names.join(",")),
    };
    let fill = if outline.supports_fill {
        format!("\n3. Fill the earlier rows with jetsink audit --fill {names}")
    } else {
        String::new()
    };
    Some(format!(
        "--add does not work with {obstacle}. To store a further field:\n\
         1. Set add_columns = true beside table, and add the field's line to {section}.{lines}\n\
         2. Stop all daemons of the pipeline, and start them again.{fill}"
    ))
}

/// Returns what gives the pipeline more than one table in a database.
fn several_tables(settings: &Settings, outline: &TableOutline) -> Option<&'static str> {
    settings.sink.abilities().sql?;
    let mut pipelines = settings.pipelines().into_iter();
    let differs = pipelines.any(|pipeline| pipeline.sink != settings.sink);
    if !outline.listed_tables.is_empty() {
        Some("tables")
    } else {
        (differs || settings.has_sink_per_instance)
            .then_some("a database for each partition or daemon")
    }
}

fn indented_lines(plan: &AdditionPlan) -> String {
    plan.new_lines
        .iter()
        .map(|line| format!("\n     {line}"))
        .collect()
}
