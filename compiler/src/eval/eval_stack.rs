//! Evaluation stack, to find and report dependency cycles.

use super::Evaluator;
use crate::cycles;
use crate::hir::{DefKind, DefRef, ExprId};
use crate::names::Name;
use crate::value::{Origin, Resource, ResourceKind, Value};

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
    /// Evaluates a task. Its value is kept, so it is evaluated in isolation. Returns the error
    /// value if the task depends on itself, which is reported.
    pub(crate) fn run<T>(
        &mut self,
        task: Task,
        evaluate: impl FnOnce(&mut Self) -> T,
    ) -> Result<T, Value> {
        if let Some(begins) = self.frames.iter().position(|frame| frame.task == task) {
            self.cycle(task, begins);
            return Err(Value::error(Origin::def(task.def())));
        }
        let used = self.at.take();
        self.frames.push(Frame { task, used });
        let result = self.isolated(task.def().module, evaluate);
        self.frames.pop();
        self.at = used;
        Ok(result)
    }

    pub(crate) fn is_open(&self, task: Task) -> bool {
        self.frames.iter().any(|frame| frame.task == task)
    }

    /// Reports a task that depends on itself. `begins` is the index of its frame.
    fn cycle(&mut self, task: Task, begins: usize) {
        let program = self.program;
        let place =
            |at: Option<(u16, ExprId)>| at.map(|(module, expr)| program.expr_span(module, expr));
        let step = |frame: &Frame| (self.task_name(frame.task), place(frame.used));
        let steps = Vec::from_iter(self.frames[begins..].iter().map(step));
        let declared = match task {
            Task::Member(def, index) | Task::Ip(def, index) => self.member_span(def, index),
            Task::Def(_) | Task::Group(_) | Task::Machine(_) | Task::RoleField(..) => None,
        };
        let declared = declared.unwrap_or_else(|| program.def_span(task.def()));
        let mut error = cycles::error(
            &format!("`{}` depends on itself", self.task_name(task)),
            &steps,
            place(self.at),
            declared,
        );
        if let (Task::Def(def), [_]) = (task, steps.as_slice())
            && matches!(program.def(def).kind, DefKind::Param { .. })
        {
            error = error.with_help("in a `where` condition, `it` is the value");
        }
        match self.at {
            Some((module, expr)) => {
                self.report
                    .push_of(self.cause(module, expr), error.code, error.span, || error)
            }
            None => self.report.push(error),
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
