//! Evaluation stack, to find and report dependency cycles.

use super::Evaluator;
use super::instances::OuterContext;
use crate::cycles::{self, Step};
use crate::hir::{DefKind, DefRef, ExprId};
use crate::names::Name;
use crate::value::{Resource, ResourceKind};

/// A value that is evaluated once.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Task {
    /// A parameter, constant or resource.
    Def(DefRef),
    /// The members or the count of a group.
    Group(DefRef),
    /// The machine configuration of a group.
    Machine(DefRef),
    /// A field of the role of a group.
    RoleField(DefRef, Name),
    Member(DefRef, u32),
    /// The IP that is set in a member. It does not depend on the machine.
    Ip(DefRef, u32),
}

impl Task {
    fn def(self) -> DefRef {
        match self {
            Self::Def(def)
            | Self::Group(def)
            | Self::Machine(def)
            | Self::RoleField(def, _)
            | Self::Member(def, _)
            | Self::Ip(def, _) => def,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Frame {
    task: Task,
    /// The expression that needs the value.
    used: Option<(u16, ExprId)>,
}

impl Evaluator<'_> {
    /// Begins a task. Its value is kept, so it is evaluated in isolation.
    pub(crate) fn begin(&mut self, task: Task) -> OuterContext {
        self.frames.push(Frame {
            task,
            used: self.at.take(),
        });
        self.isolate(task.def().module)
    }

    pub(crate) fn end(&mut self, outer: OuterContext) {
        self.restore(outer);
        self.at = self.frames.pop().and_then(|frame| frame.used);
    }

    pub(crate) fn is_open(&self, task: Task) -> bool {
        self.frames.iter().any(|frame| frame.task == task)
    }

    /// Reports a task that depends on itself.
    pub(crate) fn cycle(&mut self, task: Task) {
        let program = self.program;
        let begins = self
            .frames
            .iter()
            .rposition(|frame| frame.task == task)
            .unwrap_or_default();
        let place =
            |at: Option<(u16, ExprId)>| at.map(|(module, expr)| program.expr_span(module, expr));
        let step = |frame: &Frame| Step {
            name: self.task_name(frame.task),
            used: place(frame.used),
        };
        let mut steps: Vec<Step> = self.frames[begins..].iter().map(step).collect();
        let Some(first) = steps.first_mut() else {
            return;
        };
        first.used = place(self.at);
        let declared = match task {
            Task::Member(def, index) | Task::Ip(def, index) => self.member_span(def, index),
            Task::Def(_) | Task::Group(_) | Task::Machine(_) | Task::RoleField(..) => None,
        };
        let declared = declared.unwrap_or_else(|| program.def_span(task.def()));
        let mut error = cycles::error(
            &format!("`{}` depends on itself", self.task_name(task)),
            declared,
            &steps,
        );
        if let (Task::Def(def), [_]) = (task, steps.as_slice())
            && matches!(program.def(def).kind, DefKind::Param { .. })
        {
            error = error.with_help("in a `where` condition, `it` is the value");
        }
        match self.at {
            Some((module, expr)) => {
                self.report
                    .push_of(self.cause(module, expr), error.code, error.span, |_| error)
            }
            None => self.report.push(|_| error),
        }
    }

    fn task_name(&self, task: Task) -> String {
        match task {
            Task::Def(def) | Task::Group(def) => self.program.path_of(def),
            Task::Machine(def) => format!("{}.machine", self.program.path_of(def)),
            Task::RoleField(def, name) => {
                format!(
                    "{}.{}",
                    self.program.path_of(def),
                    self.program.names.text(name)
                )
            }
            Task::Member(def, index) => {
                self.address(Resource::new(ResourceKind::Member, def, index))
            }
            Task::Ip(def, index) => self.task_name(Task::Member(def, index)) + ".ip",
        }
    }
}
