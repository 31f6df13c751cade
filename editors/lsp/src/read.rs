//! Reads and checks a document like `kitc check`: a program with its modules, a test file with the
//! tested file, or a parameter file with its cluster file.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use kit_compiler::Findings;
use kit_lang::{Diagnostic, Label, Severity, SourceId, Span};
use kit_loader::{COPIES_NAME, Files as _, Joined, LOCK_NAME, Locked};

use crate::documents::Document;
use crate::files::TrackedFiles;
use crate::program::Program;

impl Program {
    /// Reads a document with its modules and checks it.
    pub(crate) fn read(&mut self, document: &Document, tracked: &TrackedFiles) {
        let (path, text) = (document.path.as_deref(), document.text());
        let name = match path {
            Some(path) => path.to_string_lossy().into_owned(),
            None => document.url.to_string(),
        };
        let next = self.sources.next_id();
        if text.len() > kit_lang::MAX_SOURCE_BYTES {
            let (_, too_large) = kit_lang::decode(text.as_bytes(), next);
            self.found.diagnostics.extend(too_large);
        } else if let Some(path) = path
            && let Some(tested) = kit_loader::tested(path)
        {
            match self.add_tested_file(path, &tested, tracked) {
                Ok(file) => return self.check_tests(&name, text, (file, &tested), tracked),
                Err(error) => self.found.diagnostics.push(*error),
            }
        }
        self.subject = self.sources.add(name, text);
        if self.found.has_errors() {
            return;
        }
        self.sources
            .set_parsed(self.subject, document.parsed.clone());
        if document.is_parameter_file() {
            self.check_parameters(document, tracked);
        } else {
            self.check(path, tracked);
        }
    }

    /// Analyses a module of the standard library through a program that uses it. It has no
    /// diagnostics, because Kit's build checks it.
    pub(crate) fn read_standard(&mut self, module: &str) {
        let root = self.sources.add("", format!("use {module}\n"));
        self.index = Some(kit_compiler::analyse(&mut self.sources, root).1);
        let source = self.sources.iter().find(|source| source.name == module);
        self.subject = source.map_or(root, |source| source.id);
    }

    /// Checks the subject with its modules.
    fn check(&mut self, path: Option<&Path>, tracked: &TrackedFiles) {
        self.found = self.load_modules(self.subject, path, tracked);
        let (checked, index) = kit_compiler::analyse(&mut self.sources, self.subject);
        self.found.diagnostics.extend(checked.diagnostics);
        self.found.diagnostics.dedup();
        self.index = Some(index);
    }

    fn load_modules(
        &mut self,
        root: SourceId,
        path: Option<&Path>,
        tracked: &TrackedFiles,
    ) -> Findings {
        if let Some(directory) = path.and_then(Path::parent) {
            tracked.note(&directory.join(LOCK_NAME));
            tracked.note(&directory.join(COPIES_NAME));
        }
        let mut locked = Locked::for_root(path);
        let loaded = kit_loader::load(&mut self.sources, root, path, tracked, &mut locked);
        self.files.extend(loaded.files);
        loaded.found
    }

    /// Checks a parameter file together with its cluster file. Without one, checks its syntax.
    fn check_parameters(&mut self, document: &Document, tracked: &TrackedFiles) {
        let file = self.subject;
        self.found.diagnostics = document.parsed.diagnostics(file);
        let Some(path) = &document.path else {
            return;
        };
        let cluster = match kit_loader::cluster_file_of(path, tracked) {
            Ok(cluster) => cluster,
            Err(no_cluster) => {
                let warning = no_cluster.warning(file, document.text());
                return self.found.diagnostics.extend(warning);
            }
        };
        let bytes = tracked
            .identity(&cluster)
            .and_then(|cluster| tracked.read(&cluster));
        let (text, _) = kit_lang::decode(&bytes.unwrap_or_default(), self.sources.next_id());
        let root = self.sources.add(cluster.to_string_lossy(), text);
        let loaded = self.load_modules(root, Some(&cluster), tracked);
        let mut own = kit_compiler::check(&mut self.sources, root);
        own.diagnostics.extend(loaded.diagnostics);
        let is_shared =
            fs::metadata(path).is_ok_and(|about| about.permissions().mode() & 0o077 != 0);
        let (mut found, index) =
            kit_compiler::analyse_parameter_file(&mut self.sources, root, file, !is_shared);
        if own.has_errors() {
            found.diagnostics.retain(|one| one.span.source == file);
            own.diagnostics
                .retain(|one| one.severity == Severity::Error);
            found.diagnostics.append(&mut own.diagnostics);
        } else {
            found
                .diagnostics
                .retain(|one| !own.diagnostics.contains(one));
            for diagnostic in &mut found.diagnostics {
                move_into(file, diagnostic);
            }
        }
        self.found = found;
        self.index = Some(index);
    }

    /// Adds the file that the test file at `path` tests. An error is at the start of the next
    /// source, which is the open document.
    fn add_tested_file(
        &mut self,
        path: &Path,
        tested: &Path,
        tracked: &TrackedFiles,
    ) -> Result<SourceId, Box<Diagnostic>> {
        let next = self.sources.next_id();
        let span = Span::from_bytes(next, 0..0);
        let missing = |_| {
            let [tests, file] =
                [path, tested].map(|path| path.file_name().unwrap_or_default().to_string_lossy());
            kit_loader::tested_file_missing(&tests, &file, span)
        };
        let identity = tracked.identity(tested).map_err(missing)?;
        match kit_lang::decode(&tracked.read(&identity).map_err(missing)?, next) {
            (_, Some(error)) => Err(Box::new(Diagnostic { span, ..error })),
            (text, None) => {
                self.files.push((next, identity));
                Ok(self.sources.add(tested.to_string_lossy(), text))
            }
        }
    }

    /// Checks a test file together with the file it tests.
    fn check_tests(
        &mut self,
        name: &str,
        text: &str,
        (file, tested): (SourceId, &Path),
        tracked: &TrackedFiles,
    ) {
        let (joined, alone) = Joined::new(&mut self.sources, name, text, file);
        self.subject = joined.root;
        self.joined = Some(joined);
        self.check(Some(tested), tracked);
        // Syntax errors in either file hide the errors of the joint check, but names are still
        // available.
        self.found = if alone.has_errors() {
            alone
        } else {
            joined.of_tests(std::mem::take(&mut self.found))
        };
    }
}

/// Moves a diagnostic to the parameter file that causes it, because other environments share the
/// cluster file. A label keeps its former place.
fn move_into(file: SourceId, diagnostic: &mut Diagnostic) {
    if diagnostic.span.source == file {
        return;
    }
    let mut labels = diagnostic.labels.iter().map(|label| label.span);
    let value = labels.find(|span| span.source == file);
    let place = value.unwrap_or(Span::from_bytes(file, 0..0));
    let span = std::mem::replace(&mut diagnostic.span, place);
    let message = "found here".to_owned();
    diagnostic.labels.push(Label { span, message });
    diagnostic.fix = None;
}
