//! Source texts of a compilation. Diagnostics refer to them.

use std::collections::{BTreeMap, BTreeSet};

use kit_lang::{Parse, Source, SourceId, Span, to_u32};

/// Source texts: the file of the cluster, modules, flags and parameter files.
#[derive(Debug, Default)]
pub struct Sources {
    all: Vec<Source>,
    /// The file of each `use "…"`. None if it cannot be loaded, which the loader reports.
    links: BTreeMap<(SourceId, String), Option<SourceId>>,
    /// The same for each `file("…")`.
    file_links: BTreeMap<(SourceId, String), Option<SourceId>>,
    /// The files that the last check has read as scripts.
    pub(crate) script_files: BTreeSet<SourceId>,
    /// Modules of the standard library, by path.
    standard: BTreeMap<&'static str, SourceId>,
    /// Syntax trees that the compiler has not used yet.
    parsed: BTreeMap<SourceId, Parse>,
}

impl Sources {
    /// Returns an empty set.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a text. Diagnostics show its name.
    pub fn add(&mut self, name: impl Into<String>, text: impl Into<String>) -> SourceId {
        let id = self.next_id();
        self.all.push(Source::new(id, name, text));
        id
    }

    /// The ID of the next text.
    #[must_use]
    pub fn next_id(&self) -> SourceId {
        SourceId(to_u32(self.all.len()))
    }

    /// Returns a text.
    #[must_use]
    pub fn get(&self, id: SourceId) -> Option<&Source> {
        self.all.get(id.0 as usize)
    }

    /// Returns the text of a source. Empty if there is none with this ID.
    #[must_use]
    pub fn text(&self, id: SourceId) -> &str {
        self.get(id).map_or("", |source| &source.text)
    }

    /// Returns the name of a source. Empty if there is none with this ID.
    #[must_use]
    pub fn name(&self, id: SourceId) -> &str {
        self.get(id).map_or("", |source| &source.name)
    }

    /// Returns all texts in the order of their IDs.
    pub fn iter(&self) -> impl Iterator<Item = &Source> {
        self.all.iter()
    }

    /// Replaces a whole text by `*`.
    pub fn hide_all(&mut self, id: SourceId) {
        self.hide_each([Span::from_bytes(id, 0..self.text(id).len())]);
    }

    /// Restores a text with hidden parts.
    pub(crate) fn unhide(&mut self, id: SourceId, text: String) {
        if let Some(source) = self.all.get_mut(id.0 as usize) {
            source.text = text;
        }
    }

    /// Replaces parts of texts by `*`, for secrets. Line breaks stay, so positions do not change.
    pub(crate) fn hide_each(&mut self, spans: impl IntoIterator<Item = Span>) {
        let mut by_source: BTreeMap<SourceId, Vec<Span>> = BTreeMap::new();
        for span in spans {
            by_source.entry(span.source).or_default().push(span);
        }
        for (id, spans) in by_source {
            let Some(source) = self.all.get_mut(id.0 as usize) else {
                continue;
            };
            let part =
                |span: &Span| span.start as usize..(span.end as usize).min(source.text.len());
            let parts: Vec<_> = spans
                .iter()
                .map(part)
                .filter(|part| source.text.get(part.clone()).is_some())
                .collect();
            let mut bytes = std::mem::take(&mut source.text).into_bytes();
            for part in parts {
                bytes[part]
                    .iter_mut()
                    .filter(|byte| **byte != b'\n')
                    .for_each(|byte| *byte = b'*');
            }
            // Only whole characters are replaced, so this is valid UTF-8.
            source.text = String::from_utf8(bytes).unwrap_or_default();
        }
    }

    /// Sets the file of `use "path"` in the text `user`. None if it cannot be loaded, which the
    /// loader reports.
    pub fn link(&mut self, user: SourceId, path: impl Into<String>, target: Option<SourceId>) {
        self.links.insert((user, path.into()), target);
    }

    /// Returns the files that `use "path"` has loaded. One that is used twice appears twice.
    pub fn used_files(&self) -> impl Iterator<Item = &Source> {
        self.links.values().filter_map(|id| self.get((*id)?))
    }

    /// Sets the text of `file("path")` in the text `reader`. None if it cannot be read, which the
    /// loader reports.
    pub fn link_file(
        &mut self,
        reader: SourceId,
        path: impl Into<String>,
        target: Option<SourceId>,
    ) {
        self.file_links.insert((reader, path.into()), target);
    }

    pub(crate) fn file_links(&self) -> &BTreeMap<(SourceId, String), Option<SourceId>> {
        &self.file_links
    }

    /// Returns the files that `file("path")` reads, each once.
    pub fn text_files(&self) -> impl Iterator<Item = &Source> {
        let ids: BTreeSet<&SourceId> = self.file_links.values().flatten().collect();
        ids.into_iter().filter_map(|id| self.get(*id))
    }

    /// Returns the files that the last check has read as scripts.
    pub fn script_files(&self) -> impl Iterator<Item = &Source> {
        self.script_files.iter().filter_map(|id| self.get(*id))
    }

    /// True if the file of `use "path"` is set, also to none.
    #[must_use]
    pub fn is_linked(&self, user: SourceId, path: &str) -> bool {
        self.linked(user, path).is_some()
    }

    /// True unless the file of a `use "path"` or `file("path")` could not be loaded.
    pub(crate) fn are_all_loaded(&self) -> bool {
        self.links
            .values()
            .chain(self.file_links.values())
            .all(Option::is_some)
    }

    /// Returns the syntax tree of a text, and keeps it for the compiler.
    pub fn parse(&mut self, id: SourceId) -> Parse {
        let text = self
            .all
            .get(id.0 as usize)
            .map_or("", |source| source.text.as_str());
        self.parsed
            .entry(id)
            .or_insert_with(|| kit_lang::parse(text))
            .clone()
    }

    /// Sets the syntax tree of a text, for editors that have parsed it. It must be equal to
    /// the result of [`kit_lang::parse`].
    pub fn set_parsed(&mut self, id: SourceId, parsed: Parse) {
        self.parsed.insert(id, parsed);
    }

    /// Returns the syntax tree of a text and frees it, because it is much larger than the text.
    /// Trees of the standard library are kept.
    pub(crate) fn take_parsed(&mut self, id: SourceId) -> Parse {
        let parsed = self.parse(id);
        if !self.standard.values().any(|standard| *standard == id) {
            self.parsed.remove(&id);
        }
        parsed
    }

    /// The file of `use "path"`. The outer option is none if it is not set.
    pub(crate) fn linked(&self, user: SourceId, path: &str) -> Option<Option<SourceId>> {
        self.links.get(&(user, path.to_owned())).copied()
    }

    /// Adds a module of the standard library once.
    pub(crate) fn module(&mut self, module: &crate::stdlib::Module) -> SourceId {
        if let Some(known) = self.standard.get(module.path) {
            return *known;
        }
        let id = self.add(module.path, module.text);
        self.standard.insert(module.path, id);
        self.set_parsed(id, crate::stdlib::parsed(module));
        id
    }
}

/// The start of the line with the byte `at`.
pub(crate) fn line_start(text: &str, at: usize) -> usize {
    text[..at].rfind('\n').map_or(0, |newline| newline + 1)
}
