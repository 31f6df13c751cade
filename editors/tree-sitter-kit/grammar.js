/**
 * Tree-sitter grammar for Kit. Equivalent to the compiler's grammar (lang/src/kit.pest): a test parses every file of this
 * repository with both and compares the trees.
 *
 * In braces and at the top level, a newline ends an item unless the next line continues it. The scanner (src/scanner.c)
 * decides that. Between ( ) and [ ], newlines are whitespace.
 */

/// <reference types="tree-sitter-cli/dsl" />
// @ts-check

// From lowest to highest precedence, as in lang/src/precedence.rs.
const PREC = {
  choice: 1,
  or: 2,
  and: 3,
  comparison: 4,
  coalesce: 5,
  range: 6,
  sum: 7,
  product: 8,
  unary: 9,
  suffix: 10,
};

// Keywords that are also valid as field names. Only keywords that are valid in the same parser state as a field name
// need to be listed; elsewhere the lexer returns them as identifiers.
const FIELD_WORDS = ["require", "prefer", "for", "if", "member", "let", "live", "mutable", "ambient", "group"];

// The same for the values of a parameter file.
const VALUE_WORDS = ["use", "param", "let", "type", "fn", "cluster", "resource", "group", "component", "metadata", "output", "moved", "test"];

const ADDRESS_PART = /[A-Za-z_][A-Za-z0-9_]*(-+[A-Za-z0-9_]+)*/;

/** Items separated by newlines or commas. The last separator is optional before a closing brace. */
function items($, item) {
  const end = choice(seq($._newline, optional(",")), ",");
  return optional(seq(item, repeat(seq(end, item)), optional(end)));
}

/** Elements separated by commas, with an optional trailing comma. */
function listed(element) {
  return optional(seq(element, repeat(seq(",", element)), optional(",")));
}

