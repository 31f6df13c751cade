//! Plans and outputs as text.

use std::io::Write;

use itertools::Itertools as _;
use kit_graph::{Properties, Value};
use kit_model::Kitc;
use kit_operator::{ChangeKind, ChangedValue, CostForecast, DryRun, PlannedChange, Review};
use kit_planner::Move;
use kit_system::OperatorError;
use similar::{ChangeTag, TextDiff};

use crate::cluster::committed::{CompiledForCluster, ParameterSource, ValueFrom};
use crate::output::color::{GREEN, RED, YELLOW, paint};
use crate::output::formats::json_line;
use crate::output::printable::printable_line;
use crate::output::suggestions::Suggestions;
use crate::output::wrap::fitted;
use crate::{Console, Failure};

/// Lines of one kind that are printed. JSON has all.
const MAX_LINES: usize = 40;

/// Prints a plan for people.
pub(crate) fn write(
    plan: &DryRun,
    compiled: &CompiledForCluster,
    console: &mut Console,
) -> Result<(), Failure> {
    let (color, suggestions) = (console.color_out(), console.suggestions.clone());
    let out = console.out();
    write_heading(plan, out)?;
    for warning in &plan.warnings {
        write_sentence(out, &format!("Warning: {warning}"))?;
    }
    write_missing_moves(&plan.missing_moves, out)?;
    if let Some(refused) = &plan.refused {
        return write_refusal("Refused", refused, out);
    }
    if let Some(why @ kit_planner::RESTORE_PAUSE) = plan.paused.as_deref() {
        writeln!(out, "Paused {why}.")?;
    } else if let Some(why) = &plan.paused {
        writeln!(
            out,
            "Paused: {}. Changes start after `{}`.",
            printable_line(why),
            suggestions.complete(&Kitc::Resume.to_string())
        )?;
    }
    write_values(plan, compiled, out)?;
    write_moves(&plan.moves, out)?;
    if let Some(cost) = &plan.monthly_cost {
        writeln!(out, "{}", printable_line(&describe_cost(cost)))?;
    }
    if plan.changes.is_empty()
        && plan.steps.is_empty()
        && plan.review.forecast.data_moves.is_empty()
        && plan.review.forecast.losses().next().is_none()
        && !plan
            .conditions
            .iter()
            .any(|condition| condition.action_required || !plan.formed)
    {
        let is_new = plan.base.as_ref() != Some(&plan.revision);
        writeln!(
            out,
            "{}",
            if is_new {
                "Plan: no changes to machines"
            } else {
                "Plan: no changes"
            }
        )?;
        return Ok(());
    }
    if plan.changes.is_empty() && !plan.formed && !plan.restarts {
        writeln!(out, "Plan: continue the creation of the cluster")?;
    } else {
        writeln!(out, "Plan: {}", counts(&plan.changes))?;
    }
    write_list(out, &plan.changes, |change| {
        fitted(&change_line(change, color), std::io::stdout())
    })?;
    write_forecast(plan, &suggestions, out)
}

fn write_sentence(out: &mut impl Write, text: &str) -> std::io::Result<()> {
    writeln!(out, "{}", fitted(&printable_line(text), std::io::stdout()))
}

fn describe_cost(CostForecast { before, after }: &CostForecast) -> String {
    let cost = match before {
        Some(before) if before != after => format!("{before} -> {after}"),
        _ => after.to_string(),
    };
    format!("Monthly cost: {cost}, without taxes, extra traffic and the volumes of former members")
}

/// Prints why a change is refused.
pub(crate) fn write_refusal(
    title: &str,
    why: &OperatorError,
    out: &mut impl Write,
) -> Result<(), Failure> {
    writeln!(
        out,
        "{title}: {} [{}]",
        printable_line(&why.message),
        why.code
    )?;
    if let Some(help) = &why.help {
        writeln!(out, "  help: {}", printable_line(help))?;
    }
    Ok(())
}

/// Prints all lines, so that they can be pasted.
pub(crate) fn write_missing_moves(moves: &[Move], out: &mut impl Write) -> Result<(), Failure> {
    if !moves.is_empty() {
        writeln!(
            out,
            "If you have only renamed something, keep it with these lines in the cluster's file:"
        )?;
    }
    for moved in moves {
        writeln!(out, "  {}", printable_line(&moved.to_string()))?;
    }
    Ok(())
}

pub(crate) fn write_moves(moves: &[Move], out: &mut impl Write) -> Result<(), Failure> {
    if !moves.is_empty() {
        writeln!(out, "New addresses, with the same machines and volumes:")?;
    }
    write_list(out, moves, |Move { from, to }| {
        printable_line(&format!("{from} -> {to}")).into_owned()
    })
}

