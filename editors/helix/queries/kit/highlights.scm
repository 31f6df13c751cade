; Like tree-sitter-kit/queries/highlights.scm, with the capture names of Helix.
;
; Each node is matched by one pattern, except methods, which also match as fields. The last match wins. In old editors, where the first match wins, methods are highlighted as fields.

; ---- Comments

(comment) @comment.line
(doc_comment) @comment.line.documentation

; ---- Keywords

["cluster" "component" "extern" "group" "let" "member" "metadata" "moved" "output" "param" "prefer" "require" "resource" "role" "test" "type"] @keyword
["use" "as"] @keyword.control.import
"fn" @keyword.function
["ambient" "live" "mutable"] @keyword.storage.modifier
["if" "then" "else" "match" "where"] @keyword.control.conditional
["for" "in"] @keyword.control.repeat
"with" @keyword.operator
[(true) (false)] @constant.builtin.boolean
(none) @constant.builtin

; ---- Declarations

(param_declaration name: (identifier) @variable.parameter)
(fn_param name: (identifier) @variable.parameter)
(let_declaration name: (identifier) @variable)
(output_declaration name: (identifier) @variable)
(for variable: (identifier) @variable)
(fn_declaration name: (identifier) @function)
(resource_declaration name: (identifier) @namespace)
(group_declaration name: (identifier) @namespace)
(metadata_declaration name: (identifier) @namespace)
(metadata_entry name: (identifier) @variable.other.member)
(metadata_entry name: (type_identifier) @variable.other.member)
(use_declaration module: (module_path) @namespace)
(address) @variable
(use_declaration alias: (identifier) @namespace)
(type_declaration name: (type_identifier) @type)
(component_declaration name: (type_identifier) @type)
(extern_resource name: (type_identifier) @type)
(extern_role name: (type_identifier) @type)

; Member names, IPs and volumes have their own colours.
(member name: (identifier) @tag)
(field name: (identifier) @attribute (#any-of? @attribute "ip" "volume"))
(field name: (identifier) @variable.other.member (#not-any-of? @variable.other.member "ip" "volume"))
(field name: (type_identifier) @variable.other.member)
(field_decl name: (identifier) @variable.other.member)
(field_decl name: (type_identifier) @variable.other.member)

; ---- Types

(named_type module: (identifier) @namespace)
(named_type name: (identifier) @type.builtin)
(named_type name: (type_identifier) @type)
(type_path module: (identifier) @namespace)
(type_path name: (type_identifier) @type)

; ---- Values

(name_expr (identifier) @variable.builtin (#any-of? @variable.builtin "meta" "it"))
(name_expr (identifier) @variable (#not-any-of? @variable "meta" "it"))
(name_expr (type_identifier) @type)
(field_expr field: (identifier) @variable.other.member)
(call_expr function: (field_expr field: (identifier) @function.method))
(call_expr function: (name_expr (identifier) @function))
(field_expr field: (type_identifier) @variable.other.member)

(integer) @constant.numeric.integer
[(bytes) (duration) (percent)] @constant.numeric
[(ip) (cidr)] @string.special

[(string_text) "\""] @string
(escape) @constant.character.escape
(interpolation ["${" "}"] @punctuation.special)
(script ["sh\"\"\"" "\"\"\""] @string.special.symbol)
(script_text) @string

; ---- Operators and punctuation

["||" "&&" "==" "!=" "<=" ">=" "??" "..=" "+" "-" "*" "!" "=" "=>" "->" "|" "?"] @operator
(binary_expr operator: ["<" ">"] @operator)
(named_type ["<" ">"] @punctuation.bracket)
["(" ")" "[" "]"] @punctuation.bracket
(block ["{" "}"] @punctuation.bracket)
(decl_block ["{" "}"] @punctuation.bracket)
(element_block ["{" "}"] @punctuation.bracket)
(field_decls ["{" "}"] @punctuation.bracket)
(match_arms ["{" "}"] @punctuation.bracket)
(metadata_block ["{" "}"] @punctuation.bracket)
["," ":" "."] @punctuation.delimiter
