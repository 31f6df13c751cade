//! `moved` declarations: from the addresses in the file to the first ones, which the runtime uses.

use std::collections::{BTreeMap, BTreeSet};

use kit_graph::{Moves, address_below, address_prefixes};
use kit_lang::{Diagnostic, Span};

use super::super::Evaluator;
use super::groups::{MAX_ID_BYTES, is_label};
use crate::codes;
use crate::hir::{DefKind, DefRef, Item};
use crate::value::{Data, Value};

/// The maximum number of declarations that apply to one address, one after the other. The limit
/// keeps the time linear.
const MAX_STEPS: usize = 64;

/// A declaration with complete addresses. In a component, each instance has its own.
struct Move {
    from: String,
    to: String,
    span: Span,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Group,
    Member,
    Resource,
    /// An instance of a component, or a map of resources. Only its parts are in the graph.
    Container,
}

impl Kind {
    const fn name(self) -> &'static str {
        match self {
            Self::Group => "group",
            Self::Member => "member",
            Self::Resource | Self::Container => "resource",
        }
    }
}

/// The addresses of a file.
#[derive(Default)]
struct Addresses {
    kinds: BTreeMap<String, Kind>,
    /// Addresses that may exist with other parameters, or whose members are not known.
    open: BTreeSet<String>,
    /// Addresses whose members or keys are known, but may be others with other parameters.
    computed: BTreeSet<String>,
}

impl Evaluator<'_> {
    /// Checks the `moved` declarations, and returns the first address of all that they concern.
    /// Reports at most one error, because each changes the meaning of the other declarations.
    pub(super) fn moves(&mut self) -> Moves {
        let declared = self.declared_moves();
        if declared.is_empty() || self.report.has_errors() {
            return Moves::default();
        }
        let addresses = self.addresses();
        let resolver = Resolver::new(&declared, &addresses);
        let mut warnings = Vec::new();
        let moves = resolver.and_then(|resolver| resolver.resolve(&mut warnings));
        self.report.extend(warnings);
        moves.unwrap_or_else(|error| {
            self.report.push(*error);
            Moves::default()
        })
    }

    /// The cluster's file and the instances that it declares.
    fn declared_modules(&self) -> Vec<u16> {
        let modules = self.program.with_instances(0);
        modules
            .filter(|module| !self.is_part_of_unused(*module))
            .collect()
    }

    fn declared_moves(&self) -> Vec<Move> {
        let program = self.program;

        let of_module = |module: u16| {
            program.module(module).moves.iter().map(move |moved| Move {
                from: program.address_in(module, &moved.from),
                to: program.address_in(module, &moved.to),
                span: program.span(module, moved.span),
            })
        };
        let modules = self.declared_modules();
        modules.into_iter().flat_map(of_module).collect()
    }

    fn addresses(&mut self) -> Addresses {
        let program = self.program;
        let mut addresses = Addresses::default();
        for module in self.declared_modules() {
            for (def, declared) in program.defs(module) {
                match &declared.kind {
                    DefKind::Resource { .. } => {
                        let value = self.def_value(def);
                        self.add_resource(program.path_of(def), &value, &mut addresses);
                    }
                    DefKind::Group { items, .. } => self.add_group(def, items, &mut addresses),
                    _ => {}
                }
            }
        }
        addresses
    }

    fn add_resource(&self, address: String, value: &Value, addresses: &mut Addresses) {
        let kind = match &value.data {
            Data::Config(config) if self.program.component(config.def).is_none() => Kind::Resource,
            Data::Config(_) => Kind::Container,
            Data::Map(entries) => {
                for (key, entry) in entries.iter() {
                    self.add_resource(format!("{address}[\"{key}\"]"), entry, addresses);
                }
                addresses.computed.insert(address.clone());
                Kind::Container
            }
            // It is `none`, or depends on a parameter without a value.
            _ => {
                addresses.open.insert(address);
                return;
            }
        };
        addresses.kinds.insert(address, kind);
    }

    fn add_group(&mut self, def: DefRef, items: &[Item], addresses: &mut Addresses) {
        let group = self.program.path_of(def);
        if !matches!(self.group_exists(def), Ok(true)) {
            addresses.open.insert(group);
            return;
        }
        let population = self.population(def).ok();
        for entry in population.iter().flat_map(|members| &members.entries) {
            let address = format!("{group}.{}", entry.id);
            addresses.kinds.insert(address, Kind::Member);
        }
        let is_member = |item: &Item| matches!(item, Item::Member(_));
        let computes_members = |item: &Item| !is_member(item) && item.has(is_member);
        if population.is_none() {
            addresses.open.insert(group.clone());
        } else if items.iter().any(computes_members) {
            addresses.computed.insert(group.clone());
        }
        addresses.kinds.insert(group, Kind::Group);
    }
}

