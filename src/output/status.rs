//! The status of a cluster as text.

use std::io::Write;

use itertools::Itertools as _;
use kit_operator::{Report, Row};

use crate::output::printable::printable_line;
use crate::{Console, Failure};

/// Commands that are printed for one cause.
const MAX_COMMANDS: usize = 5;

/// Data at risk that is printed with its remedy.
const MAX_RISKS: usize = 5;

/// Header lines up to this length get the quorum and the controller at their right.
const MAX_LEFT: usize = 72;

/// Prints the state for people. `complete` adds to a command what selects the cluster. `all` lists
/// the nodes of large groups, and the facts of all nodes.
pub(crate) fn write(
    report: &Report,
    all: bool,
    complete: &dyn Fn(&str) -> String,
    console: &mut Console,
) -> Result<(), Failure> {
    let color = console.color_out();
    let out = console.out();
    let mut line = |text: &str| writeln!(out, "{}", printable_line(text));
    let left = [
        Some(format!(
            "Cluster {}   {}",
            report.cluster,
            report.headline()
        )),
        report.revision_line(),
    ];
    let right = [
        report.quorum.map(|quorum| quorum.to_string()),
        report.controller_line(),
    ];
    let width = left
        .iter()
        .flatten()
        .map(|text| text.chars().count())
        .max()
        .unwrap_or_default();
    if width <= MAX_LEFT {
        for (left, right) in left.iter().zip(&right) {
            let (left, right) = (
                left.as_deref().unwrap_or_default(),
                right.as_deref().unwrap_or_default(),
            );
            if !left.is_empty() || !right.is_empty() {
                line(format!("{left:<width$}   {right}").trim_end())?;
            }
        }
    } else {
        for text in left.iter().chain(&right).flatten() {
            line(text)?;
        }
    }
    for cause in report.causes() {
        line(&if cause.action_required {
            format!("Action required: {}", cause.text)
        } else {
            cause.text
        })?;
        for command in cause.commands.iter().take(MAX_COMMANDS) {
            line(&format!("  Run: {}", complete(command)))?;
        }
        let more = cause.commands.len().saturating_sub(MAX_COMMANDS);
        if more > 0 {
            line(&format!("  and the same for {more} more"))?;
        }
    }
    for cause in &report.connection_errors {
        line(&format!("  {cause}"))?;
    }
    for group in &report.autoscaling {
        line(&group.to_string())?;
    }
    for (address, balancer) in &report.load_balancers {
        let (name, healthy, all) = (
            &balancer.dns_name,
            balancer.healthy(),
            balancer.targets.len(),
        );
        line(&match &balancer.error {
            Some(why) => format!("Warning: cannot read load balancer {address}: {why}"),
            None => format!("Load balancer {address}: {name}, {healthy} of {all} targets healthy"),
        })?;
    }
    for warning in &report.warnings {
        line(&format!("Warning: {warning}"))?;
    }
    let risks = &report.data_at_risk;
    let limit = if all { risks.len() } else { MAX_RISKS };
    for risk in risks.iter().take(limit) {
        line(&format!("Data at risk: {}", risk.message))?;
        line(&format!("  To keep it: {}", risk.remedy))?;
    }
    if risks.len() > limit {
        line(&format!(
            "Data at risk, with details in `kitc status --all`: {}",
            risks[limit..]
                .iter()
                .map(|risk| &risk.owner)
                .unique()
                .join(", ")
        ))?;
    }
    if !risks.is_empty() {
        line(
            "Data that needs no protection gets the label `kit.data: disposable` or `shared` [KIT7096]",
        )?;
    }
    if !report.destroyed {
        line("")?;
        let rows = report.rows(all);
        table(&rows, color, out)?;
        if all {
            for (first, current) in report.moves.iter() {
                let text = format!("{current} has moved; tags and host names keep {first}");
                writeln!(out, "{}", printable_line(&text))?;
            }
            fact_table(report.fact_rows(), out)?;
        }
        if rows.len() < report.members.len() + report.unmanaged_nodes.len() {
            writeln!(
                out,
                "\nLarge groups have one row. `kitc status --all` lists each node."
            )?;
        }
    }
    Ok(())
}

fn table(rows: &[Row], color: bool, out: &mut impl Write) -> Result<(), Failure> {
    let header = [
        "NAME",
        "ROLE",
        "STATUS",
        "IP",
        "PUBLIC IP",
        "TYPE",
        "MACHINE",
        "VOLUME",
        "DISK",
        "AGE",
    ]
    .map(str::to_owned);
    let cells = |row: &Row| {
        [
            &row.name,
            &row.role,
            &row.status,
            &row.ip,
            &row.public_ip,
            &row.type_name,
            &row.machine,
            &row.volume,
            &row.disk,
            &row.age,
        ]
        .map(|cell| printable_line(cell).into_owned())
    };
    let values: Vec<[String; 10]> = rows.iter().map(cells).collect();
    // A column without any value is left out: Docker machines have no type.
    let is_empty: [bool; 10] =
        std::array::from_fn(|column| values.iter().all(|cells| cells[column] == "-"));
    let lines: Vec<[String; 10]> = std::iter::once(header).chain(values).collect();
    let mut widths = [0; 10];
    for line in &lines {
        for (width, cell) in widths.iter_mut().zip(line) {
            *width = (*width).max(cell.chars().count());
        }
    }
    for (index, cells) in lines.iter().enumerate() {
        let columns = cells
            .iter()
            .zip(widths)
            .zip(is_empty)
            .filter(|(_, is_empty)| !is_empty);
        let text: String = columns
            .map(|((cell, width), _)| format!("{cell:<width$}  "))
            .collect();
        let is_ready = index.checked_sub(1).is_none_or(|index| rows[index].ready);
        match color && !is_ready {
            true => writeln!(out, "\x1b[33m{}\x1b[0m", text.trim_end())?,
            false => writeln!(out, "{}", text.trim_end())?,
        }
    }
    Ok(())
}

fn fact_table(mut rows: Vec<[String; 8]>, out: &mut impl Write) -> Result<(), Failure> {
    if rows.is_empty() {
        return Ok(());
    }
    rows.insert(0, kit_operator::FACT_COLUMNS.map(str::to_owned));
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let widths: [usize; 8] = std::array::from_fn(width);
    writeln!(out)?;
    for row in &rows {
        let cells = row.iter().zip(widths);
        let text = cells
            .map(|(cell, width)| format!("{cell:<width$}"))
            .join("  ");
        writeln!(out, "{}", printable_line(text.trim_end()))?;
    }
    Ok(())
}
