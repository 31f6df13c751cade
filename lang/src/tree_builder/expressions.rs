//! Converts flat rows of operands and operators to nested nodes by precedence, in one pass and
//! without recursion.

use crate::tree_builder::Checkpoint;

use super::{ExprFrame, Frame, FrameKind, MAX_HEIGHT, Operator, OperatorKind, TreeBuilder};
use crate::precedence::{self, Precedence};
use crate::syntax_error::{ErrorContext, Expected, Problem};
use crate::syntax_kind::SyntaxKind;

impl TreeBuilder<'_> {
    pub(super) fn expr(&mut self) -> Option<&mut ExprFrame> {
        match self.frames.last_mut() {
            Some(Frame {
                kind: FrameKind::Expr(expr),
                ..
            }) => Some(expr),
            _ => None,
        }
    }

    /// The start of the current operand.
    pub(super) fn operand(&mut self) -> Option<Checkpoint> {
        self.expr().map(|expr| expr.operand)
    }

    /// Handles the start of a node: the operand of an expression that expects one, or the next
    /// alternative of a type.
    pub(super) fn operand_begins(&mut self) {
        let checkpoint = self.green.checkpoint();
        match self.frames.last_mut() {
            Some(Frame {
                kind: FrameKind::Expr(expr),
                height,
                ..
            }) if expr.expects_operand => {
                expr.operand = checkpoint;
                expr.expects_operand = false;
                *height = 0;
            }
            Some(Frame {
                kind: FrameKind::Type { atom, .. },
                ..
            }) => *atom = checkpoint,
            _ => {}
        }
    }

    /// Handles a token between the operands of an expression. Only trivia may precede it.
    pub(super) fn operator(&mut self, kind: SyntaxKind, start: usize, end: usize) {
        if self.too_long.is_some() {
            self.trivia(start);
            self.token(kind, end);
            return;
        }
        let expects_operand = self.expr().is_some_and(|expr| expr.expects_operand);
        match kind {
            SyntaxKind::MINUS | SyntaxKind::BANG if expects_operand => {
                let checkpoint = self.green.checkpoint();
                self.green.start_node(SyntaxKind::UNARY_EXPR.into());
                self.push_operator(OperatorKind::Prefix, checkpoint, 0, start);
            }
            SyntaxKind::IF_KW if expects_operand => {
                let checkpoint = self.green.checkpoint();
                self.push_operator(OperatorKind::Condition, checkpoint, 0, start);
            }
            SyntaxKind::THEN_KW => self.then(start),
            SyntaxKind::ELSE_KW => self.otherwise(start),
            SyntaxKind::DOT => {
                if let Some(operand) = self.operand() {
                    self.green
                        .start_node_at(operand, SyntaxKind::FIELD_EXPR.into());
                }
                if let Some(expr) = self.expr() {
                    expr.after_dot = true;
                }
            }
            _ => {
                if let Some(precedence) = precedence::of(kind)
                    && !expects_operand
                {
                    self.begin_binary(precedence, start);
                    self.next_operand();
                }
            }
        }
        self.trivia(start);
        self.token(kind, end);
    }

    /// Adds an incomplete operator. Each one becomes a level of the tree.
    fn push_operator(
        &mut self,
        kind: OperatorKind,
        checkpoint: Checkpoint,
        left_height: u32,
        start: usize,
    ) {
        self.operators.push(Operator {
            kind,
            checkpoint,
            left_height,
            start,
        });
        if self.operators.len() > MAX_HEIGHT as usize && self.too_long.is_none() {
            self.too_long = Some(start);
        }
    }

    /// The innermost operator of the current expression.
    fn top(&mut self) -> Option<OperatorKind> {
        let first = self.expr()?.operators;
        self.operators
            .get(first..)?
            .last()
            .map(|operator| operator.kind)
    }

    fn begin_binary(&mut self, precedence: Precedence, start: usize) {
        while let Some(top) = self.top() {
            let binds = match top {
                OperatorKind::Prefix => true,
                OperatorKind::Binary(left) => {
                    left > precedence || (left == precedence && !precedence.is_right())
                }
                _ => false,
            };
            if !binds {
                break;
            }
            if precedence == Precedence::Comparison
                && top == OperatorKind::Binary(Precedence::Comparison)
            {
                let first = self
                    .operators
                    .last()
                    .map_or(start, |operator| operator.start);
                self.report(Problem::ChainedComparison { first }, start, start + 1);
            }
            self.reduce();
        }
        if let Some(operand) = self.operand() {
            let height = self.height();
            self.green
                .start_node_at(operand, SyntaxKind::BINARY_EXPR.into());
            self.push_operator(OperatorKind::Binary(precedence), operand, height, start);
        }
    }

    /// Completes the innermost operator. Its node becomes the current operand.
    fn reduce(&mut self) {
        let Some(operator) = self.operators.pop() else {
            return;
        };
        if self.too_long.is_some() {
            // The expression is too long, so the text is rejected without a structure.
            return;
        }
        match operator.kind {
            OperatorKind::Condition => {
                self.green
                    .start_node_at(operator.checkpoint, SyntaxKind::IF_EXPR.into());
                self.expected(Expected::Then);
            }
            OperatorKind::Then => self.expected(Expected::Else),
            OperatorKind::Prefix | OperatorKind::Binary(_) | OperatorKind::Else => {}
        }
        self.green.finish_node();
        if let Some(frame) = self.frames.last_mut() {
            frame.height = frame.height.max(operator.left_height) + 1;
            let height = frame.height;
            if let FrameKind::Expr(expr) = &mut frame.kind {
                expr.operand = operator.checkpoint;
            }
            self.raise(height);
        }
    }

    /// True if the current expression has an operator of this kind.
    fn has_operator(&mut self, kind: OperatorKind) -> bool {
        let Some(first) = self.expr().map(|expr| expr.operators) else {
            return false;
        };
        self.operators
            .get(first..)
            .is_some_and(|all| all.iter().any(|operator| operator.kind == kind))
    }

    fn reduce_until(&mut self, kind: OperatorKind) {
        while self.top().is_some_and(|top| top != kind) {
            self.reduce();
        }
    }

    fn reduce_all(&mut self) {
        while self.top().is_some() {
            self.reduce();
        }
    }

    /// Handles `then`, which ends the condition of the innermost `if`.
    fn then(&mut self, start: usize) {
        let height = self.height();
        if self.has_operator(OperatorKind::Condition) {
            self.reduce_until(OperatorKind::Condition);
            if let Some(operator) = self.operators.last_mut() {
                operator.kind = OperatorKind::Then;
                operator.left_height = height;
                self.green
                    .start_node_at(operator.checkpoint, SyntaxKind::IF_EXPR.into());
            }
        } else {
            self.reduce_all();
            self.report(
                Problem::Unexpected(ErrorContext::AfterItem),
                start,
                start + "then".len(),
            );
        }
        self.next_operand();
    }

    /// Handles the `else` of the innermost `if`, or the one before the message of a condition.
    fn otherwise(&mut self, start: usize) {
        let height = self.height();
        if self.has_operator(OperatorKind::Then) {
            self.reduce_until(OperatorKind::Then);
            if let Some(operator) = self.operators.last_mut() {
                operator.kind = OperatorKind::Else;
                operator.left_height = operator.left_height.max(height);
            }
        } else {
            self.reduce_all();
            let takes_message = self.expr_belongs_to_condition();
            match self.expr() {
                Some(expr) if takes_message && !expr.in_message => expr.in_message = true,
                _ => self.report(
                    Problem::Unexpected(ErrorContext::AfterItem),
                    start,
                    start + "else".len(),
                ),
            }
        }
        self.next_operand();
    }

    fn next_operand(&mut self) {
        if let Some(expr) = self.expr() {
            expr.expects_operand = true;
        }
    }

    /// True if the current expression belongs to a `require` or a `where`.
    fn expr_belongs_to_condition(&self) -> bool {
        let parent = self.frames.iter().rev().nth(1).map(|frame| &frame.kind);
        matches!(
            parent,
            Some(FrameKind::Node(
                SyntaxKind::REQUIRE | SyntaxKind::REFINEMENT
            ))
        )
    }

    pub(super) fn leave_expr(&mut self) {
        let first = self.expr().map_or(0, |expr| expr.operators);
        while self.operators.len() > first + 1 {
            self.reduce();
        }
        if self.top() == Some(OperatorKind::Condition) {
            // The next event shows whether this is an `if` with a block of elements.
            self.pending_if = self.operators.pop();
        } else {
            self.reduce_all();
        }
        let takes_message = self.expr_belongs_to_condition();
        if let Some(Frame {
            kind: FrameKind::Expr(expr),
            height,
            ..
        }) = self.frames.pop()
        {
            self.raise(height);
            if takes_message && !expr.in_message {
                self.expected(Expected::Message);
            }
        }
    }

    /// Reports a missing `then` if no block follows the condition of an `if`.
    pub(super) fn resolve_pending_if(&mut self) {
        if let Some(condition) = self.pending_if.take() {
            self.green
                .start_node_at(condition.checkpoint, SyntaxKind::IF_EXPR.into());
            self.green.finish_node();
            self.expected(Expected::Then);
        }
    }
}
