//! Values of files of the repository.

use std::rc::Rc;

use super::Evaluator;
use crate::check::FileUse;
use crate::files::TextFile;
use crate::hir::ExprId;
use crate::value::{Data, Origin, Script, Value};

impl Evaluator<'_> {
    pub(super) fn file(&mut self, module: u16, expr: ExprId, file: &TextFile) -> Value {
        let origin = Origin::expr(module, expr);
        let data = match self.checked.file_use(self.program.written(module), expr) {
            Some(FileUse::Text) => Data::Str(file.text.clone()),
            Some(FileUse::Script) => Data::Script(Rc::new(Script::new(file.text.clone()))),
            Some(FileUse::Data(decoded, ty)) => {
                if let Some(value) = self.file_values.get(&(module, expr)) {
                    return value.clone();
                }
                let value = self.convert(decoded.clone(), ty);
                self.file_values.insert((module, expr), value.clone());
                return value;
            }
            None => Data::Error,
        };
        Value::new(data, origin)
    }
}
