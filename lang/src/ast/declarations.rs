//! Declarations in files, components and externs.

use crate::ast::{
    AstNode, Block, Expr, Field, For, If, Name, StringExpr, Type, TypePath, ast_enum, ast_nodes,
    child, children, children_in, name, nth_child, token, tokens,
};
use crate::source::{SourceId, Span};
use crate::syntax_kind::{SyntaxKind, SyntaxToken};

ast_nodes! {
    File = FILE,
    /// `use std/aws`
    Use = USE,
    /// `param name: T = default where … else "…"`
    Param = PARAM {
        /// Returns the type annotation.
        ty: Type[0],
        /// Returns the default value after `=`, if there is one.
        default: Expr[0],
        /// Returns `where … else "…"`, if there is one.
        refinement: Refinement[0],
    },
    /// `let name = value` or `let name: T = value`
    Let = LET {
        /// Returns the type annotation.
        ty: Type[0],
        /// Returns the value after `=`.
        value: Expr[0],
    },
    /// `type Name = T where … else "…"`
    TypeDecl = TYPE_DECL {
        /// Returns the type annotation.
        ty: Type[0],
        /// Returns `where … else "…"`, if there is one.
        refinement: Refinement[0],
    },
    /// `fn name(a: T): R = body`
    Fn = FN {
        /// Returns the type of the result.
        result: Type[0],
        body: Expr[0],
    },
    /// `(a: T, b: U)`
    FnParams = FN_PARAMS,
    /// `a: T`, of a function or a data source with parameters.
    FnParam = FN_PARAM {
        /// Returns the type annotation.
        ty: Type[0],
        /// Returns the default value after `=`, if there is one.
        default: Expr[0],
    },
    /// `cluster { … }`
    Cluster = CLUSTER {
        /// Returns the block with the fields.
        block: Block[0],
    },
    /// `resource name = value`
    Resource = RESOURCE {
        /// Returns the value after `=`.
        value: Expr[0],
    },
    /// `group name: role.Type { … }`
    Group = GROUP {
        role: TypePath[0],
        /// Returns the block with fields and members.
        block: Block[0],
    },
    /// `component Name { declarations }`
    Component = COMPONENT,
    /// The declarations of a component.
    DeclBlock = DECL_BLOCK,
    /// `metadata name { … }`
    Metadata = METADATA,
    /// The entries of metadata.
    MetadataBlock = METADATA_BLOCK,
    /// `ambient? name: T`, `name(args): T` or `name { … }`
    MetadataEntry = METADATA_ENTRY {
        /// Returns the type annotation.
        ty: Type[0],
    },
    /// `require condition else "message"`, or the same with `prefer`
    Require = REQUIRE {
        condition: Expr[0],
        /// Returns the message for a false condition.
        message: Expr[1],
    },
    /// `output name = value`
    Output = OUTPUT {
        /// Returns the type annotation.
        ty: Type[0],
        /// Returns the value after `=`.
        value: Expr[0],
    },
    /// `moved old -> new`
    Moved = MOVED,
    /// `test "name" with { … } { … }`
    Test = TEST {
        name: StringExpr[0],
    },
    /// `extern resource Name { … }`
    ExternResource = EXTERN_RESOURCE,
    /// `extern role Name { … }` or `extern role Name: Base { … }`
    ExternRole = EXTERN_ROLE {
        /// Returns the role whose fields and rules it has too.
        base: TypePath[0],
    },
    /// The fields that an extern or a record type declares.
    FieldDecls = FIELD_DECLS,
    /// `(live | mutable)? name: T = default where … else "…"`
    FieldDecl = FIELD_DECL {
        /// Returns the type annotation.
        ty: Type[0],
        /// Returns the default value after `=`, if there is one.
        default: Expr[0],
        /// Returns `where … else "…"`, if there is one.
        refinement: Refinement[0],
    },
    /// `where condition else "message"`
    Refinement = REFINEMENT {
        /// Returns the condition on `it`.
        condition: Expr[0],
        /// Returns the message for a false condition.
        message: Expr[1],
    },
}

