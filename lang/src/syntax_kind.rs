//! Kinds of tokens and nodes in the syntax tree, and the types of the tree.

macro_rules! syntax_kinds {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        /// Kind of a token or node.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        #[allow(non_camel_case_types, clippy::upper_case_acronyms)]
        pub enum SyntaxKind { $($(#[$doc])* $name,)* }

        /// All kinds by number, to convert rowan's numbers without `unsafe`.
        const ALL: &[SyntaxKind] = &[$(SyntaxKind::$name,)*];
    };
}

syntax_kinds! {
    // Trivia.
    /// Spaces, tabs and carriage returns.
    WHITESPACE,
    /// One `\n`.
    NEWLINE,
    /// `# …` to the end of the line.
    COMMENT,
    /// `## …` to the end of the line.
    DOC_COMMENT,

    // Tokens with varying text.
    /// A name that begins with a lower-case letter or `_`.
    IDENT,
    /// A name that begins with an upper-case letter.
    TYPE_IDENT,
    /// The module after `use`, such as `std/aws`.
    MODULE_PATH,
    /// An address after `moved`, such as `stores["a"].nodes.s1`.
    ADDRESS,
    INT,
    IP,
    CIDR,
    BYTES,
    DURATION,
    PERCENT,
    /// An invalid number or address. The parser reports an error.
    BAD_LITERAL,
    /// The quote that opens or closes a string.
    QUOTE,
    /// Raw text of a string with its escape sequences.
    STRING_TEXT,
    /// `${`
    INTERPOLATION_START,
    /// `sh"""`
    SCRIPT_START,
    /// Raw text of a script.
    SCRIPT_TEXT,
    /// `"""`
    SCRIPT_END,
    /// Characters that the language does not use.
    UNKNOWN,

    // Keywords. All are contextual.
    USE_KW,
    PARAM_KW,
    LET_KW,
    TYPE_KW,
    FN_KW,
    CLUSTER_KW,
    RESOURCE_KW,
    GROUP_KW,
    COMPONENT_KW,
    METADATA_KW,
    REQUIRE_KW,
    PREFER_KW,
    OUTPUT_KW,
    MOVED_KW,
    TEST_KW,
    EXTERN_KW,
    ROLE_KW,
    LIVE_KW,
    MUTABLE_KW,
    AMBIENT_KW,
    MEMBER_KW,
    FOR_KW,
    IN_KW,
    IF_KW,
    THEN_KW,
    ELSE_KW,
    WHERE_KW,
    WITH_KW,
    MATCH_KW,
    TRUE_KW,
    FALSE_KW,
    NONE_KW,

    // Punctuation and operators.
    L_BRACE,
    R_BRACE,
    L_PAREN,
    R_PAREN,
    L_BRACKET,
    R_BRACKET,
    COMMA,
    COLON,
    DOT,
    QUESTION,
    EQ,
    FAT_ARROW,
    /// `->`, only in `moved`.
    THIN_ARROW,
    PIPE,
    PLUS,
    MINUS,
    STAR,
    BANG,
    EQ_EQ,
    NOT_EQ,
    LESS,
    LESS_EQ,
    GREATER,
    GREATER_EQ,
    AND_AND,
    OR_OR,
    COALESCE,
    RANGE,

    // Nodes: declarations.
    FILE,
    /// Invalid text. The parser reports an error.
    ERROR,
    USE,
    PARAM,
    LET,
    TYPE_DECL,
    FN,
    FN_PARAMS,
    FN_PARAM,
    CLUSTER,
    RESOURCE,
    GROUP,
    COMPONENT,
    /// `{ … }` of a component: declarations.
    DECL_BLOCK,
    METADATA,
    /// `{ … }` of metadata.
    METADATA_BLOCK,
    /// `name: T`, `ambient name: T`, `name(args): T` or `name { … }` in metadata.
    METADATA_ENTRY,
    REQUIRE,
    OUTPUT,
    MOVED,
    TEST,
    EXTERN_RESOURCE,
    EXTERN_ROLE,
    /// `{ … }` of declared fields: a record type, an extern.
    FIELD_DECLS,
    /// `live? name: T = default where … else "…"`
    FIELD_DECL,
    /// `where it … else "…"`
    REFINEMENT,

    // Nodes: items in braces.
    /// `{ … }` of fields, members, requires, `for` and `if`.
    BLOCK,
    /// `{ … }` of a `for` or an `if` in a list: elements.
    ELEMENT_BLOCK,
    FIELD,
    MEMBER,
    /// `for x in xs if c { … }`
    FOR,
    /// `if c { … }`
    IF,

    // Nodes: expressions.
    LITERAL_EXPR,
    STRING,
    /// `${expr}` in a string.
    INTERPOLATION,
    SCRIPT,
    NAME_EXPR,
    RECORD_EXPR,
    LIST_EXPR,
    PAREN_EXPR,
    /// `aws.Machine { … }`
    CONSTRUCT_EXPR,
    /// `aws.Machine`, where a type is named.
    TYPE_PATH,
    UNARY_EXPR,
    BINARY_EXPR,
    FIELD_EXPR,
    CALL_EXPR,
    ARG_LIST,
    INDEX_EXPR,
    /// `base with { … }`
    WITH_EXPR,
    /// `if c then a else b`
    IF_EXPR,
    MATCH_EXPR,
    MATCH_ARMS,
    MATCH_ARM,
    /// Alternatives, separated by `|`, or `_`.
    PATTERN,

    // Nodes: types.
    /// `int`, `list<T>`, `aws.Machine`
    NAMED_TYPE,
    /// `T?`
    OPTIONAL_TYPE,
    /// `A | B`
    UNION_TYPE,
    /// `{ a: int, b: string? }`
    RECORD_TYPE,
    /// `"t3.small"` as a type
    LITERAL_TYPE,
    PAREN_TYPE,
}

impl SyntaxKind {
    /// True for whitespace, newlines and comments, which do not affect the meaning.
    pub fn is_trivia(self) -> bool {
        self <= Self::DOC_COMMENT
    }

    /// True for names and keywords.
    pub(crate) fn is_word(self) -> bool {
        matches!(self, Self::IDENT | Self::TYPE_IDENT)
            || (Self::USE_KW..=Self::NONE_KW).contains(&self)
    }

    /// True for comments and documentation comments.
    pub fn is_comment(self) -> bool {
        matches!(self, Self::COMMENT | Self::DOC_COMMENT)
    }
}

impl From<SyntaxKind> for rowan::SyntaxKind {
    fn from(kind: SyntaxKind) -> Self {
        rowan::SyntaxKind(kind as u16)
    }
}

/// The language for rowan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kit {}

impl rowan::Language for Kit {
    type Kind = SyntaxKind;

    fn kind_from_raw(raw: rowan::SyntaxKind) -> SyntaxKind {
        ALL.get(usize::from(raw.0))
            .copied()
            .unwrap_or(SyntaxKind::UNKNOWN)
    }

    fn kind_to_raw(kind: SyntaxKind) -> rowan::SyntaxKind {
        kind.into()
    }
}

/// A node of the syntax tree.
pub type SyntaxNode = rowan::SyntaxNode<Kit>;
/// A token of the syntax tree.
pub type SyntaxToken = rowan::SyntaxToken<Kit>;