type Checked<T> = Result<T, Box<Diagnostic>>;

fn wrong_move(moved: &Move, message: String, help: &str) -> Box<Diagnostic> {
    Box::new(Diagnostic::error(codes::WRONG_MOVE, moved.span, message).with_help(help))
}

/// Follows declarations from an address back to its first one.
struct Resolver<'m> {
    addresses: &'m Addresses,
    by_target: BTreeMap<&'m str, &'m Move>,
    by_source: BTreeMap<&'m str, &'m Move>,
}

impl<'m> Resolver<'m> {
    /// Fails if the declarations contradict each other or the file.
    fn new(declared: &'m [Move], addresses: &'m Addresses) -> Checked<Self> {
        let (mut by_target, mut by_source) = (BTreeMap::new(), BTreeMap::new());
        for moved in declared {
            let Move { from, to, .. } = moved;
            let (message, other) = if let Some(other) = by_source.insert(from.as_str(), moved) {
                match other.to == *to {
                    true => (format!("`{from}` moves to `{to}` twice"), other),
                    false => (
                        format!("`{from}` moves to both `{}` and `{to}`", other.to),
                        other,
                    ),
                }
            } else if let Some(other) = by_target.insert(to.as_str(), moved) {
                (
                    format!("both `{}` and `{from}` move to `{to}`", other.from),
                    other,
                )
            } else {
                continue;
            };
            let error = wrong_move(moved, message, "remove one of the two lines");
            return Err(Box::new(error.with_label(other.span, "the other move")));
        }
        let resolver = Self {
            addresses,
            by_target,
            by_source,
        };
        declared
            .iter()
            .try_for_each(|moved| resolver.check_cycle(moved))?;
        declared
            .iter()
            .try_for_each(|moved| resolver.check_source(moved))?;
        Ok(resolver)
    }

    fn check_cycle(&self, moved: &'m Move) -> Checked<()> {
        let next = |step: &&'m Move| self.by_source.get(step.to.as_str()).copied();
        let mut path = vec![moved.from.as_str()];
        for step in std::iter::successors(Some(moved), next).take(MAX_STEPS) {
            path.push(&step.to);
            if step.to == moved.from {
                let message = format!("these moves form a cycle: {}", path.join(" -> "));
                let help = "to return to a former address, remove the lines that lead away from it; two things cannot swap addresses";
                return Err(wrong_move(moved, message, help));
            }
        }
        Ok(())
    }

    fn check_source(&self, moved: &Move) -> Checked<()> {
        let Move { from, to, .. } = moved;
        match self.addresses.kinds.get(from) {
            // Something can move into a component or a map that takes its name.
            Some(Kind::Container) if address_below(to, from).is_some() => Ok(()),
            Some(kind) => Err(wrong_move(
                moved,
                format!(
                    "`{from}` has moved, but the file still has this {}",
                    kind.name()
                ),
                "rename it to the new address. Something new needs another name, because the provider knows what has moved by its first address",
            )),
            None => Ok(()),
        }
    }

    /// Follows the declarations in `table` from `address`, the most specific one first. Returns
    /// the last address, and the declarations that lead to it.
    fn follow(
        table: &BTreeMap<&'m str, &'m Move>,
        address: &str,
        other_end: fn(&Move) -> &str,
    ) -> Checked<(String, Vec<&'m Move>)> {
        let (mut address, mut steps) = (address.to_owned(), Vec::<&Move>::new());
        loop {
            let is_new = |moved: &Move| !steps.iter().any(|step| std::ptr::eq(*step, moved));
            let found = address_prefixes(&address).find_map(|prefix| {
                let moved = *table.get(prefix).filter(|moved| is_new(moved))?;
                Some((moved, prefix.len()))
            });
            let Some((moved, length)) = found else {
                return Ok((address, steps));
            };
            if steps.len() == MAX_STEPS {
                let message = format!("more than {MAX_STEPS} moves follow each other");
                let help = "replace them by one line from the first address to the current one";
                return Err(wrong_move(moved, message, help));
            }
            address.replace_range(..length, other_end(moved));
            steps.push(moved);
        }
    }

