" Syntax highlighting for Kit cluster files. Uses `syn match` instead of `syn keyword`, because any keyword before `=`
" or `:` is a field name.

if exists('b:current_syntax')
  finish
endif
let s:cpo = &cpo
set cpo&vim

" Scripts are bash.
let b:is_bash = 1
syn include @kitShell syntax/sh.vim
unlet! b:current_syntax

syn case match
" A script can be long, so highlighting must start at the beginning of the file.
syn sync fromstart

" ---- Names. Later definitions have priority.
syn match kitType /\<_*\u\w*\>/
syn match kitModule /\<[a-z_]\w*\ze\.\u/
syn match kitCall /\<[a-z_]\w*\ze(/
syn match kitBuiltIn /\.\@1<!\<\%(meta\|it\)\>/
syn match kitBuiltInType /\%([:<|(]\s*\)\@8<=\<\%(bool\|int\|string\|ip\|cidr\|bytes\|duration\|percent\|script\|list\|map\|ref\|secret\)\>/
syn match kitBuiltInType /\%(^\s*type\s\+\h\w*\s*=\s*\)\@40<=\<\%(bool\|int\|string\|ip\|cidr\|bytes\|duration\|percent\|script\|list\|map\|ref\|secret\)\>/

" ---- Keywords
syn match kitDeclaration /\<\%(use\|param\|let\|type\|fn\|cluster\|resource\|group\|component\|metadata\|require\|output\|moved\|test\|extern\)\>\%(\s*=[=>]\@!\|\s*::\@!\)\@!/
syn match kitPart /\<\%(member\|prefer\|role\|live\|mutable\|ambient\|as\)\>\%(\s*=[=>]\@!\|\s*::\@!\)\@!\ze\s\+["[:alnum:]_!(]/
syn match kitControl /\<\%(for\|in\|if\|then\|else\|where\|with\|match\)\>\%(\s*=[=>]\@!\|\s*::\@!\)\@!/
syn match kitConstant /\<\%(true\|false\|none\)\>\%(\s*=[=>]\@!\|\s*::\@!\)\@!/

" ---- Declarations
syn match kitName /\%(^\s*\%(param\|let\|output\)\s\+\)\@40<=\h\w*/
syn match kitThing /\%(^\s*\%(resource\|group\|metadata\)\s\+\)\@40<=\h\w*/
syn match kitFunction /\%(^\s*fn\s\+\)\@40<=\h\w*/
syn match kitType /\%(^\s*\%(type\|component\|extern\s\+\%(resource\|role\)\)\s\+\)\@40<=\h\w*/
syn match kitModulePath /\%(^\s*use\s\+\)\@40<=[[:alnum:]_\/.:-]\+/
syn match kitThing /\%(^\s*moved\s\+\%(\S\+\s*->\s*\)\?\)\@200<=\h\%([[:alnum:]_."[\]]\|->\@!\)*/
syn match kitMember /\%(\<member\s\+\)\@40<=\h\w*\ze\s*{/

" ---- Fields. `ip` and `volume` have their own colour.
syn match kitField /\<\h\w*\ze\s*::\@!/
syn match kitField /\%(^\s*\%(param\|let\|output\|resource\|type\)\s\+\)\@40<!\<\h\w*\ze\s*=[=>]\@!/
syn match kitIdentity /\.\@1<!\<\%(ip\|volume\)\ze\s*=[=>]\@!/
syn match kitName /\%(^\s*\%(param\|let\|output\)\s\+\)\@40<=\h\w*\ze\s*[:=]/
syn match kitThing /\%(^\s*group\s\+\)\@40<=\h\w*\ze\s*:/
syn match kitBuiltInType /\%(:\s*\)\@8<=\<\%(bool\|int\|string\|ip\|cidr\|bytes\|duration\|percent\|script\|list\|map\|ref\|secret\)\>\ze\s*=/

" ---- Values
syn match kitNumber /\%(\w\|\.\)\@1<!\d\+\w\@!/
syn match kitQuantity /\%(\w\|\.\)\@1<!\d\+\%(TiB\|GiB\|MiB\|KiB\|B\|d\|h\|min\|s\|ms\)\w\@!/
syn match kitQuantity /\%(\w\|\.\)\@1<!\d\+%/
syn match kitAddress /\%(\w\|\.\)\@1<!\d\+\.\d\+\.\d\+\.\d\+\%(\/\d\+\)\?/
syn match kitAddress /\%(\w\|[.:]\)\@1<!\x\{0,4}:\x*:[[:xdigit:]:]*\%(\.\d\+\)\{0,3}\%(\/\d\+\)\?/
syn match kitOperator /[=<>!+*|?&-]\+\|\.\.=/

syn match kitEscape /\\\%([ntr"\\]\|\${\|u{\x\{1,6}}\)/ contained
syn match kitBadEscape /\\\%([ntr"\\]\|\${\|u{\x\{1,6}}\)\@!./ contained
syn region kitInterpolation matchgroup=kitInterpolationSign start=/\${/ end=/}/ oneline contained contains=TOP
syn region kitString start=/"/ end=/"/ end=/$/ contains=kitEscape,kitBadEscape,kitInterpolation
" A script ends at the last three of consecutive quotes, even if its shell code is incomplete.
syn region kitScript matchgroup=kitScriptSign start=/\<sh"""/ end=/"""\ze\%([^"]\|$\)/ keepend contains=@kitShell

syn match kitComment /#.*$/ contains=@Spell
syn match kitDocComment /###\@!.*$/ contains=@Spell

" ---- Folds for `foldmethod=syntax`
syn region kitBlock start=/{/ end=/}/ transparent fold contains=TOP
syn region kitList start=/\[/ end=/\]/ transparent fold contains=TOP

hi def link kitComment           Comment
hi def link kitDocComment        SpecialComment
hi def link kitDeclaration       Statement
hi def link kitPart              Statement
hi def link kitControl           Conditional
hi def link kitConstant          Boolean
hi def link kitOperator          Operator
hi def link kitName              Identifier
hi def link kitThing             Identifier
hi def link kitFunction          Function
hi def link kitCall              Function
hi def link kitMember            Title
hi def link kitIdentity          Special
hi def link kitField             Label
hi def link kitType              Type
hi def link kitBuiltInType       Type
hi def link kitModule            Include
hi def link kitModulePath        Include
hi def link kitBuiltIn           Identifier
hi def link kitNumber            Number
hi def link kitQuantity          Float
hi def link kitAddress          Special
hi def link kitString            String
hi def link kitEscape            SpecialChar
hi def link kitBadEscape         Error
hi def link kitInterpolationSign Delimiter
hi def link kitScriptSign        PreProc

let b:current_syntax = 'kit'
let &cpo = s:cpo
unlet s:cpo
