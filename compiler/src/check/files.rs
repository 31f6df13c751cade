//! Calls of `file`. The expected type decides how the file is read.

use kit_lang::{Diagnostic, Span};

use super::data_files::{Decoded, Decoder};
use super::{Checker, ValueContext};
use crate::files::TextFile;
use crate::hir::{ExprId, Ty};
use crate::value::Value;
use crate::{codes, diagnostics};

/// The way in which a call of `file` reads its file.
#[derive(Debug, Clone)]
pub(crate) enum FileUse {
    Text,
    Script,
    /// The decoded file, and its type.
    Data(Value, Ty),
}

impl Checker<'_> {
    /// Returns the type of a file where no type is expected.
    pub(super) fn infer_file(&mut self, expr: ExprId, file: &TextFile) -> Ty {
        if file.is_shell {
            self.script_file(expr, file);
            return Ty::Script;
        }
        self.use_file(expr, FileUse::Text);
        Ty::Str
    }

    pub(super) fn check_file(
        &mut self,
        expr: ExprId,
        file: &TextFile,
        wanted: &Ty,
        place: ValueContext,
    ) {
        let program = self.program;
        match program.strip_optional(wanted) {
            Ty::Script => self.script_file(expr, file),
            _ if program.holds_secret(wanted) => {
                drop(self.reject(expr, diagnostics::secret_in_file))
            }
            _ if program.fits(&Ty::Str, wanted) => self.use_file(expr, FileUse::Text),
            _ => match self.decoded(file, wanted) {
                Some(Ok(value)) => self.use_file(expr, FileUse::Data(value, wanted.clone())),
                Some(Err(error)) => self.reject_file(expr, *error),
                None => self.mismatch(expr, wanted, &Ty::Str, place),
            },
        }
    }

    /// Decodes a data file, once for each type. None for other files.
    fn decoded(&mut self, file: &TextFile, ty: &Ty) -> Option<Decoded<Value>> {
        let known = self.decoded_files.entry(file.source).or_default();
        if let Some((_, value)) = known.iter().find(|(other, _)| other == ty) {
            return Some(Ok(value.clone()));
        }
        let decoder = Decoder {
            program: self.program,
            file,
            module: self.module,
            spans: &mut self.checked.file_spans,
        };
        let decoded = decoder.decode(ty)?;
        known.extend(decoded.iter().map(|value| (ty.clone(), value.clone())));
        Some(decoded)
    }

    fn script_file(&mut self, expr: ExprId, file: &TextFile) {
        if let Err(reason) = kit_graph::check_script(&file.text) {
            let start = Span::from_bytes(file.source, 0..0);
            return self.reject_file(
                expr,
                Diagnostic::error(codes::SCRIPT_TEXT, start, reason.to_string()),
            );
        }
        self.checked.script_files.insert(file.source);
        self.use_file(expr, FileUse::Script);
    }

    fn use_file(&mut self, expr: ExprId, file_use: FileUse) {
        self.checked.files.insert((self.module, expr), file_use);
    }

    /// Reports an error inside a file.
    fn reject_file(&mut self, expr: ExprId, error: Diagnostic) {
        self.reject(expr, |call| error.with_label(call, "read here"));
    }
}
