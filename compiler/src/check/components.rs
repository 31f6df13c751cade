//! Components and outputs.

use kit_lang::Span;

use super::{Checker, State, ValueContext};
use crate::hir::{DefRef, ExprId, Target, Ty};
use crate::names::Name;
use crate::{codes, cycles, diagnostics};

impl Checker<'_> {
    /// Checks the body of a component once for all its instances.
    pub(super) fn component(&mut self, def: DefRef, inside: u16) {
        self.open_components.push(def);
        self.check_module(inside);
        self.open_components.pop();
    }

    /// The type of `Zone { … }`. The component is checked first, to find cycles.
    pub(super) fn component_used(&mut self, expr: ExprId, def: DefRef) -> Ty {
        if self.program.component(def).is_none() {
            return Ty::Config(def);
        }
        let is_cycle = self.open_components.contains(&def);
        self.def_type(def, Some(self.expr_span(expr)));
        if is_cycle { Ty::Error } else { Ty::Config(def) }
    }

    pub(super) fn component_cycle(&mut self, def: DefRef, used: Option<Span>) -> Ty {
        let program = self.program;
        let open = self.open_components.iter().skip_while(|open| **open != def);
        let steps = Vec::from_iter(open.map(|open| (program.path_of(*open), None)));
        let message = format!("the component `{}` contains itself", program.path_of(def));
        self.report
            .push(cycles::error(&message, &steps, used, program.def_span(def)));
        self.states[def.module as usize][def.index as usize] = State::Done(Ty::Error);
        Ty::Error
    }

    /// An output of a file is data. An output of a component can also be a resource or a group.
    pub(super) fn output(&mut self, def: DefRef, declared: Option<&Ty>, value: ExprId) -> Ty {
        let program = self.program;
        let place = ValueContext::Named(program.def(def).name);
        let ty = self.declared_or_inferred(declared, value, place);
        let is_component = program.module(self.module).is_component;
        if !is_component && program.holds_secret(&ty) {
            return self.reject(value, |span| diagnostics::secret_shown(span, "an output"));
        }
        let is_data = match program.strip(&ty) {
            Ty::Config(_) => false,
            Ty::Group(_) | Ty::Members(_) | Ty::Member(_) => is_component,
            Ty::Ref(of) => program.component(*of).is_none() || is_component,
            _ => true,
        };
        if is_data {
            return ty;
        }
        let message = format!("expected data, found {}", program.show(&ty));
        self.fail(
            codes::MISMATCH,
            value,
            message,
            Some("use one of its fields"),
        )
    }

    /// A parameter or an output of a component, read from an instance or from its configuration.
    pub(super) fn component_field(
        &mut self,
        base: ExprId,
        (component, inside): (DefRef, u16),
        is_instance: bool,
        (name, span): (Name, Span),
    ) -> Ty {
        let program = self.program;
        let text = program.names.text(name);
        let kind = program.path_of(component);
        if let Some(found) = program.offered(inside, name) {
            program.record_use(span, Target::Def(found));
            if let Some(field) = program.schema(component).field(name) {
                return field.ty.clone();
            }
            if is_instance {
                return self.def_type(found, Some(self.expr_span(base)));
            }
            self.report
                .push(diagnostics::runtime_field_of_config(span, text, &kind));
            return Ty::Error;
        }
        let within = program.module(inside);
        if !within.may_declare(name, text) {
            let outputs = program
                .outputs(inside)
                .map(|output| program.def_name(output));
            let known = program
                .field_names(program.schema(component))
                .chain(outputs);
            let is_inside = program.find_def(inside, name).is_some();
            let help =
                is_inside.then(|| format!("add an output to the component: `output … = {text}`"));
            let owner = format!("`{kind}`");
            self.report
                .push_with(|| diagnostics::unknown_field(span, &owner, text, known, help));
        }
        Ty::Error
    }
}