fn write_heading(plan: &DryRun, out: &mut impl Write) -> Result<(), Failure> {
    let title = kit_operator::cluster_title(&plan.cluster, plan.simulated);
    let (cluster, new) = (printable_line(&title), plan.revision.short());
    match &plan.base {
        Some(base) if *base == plan.revision => {
            writeln!(out, "Cluster {cluster}, revision {new} (committed)")?
        }
        Some(base) => writeln!(out, "Cluster {cluster}, revision {} -> {new}", base.short())?,
        None if plan.restarts => {
            writeln!(
                out,
                "Cluster {cluster}, revision {new}: it was destroyed and starts again on its volumes"
            )?;
        }
        None => writeln!(out, "New cluster {cluster}, revision {new}")?,
    }
    Ok(())
}

fn write_values(
    plan: &DryRun,
    compiled: &CompiledForCluster,
    out: &mut impl Write,
) -> Result<(), Failure> {
    if !compiled.parameters.is_empty() {
        writeln!(out, "Parameters:")?;
        write_list(out, &compiled.parameters, given)?;
    }
    if plan.base.as_ref() != Some(&plan.revision) {
        for (secret, receivers) in kit_operator::secret_receivers(&compiled.graph) {
            let line = format!("Secret {secret} goes to: {}", receivers.join(", "));
            write_sentence(out, &line)?;
        }
        let files = compiled.stored_files().join(", ");
        if !files.is_empty() {
            writeln!(out, "Stored with the revision: {}", printable_line(&files))?;
        }
    }
    write_changed_values(&plan.values, out)
}

/// Prints all of them: any one may be a script, a firewall rule or the receiver of a secret.
pub(crate) fn write_changed_values(
    values: &[ChangedValue],
    out: &mut impl Write,
) -> Result<(), Failure> {
    if !values.is_empty() {
        writeln!(out, "Changed values:")?;
    }
    for value in values {
        writeln!(out, "  {}", changed(value))?;
    }
    Ok(())
}

/// A change with its sign, on one line.
pub(crate) fn change_line(change: &PlannedChange, color: bool) -> String {
    let (sign, _, style) = sign_of(change.change);
    let already = if change.under_way {
        " (in progress)"
    } else {
        ""
    };
    let address = printable_line(change.address.as_str());
    let why = printable_line(&change.why);
    let subject = paint(color, style, &format!("{sign:>3} {address:<16}"));
    format!("{subject} {why}{already}")
}

/// Prints what blocks the plan, and its effects on the quorum and on services.
fn write_forecast(
    plan: &DryRun,
    suggestions: &Suggestions,
    out: &mut impl Write,
) -> Result<(), Failure> {
    // Of a formed cluster, `kitc status` shows what is pending.
    for cause in plan
        .causes()
        .iter()
        .filter(|cause| cause.action_required || !plan.formed)
    {
        write_sentence(out, &cause.text)?;
        for command in &cause.commands {
            writeln!(
                out,
                "  Run: {}",
                printable_line(&suggestions.complete(command))
            )?;
        }
    }
    write_review(&plan.review, out)
}

/// Prints the forecast of a change, and the consent that it needs.
pub(crate) fn write_review(review: &Review, out: &mut impl Write) -> Result<(), Failure> {
    let mut lines = review.forecast.lines();
    if review.needs_consent.outage {
        lines.push("A change that may end a service needs --allow-outage [KIT7093]".to_owned());
    }
    for (text, owners) in [
        (
            "Needs consent to the loss of data",
            &review.needs_consent.data_loss,
        ),
        (
            "On hold until there is consent to the loss of data",
            &review.on_hold_for,
        ),
    ] {
        if !owners.is_empty() {
            lines.push(format!("{text}: {} [KIT7096]", owners.iter().join(", ")));
        }
    }
    for line in lines {
        write_sentence(out, &line)?;
    }
    Ok(())
}

/// Terraform's sign of a change, its verb and its colour.
const fn sign_of(change: ChangeKind) -> (&'static str, &'static str, &'static str) {
    match change {
        ChangeKind::Create => ("+", "create", GREEN),
        ChangeKind::Adopt => ("=", "adopt", GREEN),
        ChangeKind::Update => ("~", "update in place", YELLOW),
        ChangeKind::Replace => ("-/+", "replace", YELLOW),
        ChangeKind::Restart => ("~", "restart", YELLOW),
        ChangeKind::Delete => ("-", "delete", RED),
    }
}