module.exports = grammar({
  name: "kit",

  externals: ($) => [$._newline, $._script_piece, $._error_sentinel],

  extras: ($) => [/[ \t\r\n\uFEFF]/, $.doc_comment, $.comment],

  word: ($) => $.identifier,

  supertypes: ($) => [$._expression, $._type],

  // `aws.Machine` can be a constructor or a field access; the next token decides.
  conflicts: ($) => [[$.name_expr, $.type_path]],

  rules: {
    file: ($) => optional(seq(repeat(seq($._top_item, $._newline)), $._top_item, optional($._newline))),

    // `##` is documentation, `###` is a normal comment. Must come first: the first of two equally long matches wins.
    doc_comment: () => /##([^#\n][^\n]*)?/,
    comment: () => /#[^\n]*/,

    // ---- Declarations

    _top_item: ($) => choice($._declaration, alias($._given, $.field)),

    _declaration: ($) =>
      choice(
        $.use_declaration,
        $.param_declaration,
        $.let_declaration,
        $.type_declaration,
        $.fn_declaration,
        $.cluster_declaration,
        $.resource_declaration,
        $.group_declaration,
        $.component_declaration,
        $.metadata_declaration,
        $.output_declaration,
        $.moved_declaration,
        $.test_declaration,
        $.extern_resource,
        $.extern_role,
        alias($.require, $.require),
        alias($._for_fields, $.for),
        alias($._if_declarations, $.if),
      ),

    _if_declarations: ($) => seq("if", field("condition", $._expression), field("body", alias($._if_block, $.block))),
    _if_block: ($) => seq("{", items($, $._if_item), "}"),
    _if_item: ($) =>
      choice(
        $.field,
        $.group_declaration,
        $.require,
        alias($._prefer, $.require),
        alias($._for_fields, $.for),
        alias($._if_declarations, $.if),
      ),

    // An entry of a parameter file.
    _given: ($) =>
      seq(
        field("name", choice($._name, $.string, ...VALUE_WORDS.map((word) => alias(/** @type {any} */ (word), $.identifier)))),
        "=",
        field("value", $._expression),
      ),

    use_declaration: ($) =>
      seq("use", field("module", choice($.string, $.module_path)), optional(seq("as", field("alias", $._name)))),
    module_path: () => /[A-Za-z0-9_\-\/.:]+/,

    param_declaration: ($) =>
      seq("param", field("name", $._name), ":", field("type", $._type), optional($._default), optional($.refinement)),
    _default: ($) => seq("=", field("value", $._expression)),

    let_declaration: ($) =>
      seq("let", field("name", $._name), optional(seq(":", field("type", $._type))), "=", field("value", $._expression)),

    type_declaration: ($) => seq("type", field("name", $._name), "=", field("type", $._type), optional($.refinement)),

    fn_declaration: ($) =>
      seq(
        "fn",
        field("name", $._name),
        field("parameters", $.fn_params),
        ":",
        field("type", $._type),
        "=",
        field("body", $._expression),
      ),
    fn_params: ($) => seq("(", listed($.fn_param), ")"),
    fn_param: ($) => seq(field("name", $._name), ":", field("type", $._type), optional($._default)),

    cluster_declaration: ($) => seq("cluster", field("body", $.block)),

    resource_declaration: ($) => seq("resource", field("name", $._name), "=", field("value", $._expression)),

    group_declaration: ($) =>
      seq("group", field("name", $._name), ":", field("role", $.type_path), field("body", alias($._group_block, $.block))),

    component_declaration: ($) => seq("component", field("name", $._name), field("body", $.decl_block)),
    decl_block: ($) => seq("{", items($, $._declaration), "}"),

    metadata_declaration: ($) => seq("metadata", field("name", $._name), field("body", $.metadata_block)),
    metadata_block: ($) => seq("{", items($, $.metadata_entry), "}"),
    metadata_entry: ($) =>
      seq(
        optional("ambient"),
        field("name", choice($._name, alias("ambient", $.identifier))),
        choice(
          field("body", $.metadata_block),
          seq(optional(field("parameters", $.fn_params)), ":", field("type", $._type)),
        ),
      ),

    moved_declaration: ($) => seq("moved", field("from", $.address), "->", field("to", $.address)),
    address: () => token(seq(ADDRESS_PART, repeat(choice(seq(".", ADDRESS_PART), seq('["', ADDRESS_PART, '"]'))))),

    output_declaration: ($) =>
      seq(
        "output",
        field("name", $._name),
        optional(seq(":", field("type", $._type))),
        "=",
        field("value", $._expression),
      ),

    test_declaration: ($) =>
      seq(
        "test",
        field("name", $.string),
        optional(seq("with", field("given", $.block))),
        field("body", alias($._test_block, $.block)),
      ),

    extern_resource: ($) => seq("extern", "resource", field("name", $._name), field("body", $.field_decls)),
    extern_role: ($) =>
      seq("extern", "role", field("name", $._name), optional(seq(":", field("base", $.type_path))), field("body", $.field_decls)),

    require: ($) => $._require,
    _require: ($) =>
      seq("require", field("condition", $._expression), "else", field("message", $._expression)),
    _prefer: ($) => seq("prefer", field("condition", $._expression), "else", field("message", $._expression)),

    refinement: ($) =>
      seq("where", field("condition", $._expression), "else", field("message", $._expression)),

    // ---- Blocks

    block: ($) => seq("{", items($, $._item), "}"),
    _item: ($) =>
      choice(
        $.field,
        $.require,
        alias($._prefer, $.require),
        alias($._for_fields, $.for),
        alias($._if_fields, $.if),
      ),
    field: ($) => seq(field("name", choice($._field_name, $.string)), "=", field("value", $._expression)),

    _group_block: ($) => seq("{", items($, $._group_item), "}"),
    _group_item: ($) =>
      choice($.field, $.member, $.require, alias($._for_group, $.for), alias($._if_group, $.if)),
    member: ($) => seq("member", field("name", choice($._name, $.string)), field("body", $.block)),

    _test_block: ($) => seq("{", items($, $._test_item), "}"),
    _test_item: ($) =>
      choice(
        $.field,
        $.let_declaration,
        $.resource_declaration,
        $.group_declaration,
        $.require,
        alias($._for_fields, $.for),
        alias($._if_fields, $.if),
      ),

    _for_head: ($) =>
      seq(
        "for",
        field("variable", $._name),
        optional(seq(",", field("variable", $._name))),
        "in",
        field("over", $._expression),
        optional(seq("if", field("filter", $._expression))),
      ),
    _for_fields: ($) => seq($._for_head, field("body", $.block)),
    _for_group: ($) => seq($._for_head, field("body", alias($._group_block, $.block))),
    _for_elements: ($) => seq($._for_head, field("body", $.element_block)),
    _if_fields: ($) => seq("if", field("condition", $._expression), field("body", $.block)),
    _if_group: ($) => seq("if", field("condition", $._expression), field("body", alias($._group_block, $.block))),
    _if_elements: ($) => seq("if", field("condition", $._expression), field("body", $.element_block)),

    element_block: ($) => seq("{", items($, $._element), "}"),
    _element: ($) => choice($._expression, alias($._for_elements, $.for), alias($._if_elements, $.if)),

    field_decls: ($) => seq("{", items($, $._declared), "}"),
    _declared: ($) =>
      choice(
        $.field_decl,
        $.require,
        alias($._prefer, $.require),
        alias($._for_fields, $.for),
        alias($._if_fields, $.if),
      ),
    field_decl: ($) =>
      seq(
        optional(choice("live", "mutable")),
        field("name", $._field_name),
        ":",
        field("type", $._type),
        optional($._default),
        optional($.refinement),
      ),

    // ---- Types

    _type: ($) => choice($._alternative, $.union_type),
    _type_atom: ($) => choice($.named_type, $.record_type, $.literal_type, $.paren_type),
    _alternative: ($) => choice($._type_atom, $.optional_type),
    named_type: ($) =>
      seq(
        optional(seq(field("module", choice($.identifier, $.type_identifier)), token.immediate("."))),
        field("name", $._name),
        optional(seq("<", field("argument", $._type), ">")),
      ),
    optional_type: ($) => seq(field("inner", $._type_atom), alias(token.immediate("?"), "?")),
    union_type: ($) => seq($._alternative, repeat1(seq("|", $._alternative))),
    record_type: ($) => $.field_decls,
    literal_type: ($) => choice($.string, $._number),
    paren_type: ($) => seq("(", field("inner", $._type), ")"),

    // ---- Expressions

    _expression: ($) => choice($.name_expr, $._compound),
    _compound: ($) =>
      choice(
        $.if_expr,
        $.match_expr,
        $.binary_expr,
        $.unary_expr,
        $.field_expr,
        $.call_expr,
        $.index_expr,
        $.with_expr,
        $.paren_expr,
        $.record_expr,
        $.list_expr,
        $.construct_expr,
        $.string,
        $.script,
        $._number,
        $.true,
        $.false,
        $.none,
      ),

    if_expr: ($) =>
      prec.right(
        PREC.choice,
        seq(
          "if",
          field("condition", $._expression),
          "then",
          field("consequence", $._expression),
          "else",
          field("alternative", $._expression),
        ),
      ),

    match_expr: ($) => seq("match", field("value", $._expression), field("arms", $.match_arms)),
    match_arms: ($) => seq("{", items($, $.match_arm), "}"),
    match_arm: ($) => seq(field("pattern", $.pattern), "=>", field("value", $._expression)),
    pattern: ($) => seq($._pattern_value, repeat(seq("|", $._pattern_value))),
    _pattern_value: ($) => choice($._pattern_bound, alias($._pattern_range, $.binary_expr)),
    _pattern_range: ($) => seq(field("left", $._pattern_bound), "..=", field("right", $._pattern_bound)),
    _pattern_bound: ($) =>
      choice($._number, alias($._negative, $.unary_expr), $.string, $.true, $.false, $.none, alias($._name, $.name_expr)),
    _negative: ($) => seq("-", field("operand", $._number)),

    binary_expr: ($) => {
      const table = [
        ["||", PREC.or, prec.left],
        ["&&", PREC.and, prec.left],
        ["==", PREC.comparison, prec.left],
        ["!=", PREC.comparison, prec.left],
        ["<", PREC.comparison, prec.left],
        ["<=", PREC.comparison, prec.left],
        [">", PREC.comparison, prec.left],
        [">=", PREC.comparison, prec.left],
        ["in", PREC.comparison, prec.left],
        ["??", PREC.coalesce, prec.right],
        ["..=", PREC.range, prec.left],
        ["+", PREC.sum, prec.left],
        ["-", PREC.sum, prec.left],
        ["*", PREC.product, prec.left],
      ];
      return choice(
        ...table.map(([operator, level, side]) =>
          // @ts-ignore
          side(
            level,
            // @ts-ignore
            seq(field("left", $._expression), field("operator", operator), field("right", $._expression)),
          ),
        ),
      );
    },
    unary_expr: ($) => prec(PREC.unary, seq(field("operator", choice("!", "-")), field("operand", $._expression))),

    // A type such as `swarm.Manager` is never a field access, but `meta.env.HOME` is.
    field_expr: ($) =>
      prec(
        PREC.suffix,
        choice(
          seq(field("value", $.name_expr), ".", field("field", $.identifier)),
          seq(field("value", $._compound), ".", field("field", $._name)),
        ),
      ),
    // An opening bracket must directly follow the function or value.
    call_expr: ($) => prec(PREC.suffix, seq(field("function", $._expression), field("arguments", $.arg_list))),
    arg_list: ($) => seq(alias(token.immediate("("), "("), listed($._expression), ")"),
    index_expr: ($) =>
      prec(
        PREC.suffix,
        seq(field("value", $._expression), alias(token.immediate("["), "["), field("index", $._expression), "]"),
      ),
    with_expr: ($) => prec(PREC.suffix, seq(field("base", $._expression), "with", field("changes", $.block))),

    name_expr: ($) => $.identifier,
    paren_expr: ($) => seq("(", $._expression, ")"),
    record_expr: ($) => $.block,
    list_expr: ($) => seq("[", listed($._element), "]"),
    construct_expr: ($) => seq(field("type", $.type_path), field("body", $.block)),
    type_path: ($) =>
      seq(optional(seq(field("module", choice($.identifier, $.type_identifier)), ".")), field("name", $.type_identifier)),

    // ---- Literals

    _number: ($) => choice($.integer, $.ip, $.cidr, $.bytes, $.duration, $.percent),
    integer: () => /[0-9]+/,
    ip: () =>
      token(choice(/[0-9]+\.[0-9]+\.[0-9]+\.[0-9]+/, /[0-9a-fA-F]{0,4}:[0-9a-fA-F:]([0-9a-fA-F:]|\.[0-9])*/)),
    cidr: () =>
      token(
        choice(/[0-9]+\.[0-9]+\.[0-9]+\.[0-9]+\/[0-9]+/, /[0-9a-fA-F]{0,4}:[0-9a-fA-F:]([0-9a-fA-F:]|\.[0-9])*\/[0-9]+/),
      ),
    bytes: () => /[0-9]+(TiB|GiB|MiB|KiB|B)/,
    duration: () => /[0-9]+(d|h|min|s|ms)/,
    percent: () => /[0-9]+%/,
    true: () => "true",
    false: () => "false",
    none: () => "none",

    string: ($) => seq('"', repeat(choice($.string_text, $.escape, $.interpolation)), token.immediate('"')),
    // `$` is literal text unless followed by `{`.
    string_text: () => token.immediate(prec(1, /([^"\\$\n]|\$[^{"\\$\n])+|\$/)),
    escape: () => token.immediate(/\\([ntr"\\]|\$\{|u\{[0-9a-fA-F]{1,6}\})/),
    interpolation: ($) => seq(alias(token.immediate(prec(2, "${")), "${"), $._expression, "}"),

    script: ($) => seq('sh"""', optional($.script_text), '"""'),
    script_text: ($) => repeat1($._script_piece),

    // ---- Names

    _name: ($) => choice($.identifier, $.type_identifier),
    _field_name: ($) =>
      choice($._name, ...FIELD_WORDS.map((word) => alias(/** @type {any} */ (word), $.identifier))),
    identifier: () => /[a-z][A-Za-z0-9_]*|_+([a-z0-9][A-Za-z0-9_]*)?/,
    type_identifier: () => /_*[A-Z][A-Za-z0-9_]*/,
  },
});
