" Indentation as in `kitc fmt`. Scripts keep their own indentation.

if exists('b:did_indent')
  finish
endif
let b:did_indent = 1

setlocal indentexpr=KitIndent()
setlocal indentkeys=0{,0},0),0],0.,0\|,!^F,o,O,0=then,0=else,0=with,0=where
let b:undo_indent = 'setlocal indentexpr< indentkeys<'

if exists('*KitIndent')
  finish
endif
let s:cpo = &cpo
set cpo&vim

" A line that continues the previous one and is not a field.
let s:CONTINUES = '^\s*\%(\.\h\|[|+*&?<>]\|-\|[!=]=\|\.\.=\|\%(in\|then\|else\|with\|where\)\>\%(\s*=[=>]\@!\|\s*::\@!\)\@!\)'
" A line that ends with an operator, so that the next line continues it.
let s:EXPECTS_VALUE = '\%([=+*|&-]\|??\|=>\)\s*\%(#.*\)\?$'

function! s:Is(line, column, name) abort
  return !empty(filter(map(synstack(a:line, a:column), 'synIDattr(v:val, "name")'), 'v:val =~# a:name'))
endfunction

" Asking for a syntax group takes milliseconds, so the plain cases are decided first. Only a script has several lines.
function! s:IsText(line, column) abort
  let l:before = strpart(getline(a:line), 0, a:column)
  if l:before =~# '^\s*#' && l:before !~# '"""'
    return 1
  elseif l:before !~# '["#]' && !s:has_script
    return 0
  endif
  return s:Is(a:line, a:column, '^kit\%(String\|Script\|Comment\|DocComment\|Interpolation\)')
endfunction

" Returns the first line of the last declaration above the current line, or 0. No bracket is open before it.
function! s:DeclarationAbove() abort
  let l:line = v:lnum - 1
  while l:line > 0 && !(getline(l:line) =~# '^\h' && s:Is(l:line, 1, '^kitDeclaration'))
    let l:line -= 1
  endwhile
  return l:line
endfunction

function! KitIndent() abort
  let l:line = getline(v:lnum)
  if v:lnum > 1 && s:Is(v:lnum, 1, '^kitScript')
    return l:line =~# '^\s*"""' ? s:ScriptIndent() : indent(v:lnum)
  endif
  call cursor(v:lnum, 1)
  if l:line =~# '^\s*[]})]'
    call cursor(v:lnum, matchend(l:line, '^\s*') + 1)
  endif
  let l:declaration = s:DeclarationAbove()
  let s:has_script = match(getline(max([l:declaration, 1]), v:lnum), '"""') >= 0
  let l:opened = searchpairpos('[{(\[]', '', '[})\]]', 'bnW', 's:IsText(line("."), col("."))', l:declaration)
  let l:at = l:opened[0] == 0 ? 0 : indent(l:opened[0])
  if l:line =~# '^\s*[]})]'
    return l:at
  endif
  if l:opened[0] > 0
    let l:at += shiftwidth()
  endif
  " In parentheses and square brackets, continuation lines have no extra indentation.
  let l:in_block = l:opened[0] == 0 || getline(l:opened[0])[l:opened[1] - 1] ==# '{'
  let l:before = prevnonblank(v:lnum - 1)
  if l:in_block && l:before > l:opened[0] - 1 && l:before > 0
    let l:sign = match(getline(l:before), s:EXPECTS_VALUE) + 1
    let l:awaits = l:sign > 0 && !s:IsText(l:before, l:sign)
    let l:ended = getline(l:before) =~# ',\s*\%(#.*\)\?$'
    if (l:line =~# s:CONTINUES && l:before == v:lnum - 1 && !l:ended) || l:awaits
      let l:at += shiftwidth()
    endif
  endif
  return l:at
endfunction

" The end of a script is indented like the line where it starts.
function! s:ScriptIndent() abort
  let l:begin = search('\<sh"""', 'bnW')
  return l:begin == 0 ? -1 : indent(l:begin)
endfunction

let &cpo = s:cpo
unlet s:cpo