ast_enum! {
    Decl {
        /// `use`
        Use(Use),
        /// `param`
        Param(Param),
        /// `let`
        Let(Let),
        /// `type`
        Type(TypeDecl),
        /// `fn`
        Fn(Fn),
        /// `cluster`
        Cluster(Cluster),
        /// `resource`
        Resource(Resource),
        /// `group`
        Group(Group),
        /// `component`
        Component(Component),
        /// `metadata`
        Metadata(Metadata),
        /// `require`
        Require(Require),
        /// Repeated requires.
        For(For),
        /// Conditional requires and groups.
        If(If),
        /// `output`
        Output(Output),
        /// `moved`
        Moved(Moved),
        /// `test`
        Test(Test),
        /// `extern resource`
        ExternResource(ExternResource),
        /// `extern role`
        ExternRole(ExternRole),
    }
}

ast_enum! {
    /// An item of an `extern` or a record type.
    ExternItem {
        /// A declared field.
        Field(FieldDecl),
        /// A condition on the fields.
        Require(Require),
        /// Repeated requires.
        For(For),
        /// Conditional requires.
        If(If),
    }
}

impl Decl {
    /// Returns the groups inside of an `if`, and of the `if`s in it.
    pub fn conditional_groups(&self) -> Vec<Decl> {
        let Decl::If(conditional) = self else {
            return Vec::new();
        };
        let inside = conditional
            .block()
            .into_iter()
            .flat_map(|block| children(block.syntax()));
        inside
            .flat_map(|inner| match inner {
                Decl::Group(_) => vec![inner],
                _ => inner.conditional_groups(),
            })
            .collect()
    }

    /// Returns the declared name. `use`, `cluster`, `require` and `test` have none.
    pub fn name(&self) -> Option<Name> {
        match self {
            Decl::Use(_)
            | Decl::Cluster(_)
            | Decl::Require(_)
            | Decl::Test(_)
            | Decl::For(_)
            | Decl::If(_) => None,
            _ => name(self.syntax()),
        }
    }
}

impl File {
    /// Returns the declarations in the order of the file.
    pub fn declarations(&self) -> impl Iterator<Item = Decl> + use<> {
        children(self.syntax())
    }

    /// Returns the `use` declarations.
    pub fn uses(&self) -> impl Iterator<Item = Use> + use<> {
        children(self.syntax())
    }

    /// Returns the `use "PATH"` by which an environment file names its cluster file: the only
    /// declaration, without `as`.
    pub fn cluster_use(&self) -> Option<Use> {
        let mut declarations = self.declarations();
        let (Some(Decl::Use(only)), None) = (declarations.next(), declarations.next()) else {
            return None;
        };
        (matches!(only.path(), Some(UsePath::Location(_))) && only.alias().is_none())
            .then_some(only)
    }

    /// Returns the fields of a parameter file: `name = value` outside of blocks.
    pub fn values(&self) -> impl Iterator<Item = Field> + use<> {
        children(self.syntax())
    }

    /// Returns the `##` lines at the start of the file, if a blank line follows.
    pub fn documentation(&self) -> Option<String> {
        super::doc_of_file(self.syntax())
    }
}

/// The module of a `use`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum UsePath {
    /// `std/aws`: a module of the standard library.
    Module(SyntaxToken),
    /// `"./net.kit"`, `"https://…"`
    Location(StringExpr),
}

impl Use {
    /// Returns the module.
    pub fn path(&self) -> Option<UsePath> {
        if let Some(path) = token(self.syntax(), SyntaxKind::MODULE_PATH) {
            return Some(UsePath::Module(path));
        }
        child(self.syntax()).map(UsePath::Location)
    }

    /// Returns the name after `as`, which replaces the module's own name.
    pub fn alias(&self) -> Option<Name> {
        // `as` itself is the first name, because it is no keyword in the tree.
        super::names(self.syntax()).nth(1)
    }

    /// Returns the path as text: `std/aws`, `./net.kit`.
    pub fn path_text(&self) -> Option<String> {
        match self.path()? {
            UsePath::Module(path) => Some(path.text().to_owned()),
            UsePath::Location(location) => location.plain_text(),
        }
    }

    /// Returns the position of the path.
    pub fn path_span(&self, source: SourceId) -> Option<Span> {
        Some(match self.path()? {
            UsePath::Module(path) => Span::new(source, path.text_range()),
            UsePath::Location(location) => location.span(source),
        })
    }
}

