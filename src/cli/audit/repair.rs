//! Shows what `--repair` would write, and asks the operator.

use jetsink_base::text::{counted, on_one_line};
use jetsink_config::Settings;
use jetsink_operations::audit::{AuditOutcome, RepairPlan};
use jetsink_operations::replay::order_warning;

use super::CommandError;
use crate::output;

/// Returns whether the repair may run. A plan that writes nothing needs no response.
pub(super) fn confirm(
    plan: &RepairPlan,
    settings: &Settings,
    yes: bool,
) -> Result<(), CommandError> {
    if !plan.tally.missing.is_empty() || !plan.tally.unchecked.is_empty() {
        for line in preview(plan) {
            output::to_stderr(&format!("{}\n", on_one_line(&line)));
        }
    }
    if plan.writable() == 0 {
        return Ok(());
    }
    if let Some(warning) = order_warning(settings, "a repair") {
        output::to_stderr(&format!("warning: {warning}\n"));
    }
    let question = format!(
        "Write {} {}",
        counted(plan.writable(), "message"),
        settings.sink_facts().destination
    );
    output::confirm(&question, yes).map_err(CommandError::Declined)
}

fn preview(plan: &RepairPlan) -> Vec<String> {
    let warnings = plan.tally.warnings.texts();
    let mut lines: Vec<_> = warnings.map(|text| format!("warning: {text}")).collect();
    for (outcome, _, name) in AuditOutcome::NAMES {
        let count = plan.tally.count(outcome);
        if outcome != AuditOutcome::Missing && count > 0 {
            lines.push(format!("leaving out {}: {name}", counted(count, "message")));
        }
    }
    for message in &plan.listed {
        let time = message.stored_at.rfc3339();
        let mut line = format!("{:>10}  {time}  {}", message.sequence, message.subject);
        if let Some(obstacle) = &message.obstacle {
            line.push_str(&format!("  cannot be written: {obstacle}"));
        }
        lines.push(line);
    }
    for (count, verb) in [(plan.writable(), "can"), (plan.unwritable, "cannot")] {
        if count > RepairPlan::LISTED_MESSAGES {
            let more = count - RepairPlan::LISTED_MESSAGES;
            lines.push(format!("and {more} more that {verb} be written"));
        }
    }
    lines
}
