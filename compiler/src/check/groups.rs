//! Groups and their members.

use std::rc::Rc;

use super::blocks::Owner;
use super::mismatch::quoted_name;
use super::{Checker, GroupInfo, MemberInfo, Place};
use crate::diagnostics;
use crate::hir::{BuiltIn, DefKind, DefRef, Expr, ExprId, Item, MemberDecl, MemberId, NameUse, Target};
use crate::names::{Name, own};
use crate::types::{Ty, widen};

impl Checker<'_> {
    /// Facts about a group from its items, without any types.
    pub(crate) fn group_info(&mut self, def: DefRef) -> Rc<GroupInfo> {
        if let Some(info) = self.checked.groups.get(&def) {
            return info.clone();
        }
        let program = self.program;
        let DefKind::Group { role, items } = &program.def(def).kind else { return Rc::default() };
        let mut info = GroupInfo::default();
        let mut all: Option<MemberInfo> = None;
        for item in items {
            match item {
                Item::Field { name: own::MACHINE, value, .. } => {
                    info.of_machine = MemberInfo {
                        has_ip: self.sets(def.module, *value, own::IP),
                        has_volume: self.sets(def.module, *value, own::VOLUME),
                    };
                }
                Item::Field { name, .. } => {
                    let is_known =
                        *name == own::COUNT || role.is_none_or(|role| program.schema(role).field(*name).is_some());
                    info.has_errors |= !is_known;
                }
                Item::Member(member) => {
                    let own = self.member_info(def.module, member);
                    all = Some(all.map_or(own, |all| all.and(own)));
                    match member.id {
                        MemberId::Name(name) => {
                            let target = Target::Member { group: def, name };
                            let place = program.span(def.module, member.span);
                            program.record_name(|| NameUse::new(place, target).declaring());
                            info.members.entry(name).or_insert(own);
                        }
                        MemberId::Computed(_) => info.has_generated = true,
                    }
                }
                Item::For(_) | Item::If(_) => {
                    info.has_generated = true;
                    self.generated_members(def.module, item, &mut all);
                }
                Item::Error | Item::Entry { .. } | Item::Element(_) => info.has_errors = true,
                Item::Require(_) => {}
            }
        }
        info.own = all.unwrap_or_default();
        self.remember_group(def, info)
    }

    /// The same facts, and the type of the machine unless it is being checked.
    pub(super) fn group_with_machine(&mut self, def: DefRef) -> Rc<GroupInfo> {
        let info = self.group_info(def);
        if info.has_machine || self.open_groups.contains(&def) {
            return info;
        }
        let program = self.program;
        let DefKind::Group { items, .. } = &program.def(def).kind else { return info };
        let machine = items.iter().find_map(|item| match item {
            Item::Field { name: own::MACHINE, value, .. } => Some(*value),
            _ => None,
        });
        let mut info = GroupInfo { has_machine: true, ..GroupInfo::clone(&info) };
        if let Some(machine) = machine {
            let ty = self.machine_type(def, machine);
            if let Ty::Config(of) = program.strip(&ty)
                && program.component(*of).is_none()
            {
                info.machine = Some(*of);
                info.machine_named = matches!(ty, Ty::Alias(_)).then(|| ty.clone());
            }
        }
        self.remember_group(def, info)
    }

    /// The type of the machine of a group. It cannot use the members of the group.
    fn machine_type(&mut self, def: DefRef, machine: ExprId) -> Ty {
        self.open_groups.push(def);
        self.open.push((def, None));
        let outer = std::mem::replace(&mut self.base, self.locals.len());
        let ty = self.infer(def.module, machine);
        self.base = outer;
        self.open.pop();
        self.open_groups.pop();
        ty
    }

    fn member_info(&self, module: u16, member: &MemberDecl) -> MemberInfo {
        let sets = |wanted: Name| {
            member.items.iter().any(|item| {
                matches!(item, Item::Field { name, value, .. } if *name == wanted && !self.is_optional(module, *value))
            })
        };
        MemberInfo { has_ip: sets(own::IP), has_volume: sets(own::VOLUME) }
    }

    /// True if an expression can be `none`, as far as literals and declared types show it.
    fn is_optional(&self, module: u16, expr: ExprId) -> bool {
        match self.expr(module, expr) {
            Expr::None => true,
            Expr::Def(def) => match &self.program.def(*def).kind {
                DefKind::Param { ty, .. } | DefKind::Let { ty: Some(ty), .. } => {
                    matches!(self.program.strip(ty), Ty::Opt(_))
                }
                DefKind::Let { value, .. } => matches!(self.expr(def.module, *value), Expr::None),
                _ => false,
            },
            Expr::CallFn { function, .. } => match &self.program.def(*function).kind {
                DefKind::Fn { ret: Some(ret), .. } => matches!(self.program.strip(ret), Ty::Opt(_)),
                _ => false,
            },
            Expr::If { then, otherwise, .. } => self.is_optional(module, *then) || self.is_optional(module, *otherwise),
            Expr::Match { arms, .. } => arms.iter().any(|arm| self.is_optional(module, arm.value)),
            _ => false,
        }
    }

    fn generated_members(&self, module: u16, item: &Item, all: &mut Option<MemberInfo>) {
        let items = match item {
            Item::Member(member) => {
                let own = self.member_info(module, member);
                *all = Some(all.map_or(own, |all| all.and(own)));
                return;
            }
            Item::For(repeated) => &repeated.items,
            Item::If(conditional) => &conditional.items,
            _ => return,
        };
        items.iter().for_each(|item| self.generated_members(module, item, all));
    }

    fn remember_group(&mut self, def: DefRef, info: GroupInfo) -> Rc<GroupInfo> {
        let info = Rc::new(info);
        self.checked.groups.insert(def, info.clone());
        info
    }

    /// True if a resource configuration sets a field, as far as its text shows it.
    fn sets(&self, module: u16, expr: ExprId, wanted: Name) -> bool {
        let sets =
            |items: &[Item]| items.iter().any(|item| matches!(item, Item::Field { name, .. } if *name == wanted));
        match self.expr(module, expr) {
            Expr::Construct { items, .. } => sets(items),
            Expr::With { base, items } => sets(items) || self.sets(module, *base, wanted),
            Expr::Def(def) => match &self.program.def(*def).kind {
                DefKind::Let { value, .. } if def.module == module => {
                    matches!(self.expr(module, *value), Expr::Construct { items, .. } if sets(items))
                }
                _ => false,
            },
            _ => false,
        }
    }

    pub(super) fn group(&mut self, def: DefRef, role: Option<DefRef>, items: &[Item]) {
        let program = self.program;
        let info = self.group_with_machine(def);
        let module = def.module;
        for item in items {
            let Item::Field { name, span, value } = item else {
                self.group_item(module, item, &info);
                continue;
            };
            let schema = role.map(|role| (role, program.schema(role)));
            if schema.is_none_or(|(_, schema)| schema.field(*name).is_none()) {
                let place = program.span(module, *span);
                program.record_name(|| NameUse::new(place, Target::BuiltIn(BuiltIn::FieldOfGroup)));
            }
            match (*name, schema) {
                (own::MACHINE, _) => {
                    let ty = self.machine_type(def, *value);
                    let is_machine = matches!(program.strip(&ty), Ty::Config(of) if program.schema(*of).is_machine());
                    if !is_machine && !matches!(program.strip(&ty), Ty::Error) {
                        self.mark_error(module, *value);
                        let (span, found) =
                            (program.expr_span(module, *value), program.show(&widen(program.strip(&ty))));
                        let error = diagnostics::mismatch(span, "machine", "a machine configuration", &found);
                        self.report.push(|_| match quoted_name(program, module, *value) {
                            Some(name) => diagnostics::quoted_name(error, name),
                            None => error,
                        });
                    }
                }
                (own::COUNT, _) => self.count(module, *value),
                (_, Some((role, schema))) => {
                    let owner = Owner::Group { role, machine: info.machine };
                    self.field(module, (*name, *span, *value), schema, owner);
                }
                (_, None) => drop(self.infer(module, *value)),
            }
        }
    }

    /// Checks the `count` of a group: a number, a range, or an `if` that chooses between them.
    fn count(&mut self, module: u16, expr: ExprId) {
        match self.expr(module, expr) {
            _ if self.program.is_range(module, expr) => drop(self.infer(module, expr)),
            Expr::If { condition, then, otherwise } => {
                self.check(module, *condition, &Ty::Bool, Place::Computed);
                self.assuming(module, *condition, true, |checker| checker.count(module, *then));
                self.assuming(module, *condition, false, |checker| checker.count(module, *otherwise));
            }
            _ => self.check(module, expr, &Ty::Int, Place::Named(own::COUNT)),
        }
    }

    fn group_item(&mut self, module: u16, item: &Item, info: &GroupInfo) {
        self.each_item(module, std::slice::from_ref(item), "in the `for` or `if` of a group", &mut |checker, item| {
            match item {
                Item::Member(member) => {
                    if let MemberId::Computed(id) = member.id {
                        checker.check(module, id, &Ty::Str, Place::Unnamed);
                    }
                    checker.paired_volume(module, &member.items);
                    match info.machine {
                        Some(machine) => checker.config_fields(module, &member.items, machine),
                        None => {
                            for item in &member.items {
                                if let Item::Field { value, .. } = item {
                                    checker.infer(module, *value);
                                }
                            }
                        }
                    }
                    true
                }
                Item::Field { name, span, value } => {
                    checker.infer(module, *value);
                    let (span, name) = (checker.program.span(module, *span), checker.program.names.text(*name));
                    checker.report.push(|_| diagnostics::conditional_field(span, name));
                    true
                }
                Item::Require(_) => {
                    checker.requires(module, std::slice::from_ref(item));
                    true
                }
                _ => false,
            }
        });
    }

    /// Reports a declared volume of two members.
    fn paired_volume(&mut self, module: u16, items: &[Item]) {
        let program = self.program;
        let volume = items.iter().find_map(|item| match item {
            Item::Field { name: own::VOLUME, value, .. } => Some(*value),
            _ => None,
        });
        let Some(value) = volume.filter(|value| self.is_path(module, *value)) else { return };
        if !matches!(program.strip(&self.infer(module, value)), Ty::Ref(_)) {
            return;
        }
        let span = program.expr_span(module, value);
        let Some((_, first)) = self.paired.iter().find(|(known, _)| self.same_path(module, *known, value)).copied()
        else {
            self.paired.push((value, span));
            return;
        };
        self.mark_error(module, value);
        self.report.push(|_| diagnostics::volume_twice(span, first));
    }
}
