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
    /// Short description for users.
    pub description: &'static str,
}

/// Returns the keywords that begin a declaration.
pub(crate) fn declaration_keywords() -> impl Iterator<Item = &'static str> {
    KEYWORDS
        .iter()
        .filter(|keyword| keyword.class == KeywordClass::Declaration)
        .map(|keyword| keyword.word)
}

macro_rules! keywords {
    ($($word:literal $kind:ident $class:ident $description:literal,)*) => {
        /// All keywords, grouped by kind.
        pub const KEYWORDS: &[Keyword] = &[
            $(Keyword { word: $word, class: KeywordClass::$class, description: $description },)*
            // Recognized by its position after a path. It has no kind in the syntax tree.
            Keyword { word: "as", class: KeywordClass::Part, description: "names a module in this file" },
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
    "use" USE_KW Declaration "imports a module",
    "param" PARAM_KW Declaration "declares a parameter",
    "let" LET_KW Declaration "defines a value",
    "type" TYPE_KW Declaration "defines a type",
    "fn" FN_KW Declaration "defines a function",
    "cluster" CLUSTER_KW Declaration "defines the cluster: name, provider and managers",
    "resource" RESOURCE_KW Declaration "defines a resource of the provider",
    "group" GROUP_KW Declaration "defines a group of machines with the same role",
    "component" COMPONENT_KW Declaration "defines a reusable group of declarations",
    "metadata" METADATA_KW Declaration "declares data sources",
    "require" REQUIRE_KW Declaration "fails with a message if a condition is false",
    "output" OUTPUT_KW Declaration "defines an output",
    "moved" MOVED_KW Declaration "gives a group, member or resource a new address",
    "test" TEST_KW Declaration "tests the file with other parameters",
    "extern" EXTERN_KW Declaration "declares a resource type or role of the standard library",

    "member" MEMBER_KW Part "defines a machine with a fixed name, IP and volume",
    "prefer" PREFER_KW Part "warns if a condition is false, in the standard library",
    "role" ROLE_KW Part "declares a role of machines, in the standard library",
    "live" LIVE_KW Part "a field that is known once the resource exists",
    "mutable" MUTABLE_KW Part "a field that changes in place, in the standard library",
    "ambient" AMBIENT_KW Part "a data source of the machine that runs kitc",

    "for" FOR_KW Control "repeats for each element",
    "in" IN_KW Control "the elements of a `for`, or a test for membership",
    "if" IF_KW Control "only if a condition is true",
    "then" THEN_KW Control "the value if the condition is true",
    "else" ELSE_KW Control "the value if the condition is false, or the message",
    "where" WHERE_KW Control "a condition on the values of a type or parameter",
    "with" WITH_KW Control "copies a value with changed fields",
    "match" MATCH_KW Control "selects a value by patterns",

    "true" TRUE_KW Constant "true",
    "false" FALSE_KW Constant "false",
    "none" NONE_KW Constant "no value",
}