impl Moved {
    /// Returns the former and the new address.
    pub fn addresses(&self) -> Option<(SyntaxToken, SyntaxToken)> {
        let mut addresses =
            tokens(self.syntax()).filter(|token| token.kind() == SyntaxKind::ADDRESS);
        addresses.next().zip(addresses.next())
    }
}

macro_rules! named {
    ($($node:ident)*) => {$(
        impl $node {
            /// Returns the declared name.
            pub fn name(&self) -> Option<Name> {
                name(self.syntax())
            }
        }
    )*};
}
named! { Param Let TypeDecl Fn FnParam Resource Group Component Metadata MetadataEntry Output ExternResource ExternRole FieldDecl }

impl Fn {
    /// Returns the parameters.
    pub fn params(&self) -> impl Iterator<Item = FnParam> + use<> {
        children_in::<FnParams, _>(self.syntax())
    }
}

impl Component {
    pub fn declarations(&self) -> impl Iterator<Item = Decl> + use<> {
        children_in::<DeclBlock, _>(self.syntax())
    }
}

impl Metadata {
    pub fn entries(&self) -> impl Iterator<Item = MetadataEntry> + use<> {
        children_in::<MetadataBlock, _>(self.syntax())
    }
}

impl MetadataEntry {
    /// True for `ambient`: the entry needs no provider.
    pub fn is_ambient(&self) -> bool {
        token(self.syntax(), SyntaxKind::AMBIENT_KW).is_some()
    }

    /// True if the entry has parentheses, with or without parameters.
    pub fn is_lookup(&self) -> bool {
        child::<FnParams>(self.syntax()).is_some()
    }

    /// Returns the parameters.
    pub fn params(&self) -> impl Iterator<Item = FnParam> + use<> {
        children_in::<FnParams, _>(self.syntax())
    }

    /// Returns the nested entries, if there are any.
    pub fn entries(&self) -> Option<impl Iterator<Item = MetadataEntry> + use<>> {
        child::<MetadataBlock>(self.syntax()).map(|block| children(block.syntax()))
    }
}

impl Require {
    /// True for `prefer`, which gives a warning instead of an error.
    pub fn is_advice(&self) -> bool {
        self.syntax()
            .first_token()
            .is_some_and(|token| token.text() == "prefer")
    }
}

impl Test {
    /// Returns the parameters of the test: `with { … }`.
    pub fn given(&self) -> Option<Block> {
        if self.is_given() {
            child(self.syntax())
        } else {
            None
        }
    }

    /// Returns the constants, resources, groups and conditions.
    pub fn declarations(&self) -> impl Iterator<Item = Decl> + use<> {
        self.body()
            .into_iter()
            .flat_map(|body| children(body.syntax()))
    }

    /// Returns the settings of the test, such as `fails_with`.
    pub fn fields(&self) -> impl Iterator<Item = Field> + use<> {
        self.body()
            .into_iter()
            .flat_map(|body| children(body.syntax()))
    }

    fn body(&self) -> Option<Block> {
        nth_child(self.syntax(), usize::from(self.is_given()))
    }

    fn is_given(&self) -> bool {
        let with =
            token(self.syntax(), SyntaxKind::WITH_KW).and_then(|with| with.next_sibling_or_token());
        let mut next = std::iter::successors(with, |element| element.next_sibling_or_token());
        next.find(|element| !element.kind().is_trivia())
            .is_some_and(|element| element.kind() == SyntaxKind::BLOCK)
    }
}

impl ExternResource {
    /// Returns the fields and conditions.
    pub fn items(&self) -> impl Iterator<Item = ExternItem> + use<> {
        children_in::<FieldDecls, _>(self.syntax())
    }
}

impl ExternRole {
    /// Returns the fields and conditions.
    pub fn items(&self) -> impl Iterator<Item = ExternItem> + use<> {
        children_in::<FieldDecls, _>(self.syntax())
    }
}

impl FieldDecls {
    pub fn fields(&self) -> impl Iterator<Item = FieldDecl> + use<> {
        children(self.syntax())
    }
}

impl FieldDecl {
    /// True for `live`: the value is known only after the resource is created.
    pub fn is_live(&self) -> bool {
        token(self.syntax(), SyntaxKind::LIVE_KW).is_some()
    }

    /// True for `mutable`: a change of the value does not replace the resource.
    pub fn is_mutable(&self) -> bool {
        token(self.syntax(), SyntaxKind::MUTABLE_KW).is_some()
    }
}
