# shellcheck shell=bash disable=SC2154  # the drills set $dir and $background
# Sourced by drills of backups: restic for the operator's computer, and rclone as a server for REST, S3 and SFTP.

BACKUP_TOOLS=$LAB_DIR/backup-tools/bin
[ -x "$BACKUP_TOOLS/rclone" ] || micromamba create -qy -p "${BACKUP_TOOLS%/*}" -c conda-forge restic rclone valkey-server >/dev/null
PATH=$PATH:$BACKUP_TOOLS

serve() { # PROTOCOL IP:PORT OPTION... : serves $dir/storage, and sets $server to the ID of the process
  mkdir -p "$dir/storage"
  rclone serve "$1" "$dir/storage" --addr "$2" --config '' --cache-dir "$dir/rclone" "${@:3}" >>"$dir/storage.log" 2>&1 &
  server=$!
  background+=("$server")
  within 30 bash -c ": </dev/tcp/${2/://}" || fail "rclone does not serve $1"
}
