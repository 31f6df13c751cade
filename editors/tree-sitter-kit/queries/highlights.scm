; Each node is matched by one pattern, except methods, which also match as fields. The last match wins. In old editors, where the first match wins, methods are highlighted as fields.

; ---- Comments

(comment) @comment
(doc_comment) @comment.documentation

; ---- Keywords

["cluster" "component" "extern" "group" "let" "member" "metadata" "moved" "output" "param" "prefer" "require" "resource" "role" "test" "type"] @keyword
["use" "as"] @keyword.import
"fn" @keyword.function
["ambient" "live" "mutable"] @keyword.modifier
["if" "then" "else" "match" "where"] @keyword.conditional
["for" "in"] @keyword.repeat
"with" @keyword.operator
[(true) (false)] @boolean
(none) @constant.builtin

; ---- Declarations

(param_declaration name: (identifier) @variable.parameter)
(fn_param name: (identifier) @variable.parameter)
(let_declaration name: (identifier) @variable)
(output_declaration name: (identifier) @variable)
(for variable: (identifier) @variable)
(fn_declaration name: (identifier) @function)
(resource_declaration name: (identifier) @module)
(group_declaration name: (identifier) @module)
(metadata_declaration name: (identifier) @module)
(metadata_entry name: (identifier) @property)
(metadata_entry name: (type_identifier) @property)
(use_declaration module: (module_path) @module)
(address) @variable
(use_declaration alias: (identifier) @module)
(type_declaration name: (type_identifier) @type.definition)
(component_declaration name: (type_identifier) @type.definition)
(extern_resource name: (type_identifier) @type.definition)
(extern_role name: (type_identifier) @type.definition)

; Member names, IPs and volumes have their own colours.
(member name: (identifier) @tag)
(field name: (identifier) @attribute (#any-of? @attribute "ip" "volume"))
(field name: (identifier) @property (#not-any-of? @property "ip" "volume"))
(field name: (type_identifier) @property)
(field_decl name: (identifier) @property)
(field_decl name: (type_identifier) @property)

; ---- Types

(named_type module: (identifier) @module)
(named_type name: (identifier) @type.builtin)
(named_type name: (type_identifier) @type)
(type_path module: (identifier) @module)
(type_path name: (type_identifier) @type)

; ---- Values

(name_expr (identifier) @variable.builtin (#any-of? @variable.builtin "meta" "it"))
(name_expr (identifier) @variable (#not-any-of? @variable "meta" "it"))
(name_expr (type_identifier) @type)
(field_expr field: (identifier) @property)
(call_expr function: (field_expr field: (identifier) @function.method))
(call_expr function: (name_expr (identifier) @function.call))
(field_expr field: (type_identifier) @property)

(integer) @number
[(bytes) (duration) (percent)] @number.quantity
[(ip) (cidr)] @string.special

[(string_text) "\""] @string
(escape) @string.escape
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