/// `1 to create, 9 to replace`.
pub(crate) fn counts<'c>(changes: impl IntoIterator<Item = &'c PlannedChange> + Clone) -> String {
    let kinds = [
        ChangeKind::Create,
        ChangeKind::Adopt,
        ChangeKind::Update,
        ChangeKind::Restart,
        ChangeKind::Replace,
        ChangeKind::Delete,
    ];
    let text = |kind: ChangeKind| {
        let count = changes
            .clone()
            .into_iter()
            .filter(|it| it.change == kind)
            .count();
        (count > 0).then(|| format!("{count} to {}", sign_of(kind).1))
    };
    let texts: Vec<String> = kinds.into_iter().filter_map(text).collect();
    if texts.is_empty() {
        "no changes to machines".to_owned()
    } else {
        texts.join(", ")
    }
}

/// Fails if the planned change would be refused.
pub(crate) fn check_allowed(plan: &DryRun) -> Result<(), Failure> {
    plan.refused
        .clone()
        .map_or(Ok(()), |refusal| Err(refusal.into()))
}

/// The most characters of a parameter's value that are written.
const MAX_VALUE_CHARS: usize = 60;

/// A parameter with its value and where that comes from, on one line.
fn given(parameter: &ParameterSource) -> String {
    let value = match &parameter.value {
        Value::Secret(_) => "(secret)".to_owned(),
        Value::Null => json(None),
        value => json(Some(value)),
    };
    let cut = value
        .char_indices()
        .nth(MAX_VALUE_CHARS)
        .map_or(value.clone(), |(at, _)| format!("{}…", &value[..at]));
    let from = match &parameter.from {
        ValueFrom::Given => "given".to_owned(),
        ValueFrom::Revision(revision) => format!("kept from revision {}", revision.short()),
        ValueFrom::Default => "default".to_owned(),
    };
    format!("{:<16} {cut:<16} {from}", printable_line(&parameter.name))
}

/// A changed value on one line, or the changed lines of a script.
pub(crate) fn changed(value: &ChangedValue) -> String {
    let address = printable_line(&value.address);
    if value.before == value.after {
        return format!("{address:<16} secret changed");
    }

    let scripts = match (&value.before, &value.after) {
        (Some(Value::Script(before)), Some(Value::Script(after)))
            if before.variables == after.variables =>
        {
            Some((&*before.text, &*after.text))
        }
        (Some(Value::Script(before)), None) => Some((&*before.text, "")),
        (None, Some(Value::Script(after))) if after.variables.is_empty() => {
            Some(("", &*after.text))
        }
        _ => None,
    };
    if let Some((before, after)) = scripts {
        let diff = TextDiff::from_lines(before, after);
        let changes = diff
            .iter_all_changes()
            .filter(|change| change.tag() != ChangeTag::Equal);
        let lines = changes.map(|change| {
            format!(
                "\n      {} {}",
                change.tag(),
                printable_line(change.value().trim_end())
            )
        });
        return format!("{address}:{}", lines.collect::<String>());
    }
    format!(
        "{address:<16} {} -> {}",
        json(value.before.as_ref()),
        json(value.after.as_ref())
    )
}

/// Prints the outputs that have a value.
pub(crate) fn write_outputs(outputs: &Properties, console: &mut Console) -> Result<(), Failure> {
    let is_known = |value: &Value| {
        let mut refers = false;
        value.each_ref(&mut |_| refers = true);
        !refers
    };
    let known: Vec<(&String, &Value)> = outputs
        .iter()
        .filter(|(_, value)| is_known(value))
        .collect();
    if known.is_empty() {
        return Ok(());
    }
    writeln!(console.out(), "Outputs:")?;
    write_list(console.out(), &known, |(name, value)| {
        let text = match value {
            Value::String(text) => text.clone(),
            value => json_line(value),
        };
        format!("{:<16} {}", printable_line(name), printable_line(&text))
    })
}

/// A value as JSON, or `none`.
pub(crate) fn json(value: Option<&Value>) -> String {
    printable_line(&value.map_or("none".to_owned(), json_line)).into_owned()
}

/// Prints an indented line for each of the first items, and the number of the others.
pub(crate) fn write_list<T>(
    out: &mut impl Write,
    items: &[T],
    line: impl Fn(&T) -> String,
) -> Result<(), Failure> {
    for item in items.iter().take(MAX_LINES) {
        writeln!(out, "  {}", line(item))?;
    }
    let more = items.len().saturating_sub(MAX_LINES);
    if more > 0 {
        writeln!(out, "  and {more} more (--format json lists all)")?;
    }
    Ok(())
}
