#!/usr/bin/env bash
# `tar --delete` damages other members of a valid archive whose length is no multiple of 10,240 bytes, and exits with 0. `tar -b 1` and the
# Rust crate `tar` write such archives. Here the last member keeps its size, and gets wrong bytes.
# Expected: the other members stay as they are, as in a padded archive, or an error.
# Seen with GNU tar 1.34 and 1.35 (conda-forge): "padded: exit 0, intact; unpadded: exit 0, damaged".
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
head -c 4403 /dev/zero | tr '\0' a >a
head -c 18652 /dev/zero | tr '\0' b >b
head -c 27769 /dev/zero | tr '\0' c >c

after_delete() { # BLOCKS_PER_RECORD
  local code=0
  "$tar" -b "$1" -cf archive.tar a b c
  "$tar" -xOf archive.tar | cmp -s - <(cat a b c) || echo -n 'invalid before, '
  "$tar" --delete -f archive.tar b || code=$?
  if "$tar" -xOf archive.tar 2>/dev/null | cmp -s - <(cat a c); then echo "exit $code, intact"; else echo "exit $code, damaged"; fi
}
for version in 1.34 1.35; do
  micromamba create -q -y -c conda-forge -p "$dir/$version" "tar=$version" >/dev/null
  tar=$dir/$version/bin/tar
  seen="padded: $(after_delete 20); unpadded: $(after_delete 1)"
  echo "GNU tar $version: $seen"
  [ "$seen" = 'padded: exit 0, intact; unpadded: exit 0, damaged' ]
done
