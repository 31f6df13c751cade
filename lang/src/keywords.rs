//! Keywords of the language. The parser uses this table, and the keyword lists of the editors are
//! tested against it.

use crate::syntax_kind::SyntaxKind;

/// Kind of a keyword. Keywords are contextual: before `=` or `:` each one is the name of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum KeywordClass {
    /// Begins a declaration.
    Declaration,
    /// Begins an item inside a declaration, or modifies the next word: `member`, `live`.
    Part,
    /// Part of an expression, a loop or a condition.
    Control,
    /// A value.
    Constant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keyword {
    pub word: &'static str,
    /// Its kind.
    pub class: KeywordClass,
}

/// Returns the keywords that begin a declaration.
pub(crate) fn declaration_keywords() -> impl Iterator<Item = &'static str> {
    KEYWORDS
        .iter()
        .filter(|keyword| keyword.class == KeywordClass::Declaration)
        .map(|keyword| keyword.word)
}

macro_rules! keywords {
    ($($word:literal $kind:ident $class:ident,)*) => {
        /// All keywords, grouped by kind.
        pub const KEYWORDS: &[Keyword] = &[
            $(Keyword { word: $word, class: KeywordClass::$class },)*
            // Recognized by its position after a path. It has no kind in the syntax tree.
            Keyword { word: "as", class: KeywordClass::Part },
        ];

        impl SyntaxKind {
            /// Returns the keyword for a word, if there is one.
            pub fn from_keyword(word: &str) -> Option<SyntaxKind> {
                match word {
                    $($word => Some(SyntaxKind::$kind),)*
                    _ => None,
                }
            }
        }
    };
}

keywords! {
    "use" USE_KW Declaration,
    "param" PARAM_KW Declaration,
    "let" LET_KW Declaration,
    "type" TYPE_KW Declaration,
    "fn" FN_KW Declaration,
    "cluster" CLUSTER_KW Declaration,
    "resource" RESOURCE_KW Declaration,
    "group" GROUP_KW Declaration,
    "component" COMPONENT_KW Declaration,
    "metadata" METADATA_KW Declaration,
    "require" REQUIRE_KW Declaration,
    "output" OUTPUT_KW Declaration,
    "moved" MOVED_KW Declaration,
    "test" TEST_KW Declaration,
    "extern" EXTERN_KW Declaration,

    "member" MEMBER_KW Part,
    "prefer" PREFER_KW Part,
    "role" ROLE_KW Part,
    "live" LIVE_KW Part,
    "mutable" MUTABLE_KW Part,
    "ambient" AMBIENT_KW Part,

    "for" FOR_KW Control,
    "in" IN_KW Control,
    "if" IF_KW Control,
    "then" THEN_KW Control,
    "else" ELSE_KW Control,
    "where" WHERE_KW Control,
    "with" WITH_KW Control,
    "match" MATCH_KW Control,

    "true" TRUE_KW Constant,
    "false" FALSE_KW Constant,
    "none" NONE_KW Constant,
}
