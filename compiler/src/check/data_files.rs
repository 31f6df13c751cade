//! Conversion of a data file to a value of the expected type. Each part of the value has its place
//! in the file as its origin, so that a failed rule points there.

use std::rc::Rc;

use kit_graph::Value as GraphValue;
use kit_lang::{Code, Diagnostic, Span, to_u32};

use crate::files::{Content, Node, TextFile};
use crate::hir::{Program, RecordTy, Ty};
use crate::value::{Data, MAX_ELEMENTS, Origin, OriginKind, Value, ValueMap, show_value};
use crate::{codes, convert, diagnostics};

/// A result with the first error in a file.
pub(super) type Decoded<T> = Result<T, Box<Diagnostic>>;

/// Converts the values of one file.
pub(super) struct Decoder<'a> {
    pub(super) program: &'a Program,
    pub(super) file: &'a TextFile,
    /// The module that reads the file.
    pub(super) module: u16,
    /// The places that origins of the kind [`OriginKind::File`] refer to.
    pub(super) spans: &'a mut Vec<Span>,
}

impl Decoder<'_> {
    /// Returns the value of the file, or its first error. None if the file has no data format. The
    /// evaluator adds defaults and checks conditions.
    pub(super) fn decode(mut self, ty: &Ty) -> Option<Decoded<Value>> {
        Some(match self.file.tree()? {
            Ok(root) => self.value(root, ty, ""),
            Err(error) => Err(error.clone()),
        })
    }

    /// `key` is the name of the value in messages.
    fn value(&mut self, node: &Node, ty: &Ty, key: &str) -> Decoded<Value> {
        let origin = Origin {
            kind: OriginKind::File,
            module: self.module,
            index: to_u32(self.spans.len()),
        };
        self.spans.push(self.span(node));
        let program = self.program;
        let data = match (program.strip_optional(ty), &node.content) {
            (Ty::Error, _) => Data::Error,
            (_, Content::Null) if program.is_optional(ty) => Data::None,
            (Ty::List(element), Content::List(items)) => {
                self.check_count(node, items.len())?;
                let items = items.iter().map(|item| self.value(item, element, key));
                Data::List(Rc::new(items.collect::<Decoded<_>>()?))
            }
            (Ty::Map(of), Content::Object(entries)) => {
                self.check_count(node, entries.len())?;
                self.map(entries, of)?
            }
            (Ty::Record(record), Content::Object(entries)) => self.record(node, entries, record)?,
            (ty @ (Ty::Config(_) | Ty::Ref(_)), _) => {
                let message = format!("a file cannot have a value of type {}", program.show(ty));
                return Err(self.error(codes::MISMATCH, node, message));
            }
            (ty, _) => return self.scalar(node, ty, key, origin),
        };
        Ok(Value::new(data, origin))
    }

    fn map(&mut self, entries: &[(String, Node)], of: &Ty) -> Decoded<Data> {
        let mut map = ValueMap::default();
        for (key, entry) in entries {
            if key.starts_with('$') {
                let message = format!("invalid key {key:?}: keys with `$` are reserved");
                return Err(self.error(codes::BAD_NAME, entry, message));
            }
            let value = self.value(entry, of, key)?;
            if let Some(first) = map.insert(key.as_str().into(), value) {
                return Err(self.duplicate(key, entry, &first));
            }
        }
        Ok(Data::Map(Rc::new(map)))
    }

    /// Keys that the type does not have are ignored, because other programs read the file, too. But
    /// one may be meant for a field that is absent, which would silently get its default.
    fn record(
        &mut self,
        node: &Node,
        entries: &[(String, Node)],
        record: &RecordTy,
    ) -> Decoded<Data> {
        let (mut fields, mut missing) = (Vec::new(), Vec::new());
        for field in &record.fields {
            let name = self.program.names.text(field.name);
            let mut matches = entries.iter().filter(|(key, _)| key == name);
            let Some((_, entry)) = matches.next() else {
                missing.extend((!field.may_be_absent()).then_some(field));
                continue;
            };
            let value = self.value(entry, &field.ty, name)?;
            if let Some((_, again)) = matches.next() {
                return Err(self.duplicate(name, again, &value));
            }
            fields.push((field.name, value));
        }
        if missing.is_empty() {
            self.check_keys(entries, record)?;
            return Ok(Data::record(fields));
        }
        let error = diagnostics::missing_fields(self.program, self.span(node), "", missing);
        // The help and the fix are in the syntax of Kit.
        Err(self.error(error.code, node, error.message))
    }

    fn check_keys(&self, entries: &[(String, Node)], record: &RecordTy) -> Decoded<()> {
        let names = || self.program.field_names(record);
        let absent = names().find(|name| entries.iter().all(|(key, _)| key != name));
        let is_unknown = |key: &str| !key.starts_with('$') && names().all(|name| name != key);
        let Some((absent, (key, entry))) =
            absent.zip(entries.iter().find(|(key, _)| is_unknown(key)))
        else {
            return Ok(());
        };
        let message =
            format!("the type has no field {key:?}, and its field `{absent}` has no value here");
        let help = "correct the key; if it is for another program, add it to the type, or give each field a value";
        Err(Box::new(
            self.error(codes::UNKNOWN_FIELD, entry, message)
                .with_help(help),
        ))
    }

    /// Scalars have the same notation as in a parameter file.
    fn scalar(&self, node: &Node, ty: &Ty, key: &str, origin: Origin) -> Decoded<Value> {
        let program = self.program;

        let scalar = match &node.content {
            Content::Bool(truth) => Some(GraphValue::Bool(*truth)),
            Content::Int(number) => Some(GraphValue::Int(*number)),
            Content::Str(text) => Some(GraphValue::String(text.clone())),
            _ => None,
        };
        let converted =
            scalar.map(|scalar| convert::from_data(program, &scalar, ty, origin, false));
        let found = match (converted, &node.content) {
            (Some(Ok(value)), _) => return Ok(value),
            (_, Content::Str(text))
                if let (Ty::Script, Err(reason)) = (ty, kit_graph::check_script(text)) =>
            {
                return Err(self.error(codes::SCRIPT_TEXT, node, reason.to_string()));
            }
            (_, Content::Str(text)) => show_value(
                program,
                &Value::new(Data::Str(text.as_str().into()), origin),
            ),
            (_, Content::Bool(truth)) => truth.to_string(),
            (_, Content::Int(number)) => number.to_string(),
            (_, Content::Null) => "null".to_owned(),
            (_, Content::List(_)) => "a list".to_owned(),
            (_, Content::Object(_)) => "an object".to_owned(),
            (_, Content::Unsupported(description)) => (*description).to_owned(),
        };
        let error = diagnostics::mismatch(self.span(node), key, &program.show(ty), &found);
        Err(Box::new(error))
    }

    fn check_count(&self, node: &Node, count: usize) -> Decoded<()> {
        if count <= MAX_ELEMENTS {
            return Ok(());
        }
        let message = format!("more than {MAX_ELEMENTS} elements");
        Err(self.error(codes::TOO_MUCH, node, message))
    }

    fn duplicate(&self, key: &str, again: &Node, first: &Value) -> Box<Diagnostic> {
        let first = self.spans[first.origin.index as usize];
        Box::new(diagnostics::field_twice(self.span(again), first, key))
    }

    fn error(&self, code: Code, node: &Node, message: String) -> Box<Diagnostic> {
        Box::new(Diagnostic::error(code, self.span(node), message))
    }

    fn span(&self, node: &Node) -> Span {
        Span::from_bytes(self.file.source, node.range.clone())
    }
}
