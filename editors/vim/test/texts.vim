" Tests syntax groups and indentation in Vim and Neovim without a display. Exits with an error if a test fails.

set nocompatible
filetype plugin indent on
syntax on
let s:here = expand('<sfile>:p:h')
let s:root = fnamemodify(s:here, ':h:h:h')
let s:wrong = []

function! s:Say(line) abort
  call writefile([a:line], '/dev/stderr', 'a')
endfunction

" Line of code, a part of it, and the expected syntax group.
let s:places = [
      \ ['## Says.', 'Says', 'kitDocComment'],
      \ ['### Decorates.', 'Decorates', 'kitComment'],
      \ ['let a = 1 # behind', 'behind', 'kitComment'],
      \ ['use std/sim as s', 'use', 'kitDeclaration'],
      \ ['use std/sim as s', 'std', 'kitModulePath'],
      \ ['use std/sim as s', 'as ', 'kitPart'],
      \ ['param size: int = 4 where it > 3 else "few"', 'param', 'kitDeclaration'],
      \ ['param size: int = 4 where it > 3 else "few"', 'size', 'kitName'],
      \ ['param size: int = 4 where it > 3 else "few"', 'int', 'kitBuiltInType'],
      \ ['param size: int = 4 where it > 3 else "few"', '4', 'kitNumber'],
      \ ['param size: int = 4 where it > 3 else "few"', 'where', 'kitControl'],
      \ ['param size: int = 4 where it > 3 else "few"', 'it', 'kitBuiltIn'],
      \ ['param size: int = 4 where it > 3 else "few"', 'few', 'kitString'],
      \ ['group g: swarm.Manager {', 'group', 'kitDeclaration'],
      \ ['group g: swarm.Manager {', 'g:', 'kitThing'],
      \ ['group g: swarm.Manager {', 'swarm', 'kitModule'],
      \ ['group g: swarm.Manager {', 'Manager', 'kitType'],
      \ ['  member m1 { ip = 10.0.0.1, volume = { size = 20GiB } }', 'member', 'kitPart'],
      \ ['  member m1 { ip = 10.0.0.1, volume = { size = 20GiB } }', 'm1', 'kitMember'],
      \ ['  member m1 { ip = 10.0.0.1, volume = { size = 20GiB } }', 'ip', 'kitIdentity'],
      \ ['  member m1 { ip = 10.0.0.1, volume = { size = 20GiB } }', '10.0', 'kitAddress'],
      \ ['  member m1 { ip = 10.0.0.1, volume = { size = 20GiB } }', 'volume', 'kitIdentity'],
      \ ['  member m1 { ip = 10.0.0.1, volume = { size = 20GiB } }', 'size', 'kitField'],
      \ ['  member m1 { ip = 10.0.0.1, volume = { size = 20GiB } }', '20GiB', 'kitQuantity'],
      \ ['  type = then', 'type', 'kitField'],
      \ ['  where: int', 'where', 'kitField'],
      \ ['  then = 25%', '25%', 'kitQuantity'],
      \ ['let a = if b then none else c', 'if', 'kitControl'],
      \ ['let a = if b then none else c', 'none', 'kitConstant'],
      \ ['let a = f(b).host(1)', 'f(', 'kitCall'],
      \ ['let a = f(b).host(1)', 'host', 'kitCall'],
      \ ['let a = [fd00::1, ::1, 2001:db8::/32]', 'fd00', 'kitAddress'],
      \ ['let a = [fd00::1, ::1, 2001:db8::/32]', '/32', 'kitAddress'],
      \ ['let a = "x \n ${b.c} \q"', '\\n', 'kitEscape'],
      \ ['let a = "x \n ${b.c} \q"', '${', 'kitInterpolationSign'],
      \ ['let a = "x \n ${b.c} \q"', '\\q', 'kitBadEscape'],
      \ ['let a = sh"""echo "$A"""" with { A = 1 }', 'sh"""', 'kitScriptSign'],
      \ ['let a = sh"""echo "$A"""" with { A = 1 }', 'with', 'kitControl'],
      \ ]

enew
setfiletype kit
call setline(1, map(copy(s:places), 'v:val[0]') + ['let a = sh"""', "  echo 'open", '""" with { A = 1 }', 'let b = 1'])
for s:row in range(len(s:places))
  let [s:text, s:part, s:wanted] = s:places[s:row]
  let s:found = synIDattr(synID(s:row + 1, match(s:text, '\V' . s:part) + 1, 0), 'name')
  if s:found !=# s:wanted
    call add(s:wrong, printf('`%s` in `%s` is %s and not %s', s:part, s:text, s:found, s:wanted))
  endif
endfor

" Incomplete shell code must not affect the lines after the script.
call setline(1, ['let a = sh"""', "  echo 'open", '""" with { A = 1 }', 'let b = 1'])
syntax sync fromstart
if synIDattr(synID(4, 1, 0), 'name') !=# 'kitDeclaration'
  call add(s:wrong, 'highlighting of a script continues after its end')
endif
bwipeout!

" A script can end in a shell comment. The brackets after it are code.
let s:before = ['let a = {', '  b = sh"""', '  echo hi', '  # done""" with {', '    A = "1"', '  }', '  c = 1', '}']
enew
setfiletype kit
call setline(1, s:before)
silent normal! gg=G
if getline(1, '$') !=# s:before
  call add(s:wrong, 'after a script that ends in a comment, the indentation is ' . string(getline(5, '$')))
endif
bwipeout!

let s:files = glob(s:root . '/examples/*.kit', 0, 1) + glob(s:root . '/examples/team/**/*.kit', 0, 1)
      \ + glob(s:root . '/runtime/providers/*/schema.kit', 0, 1)
      \ + glob(s:root . '/stdlib/std/*.kit', 0, 1) + [s:root . '/lang/tests/syntax.kit']
let s:seen = 0
for s:file in s:files
  execute 'edit' fnameescape(s:file)
  if &filetype !=# 'kit'
    call add(s:wrong, s:file . ' has the wrong file type')
  endif
  let s:before = getline(1, '$')
  " Remove the indentation before indenting again, except in scripts.
  for s:line in range(1, line('$'))
    if empty(filter(map(synstack(s:line, 1), 'synIDattr(v:val, "name")'), 'v:val =~# "^kitScript"'))
      call setline(s:line, substitute(getline(s:line), '^\s*', '', ''))
    endif
  endfor
  silent normal! gg=G
  let s:after = getline(1, '$')
  for s:line in range(len(s:before))
    if s:before[s:line] !=# s:after[s:line]
      call add(s:wrong, printf('%s:%d: `%s` is indented as `%s`', fnamemodify(s:file, ':t'), s:line + 1, s:before[s:line], s:after[s:line]))
    endif
  endfor
  let s:seen += 1
  bwipeout!
endfor
if s:seen < 15
  call add(s:wrong, 'only ' . s:seen . ' files were tested')
endif

for s:line in s:wrong
  call s:Say(s:line)
endfor
call s:Say(printf('%d passed, %d failed', len(s:places) + s:seen, len(s:wrong)))
execute empty(s:wrong) ? 'qall!' : 'cquit!'
