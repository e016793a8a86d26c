//! Describes and applies changes to the C source of QuickJS.
//!
//! A patch finds its place by the name of a function and a piece of its code. Unlike a diff, it
//! still fits when a new version of QuickJS changes the lines around that place.

/// The file with the interpreter and all built-in functions.
pub(crate) const MAIN_FILE: &str = "quickjs.c";

/// A field of `struct JSRuntime`, after which we add our own.
const RUNTIME_FIELD: &str = "    bool in_free;";
/// A declaration that comes after the types of QuickJS, and before the functions that we change.
const DECLARATION: &str = "static int init_shape_hash(JSRuntime *rt);";

/// Patches with one purpose, and the C code that they need.
pub(crate) struct Group {
    pub(crate) name: &'static str,
    /// Code for the start of every file.
    pub(crate) macros: &'static str,
    /// New fields of `struct JSRuntime`.
    pub(crate) runtime_fields: &'static str,
    /// Declarations of what the patches use in the main file.
    pub(crate) declarations: &'static str,
    /// Code for the end of the main file, where it can use all private functions of QuickJS.
    pub(crate) definitions: &'static str,
    pub(crate) patches: &'static [Patch],
}

impl Group {
    pub(crate) const EMPTY: Self = Self {
        name: "",
        macros: "",
        runtime_fields: "",
        declarations: "",
        definitions: "",
        patches: &[],
    };

    /// Adds the group's fields, declarations, and definitions to the source of the main file.
    pub(crate) fn add_supporting_code(&self, source: &mut String) {
        in_file().insert_after(RUNTIME_FIELD, self.runtime_fields).apply(source, self.name);
        in_file().insert_after(DECLARATION, self.declarations).apply(source, self.name);
        source.push_str(self.definitions);
    }

    /// Applies those of the group's patches that belong to `file`.
    pub(crate) fn apply_patches(&self, file: &str, source: &mut String) {
        for patch in self.patches.iter().filter(|patch| patch.scope.file == file) {
            patch.apply(source, self.name);
        }
    }
}

/// A change to the first occurrence of `original` in a scope.
pub(crate) struct Patch {
    scope: Scope,
    original: &'static str,
    /// These pieces are joined with spaces.
    replacement: [&'static str; 3],
}

impl Patch {
    /// Stops the build if the patch does not fit.
    fn apply(&self, source: &mut String, group: &str) {
        let Some(start) = self.scope.find(source, self.original) else {
            panic!(
                "a patch of the group `{group}` does not fit: QuickJS has no `{}` in {}; \
                 see docs/internals/quickjs.md",
                self.original,
                self.scope.function.unwrap_or(self.scope.file),
            );
        };

        let pieces: Vec<_> =
            self.replacement.into_iter().filter(|piece| !piece.is_empty()).collect();
        source.replace_range(start..start + self.original.len(), &pieces.join(" "));
    }
}

/// The part of the source in which a patch looks for its place.
pub(crate) struct Scope {
    file: &'static str,
    function: Option<&'static str>,
}

/// The whole main file.
pub(crate) const fn in_file() -> Scope {
    Scope { file: MAIN_FILE, function: None }
}

/// The definition of a function, by default in the main file.
pub(crate) const fn in_function(name: &'static str) -> Scope {
    Scope { file: MAIN_FILE, function: Some(name) }
}

impl Scope {
    pub(crate) const fn of(self, file: &'static str) -> Self {
        Self { file, ..self }
    }

    pub(crate) const fn replace(self, original: &'static str, code: &'static str) -> Patch {
        Patch { scope: self, original, replacement: ["", code, ""] }
    }

    pub(crate) const fn insert_before(self, original: &'static str, code: &'static str) -> Patch {
        self.surround(original, code, "")
    }

    pub(crate) const fn insert_after(self, original: &'static str, code: &'static str) -> Patch {
        self.surround(original, "", code)
    }

    pub(crate) const fn surround(
        self,
        original: &'static str,
        before: &'static str,
        after: &'static str,
    ) -> Patch {
        Patch { scope: self, original, replacement: [before, original, after] }
    }

    /// Returns the position in `source` at which `code` first occurs in this scope.
    fn find(&self, source: &str, code: &str) -> Option<usize> {
        let Some(function) = self.function else { return source.find(code) };

        let start = source
            .match_indices(&format!("{function}("))
            .map(|(position, _)| position)
            .find(|position| is_definition(source, *position))?;

        // Only the brace that ends a function is in the first column.
        let definition = source[start..].split_inclusive("\n}").next()?;
        Some(start + definition.find(code)?)
    }
}

/// Tells whether the function name at `position` starts a definition. A call is indented, and a
/// declaration ends with a semicolon.
fn is_definition(source: &str, position: usize) -> bool {
    let (before, after) = source.split_at(position);
    let line = before.rsplit('\n').next().unwrap_or_default();

    let is_whole_name = line.ends_with([' ', '*']);
    let starts_with_type = line.starts_with(char::is_alphabetic);
    let has_body = after.matches([';', '{']).next() == Some("{");
    is_whole_name && starts_with_type && has_body
}
