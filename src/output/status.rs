//! The status of a cluster as text.

use std::io::{IsTerminal as _, Write};

use itertools::Itertools as _;
use kit_model::Kitc;
use kit_operator::{Report, Row};

use crate::output::color::{YELLOW, paint};
use crate::output::printable::printable_line;
use crate::output::wrap::wrapped;
use crate::{Console, Failure};

/// Commands that are printed for one cause.
const MAX_COMMANDS: usize = 5;

/// Data at risk that is printed with its remedy.
const MAX_RISKS: usize = 5;

/// Columns of a usual terminal.
const WIDTH: usize = 80;

/// Prints the state for people. `all` lists the nodes of large groups, with all columns and facts.
pub(crate) fn write(report: &Report, all: bool, console: &mut Console) -> Result<(), Failure> {
    let color = console.color_out();
    let suggestions = console.suggestions.clone();
    let complete = |command: &str| suggestions.complete(command);
    let is_terminal = std::io::stdout().is_terminal();
    let out = console.out();
    let mut line = |text: &str| {
        let text = printable_line(&suggestions.in_text(text)).into_owned();
        // Programs get one line for each statement, and a command must work when it is pasted.
        match is_terminal && !text.starts_with("  Run: ") {
            true => writeln!(out, "{}", wrapped(&text, WIDTH)),
            false => writeln!(out, "{text}"),
        }
    };
    line(&format!(
        "Cluster {}   {}",
        kit_operator::cluster_title(&report.cluster, report.simulated),
        report.headline()
    ))?;
    let quorum = report.quorum.map(|quorum| quorum.to_string());
    let leadership = quorum
        .into_iter()
        .chain(report.controller_line())
        .join("   ");
    for text in [leadership].into_iter().chain(report.revision_line()) {
        if !text.is_empty() {
            line(&text)?;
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
    for floating_ip in &report.floating_ips {
        line(&floating_ip.to_string())?;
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
    for text in report.backup_lines(all) {
        line(&text)?;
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
            "Data at risk, with details in `{}`: {}",
            Kitc::StatusOfAll,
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
        node_table(&rows, all, color, out)?;
        if all {
            for (first, current) in report.moves.iter() {
                let text = format!("{current} has moved; tags and host names keep {first}");
                writeln!(out, "{}", printable_line(&text))?;
            }
            let facts = report.fact_rows();
            let columns = kit_operator::FACT_COLUMNS.iter().enumerate();
            let columns =
                columns.map(|(index, title)| column(title, facts.iter().map(|row| &row[index])));
            if !facts.is_empty() {
                writeln!(out, "\n{}", lines_of(&columns.collect_vec()).join("\n"))?;
            }
        }
        if rows.len() < report.members.len() + report.unmanaged_nodes.len() {
            writeln!(
                out,
                "\nLarge groups have one row. `{}` lists each node.",
                Kitc::StatusOfAll
            )?;
        }
    }
    Ok(())
}

/// Prints the nodes. Unless `all`, the last columns are left out until the table fits.
fn node_table(rows: &[Row], all: bool, color: bool, out: &mut impl Write) -> Result<(), Failure> {
    /// Columns that are always shown: up to the host name.
    const ALWAYS: usize = 4;
    let of = |title, cell: fn(&Row) -> &String| column(title, rows.iter().map(cell));
    let mut columns = vec![
        of("NAME", |row| &row.name),
        of("ROLE", |row| &row.role),
        of("STATUS", |row| &row.status),
        of("HOSTNAME", |row| &row.hostname),
        of("IP", |row| &row.ip),
        of("PUBLIC IP", |row| &row.public_ip),
        of("DISK", |row| &row.disk),
        of("TYPE", |row| &row.type_name),
        of("AGE", |row| &row.age),
    ];
    if all {
        columns.extend([
            of("MACHINE", |row| &row.machine),
            of("VOLUME", |row| &row.volume),
        ]);
    }
    // A column without any value is left out: Docker machines have no type.
    columns.retain(|cells| cells[1..].iter().any(|cell| cell != "-"));
    let is_too_wide = |columns: &[_]| {
        lines_of(columns)
            .iter()
            .any(|line| line.chars().count() > WIDTH)
    };
    while !all && columns.len() > ALWAYS && is_too_wide(&columns) {
        columns.pop();
    }
    let are_ready = [true].into_iter().chain(rows.iter().map(|row| row.ready));
    for (line, is_ready) in lines_of(&columns).iter().zip(are_ready) {
        writeln!(out, "{}", paint(color && !is_ready, YELLOW, line))?;
    }
    Ok(())
}

fn column<'a>(title: &str, cells: impl Iterator<Item = &'a String>) -> Vec<String> {
    let cells = cells.map(|cell| printable_line(cell).into_owned());
    [title.to_owned()].into_iter().chain(cells).collect()
}

/// Returns the lines of a table with these columns, which have the same length.
fn lines_of(columns: &[Vec<String>]) -> Vec<String> {
    let mut lines = vec![String::new(); columns.first().map_or(0, Vec::len)];
    for cells in columns {
        let width = cells
            .iter()
            .map(|cell| cell.chars().count())
            .max()
            .unwrap_or(0);
        for (line, cell) in lines.iter_mut().zip(cells) {
            *line += &format!("{cell:<width$}  ");
        }
    }
    lines
        .iter()
        .map(|line| line.trim_end().to_owned())
        .collect()
}