    fn resolve(self, warnings: &mut Vec<Diagnostic>) -> Checked<Moves> {
        // By first address: the current one, its kind, and the declarations between them.
        let mut things: BTreeMap<String, (&str, Kind, Vec<&Move>)> = BTreeMap::new();
        let mut applied = BTreeSet::new();
        for (current, kind) in &self.addresses.kinds {
            let (first, steps) = Self::follow(&self.by_target, current, |moved| &moved.from)?;
            applied.extend(steps.iter().map(|moved| moved.to.as_str()));
            if *kind == Kind::Container {
                continue;
            }
            if let Some((other, _, others)) = things.get(&first)
                && let Some(moved) = steps.first().or(others.first())
            {
                let message = format!("both `{other}` and `{current}` were `{first}` at first");
                return Err(wrong_move(
                    moved,
                    message,
                    "give the newer one another name",
                ));
            }
            things.insert(first, (current, *kind, steps));
        }
        // A cluster may still have what these parameters do not create, and its plan names it.
        let mut pairs = BTreeMap::new();
        for moved in self.by_target.values() {
            if !applied.contains(moved.to.as_str()) {
                let target = self.absent_target(moved, warnings)?;
                let (first, _) = Self::follow(&self.by_target, &target, |moved| &moved.from)?;
                pairs.insert(first, target);
            }
        }
        for (first, (current, kind, steps)) in &things {
            let group = first
                .rsplit_once('.')
                .and_then(|(group, _)| things.get(group));
            let group = group.filter(|(_, kind, _)| *kind == Kind::Group);
            if let Some(moved) = steps.first() {
                check_kind(
                    moved,
                    (first, current, *kind),
                    group.map(|(group, ..)| *group),
                )?;
            }
        }
        let things = things.into_iter();
        pairs.extend(things.map(|(first, (current, ..))| (first, current.to_owned())));
        Ok(pairs.into_iter().collect())
    }

    /// Returns the current address of a target that does not exist. Fails unless other parameters
    /// may create it.
    fn absent_target(&self, moved: &Move, warnings: &mut Vec<Diagnostic>) -> Checked<String> {
        let (target, _) = Self::follow(&self.by_source, &moved.to, |moved| &moved.to)?;
        let Addresses {
            kinds,
            open,
            computed,
        } = self.addresses;
        let known = |prefix: &&str| kinds.contains_key(*prefix) || open.contains(*prefix);
        let nearest = address_prefixes(&target).find(known).unwrap_or_default();
        if computed.contains(nearest) {
            let message = format!(
                "with these parameters, there is no `{target}`: a cluster that has `{}` loses it",
                moved.from
            );
            let help =
                "write an address that exists after `->`; if you have deleted it, remove the line";
            warnings.push(Diagnostic::warning(codes::ADVICE, moved.span, message).with_help(help));
        }
        if computed.contains(nearest) || open.contains(nearest) {
            return Ok(target);
        }
        Err(wrong_move(
            moved,
            format!("the file has no group, member or resource `{target}`"),
            "if it has moved again, write its current address after `->`; if you have deleted it, remove the line",
        ))
    }
}

/// Fails if a member moves to another group, or something changes between a member and another
/// kind. `former_group` is the current address of the group around the first address.
fn check_kind(
    moved: &Move,
    (first, current, kind): (&str, &str, Kind),
    former_group: Option<&str>,
) -> Checked<()> {
    let same_kind = "the old and the new address must be two groups, two members or two resources";
    let own_group = current.rsplit_once('.').map(|(group, _)| group);
    let (message, help) = match (kind, first.rsplit_once('.')) {
        (Kind::Member, Some((_, id))) if !is_label(id, MAX_ID_BYTES) => (
            format!("`{first}` cannot be the address of a member"),
            same_kind.to_owned(),
        ),
        (Kind::Member, Some(_)) if former_group == own_group => return Ok(()),
        (Kind::Member, Some((group, _))) => (
            format!("`{first}` cannot become `{current}`: a member stays in its group"),
            match former_group {
                Some(_) => "add a new member to the other group, and copy the data".to_owned(),
                None => format!(
                    "if the group has moved, add `moved {group} -> {}`",
                    own_group.unwrap_or_default()
                ),
            },
        ),
        (Kind::Member, None) => (
            format!("`{current}` is a member, but `{first}` is not"),
            same_kind.to_owned(),
        ),
        _ if former_group.is_some() => (
            format!(
                "`{first}` is a member, but `{current}` is a {}",
                kind.name()
            ),
            same_kind.to_owned(),
        ),
        _ => return Ok(()),
    };
    Err(wrong_move(moved, message, &help))
}
