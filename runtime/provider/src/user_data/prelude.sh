# Prelude of all user data scripts: installs kitc and boots the machine. POSIX shell that runs on minimal images.

# Operators read these lines through EC2. The first line break ends a login prompt.
kit_console() { printf '\nkit: %s\n' "$*" >>"$KIT_CONSOLE"; } 2>/dev/null

kit_say() {
  echo "kit: $*" >&2
  kit_console "$*"
}

kit_die() {
  kit_say "boot failed: $*"
  exit 1
}

# PATH : writes stdin to a file atomically: ext4 may write data up to 30 s after the rename, so it syncs first.
kit_file() {
  cat >"$1.part" && sync "$1.part" && mv "$1.part" "$1" || kit_die "cannot write $1"
}

# PATH : the same for input in base64 and gzip.
kit_packed() {
  base64 -d >"$1.gz" && gzip -dc <"$1.gz" >"$1.part" && rm -f "$1.gz" && sync "$1.part" && mv "$1.part" "$1" ||
    kit_die "cannot unpack $1: base64 and gzip are required"
}

# Makes this script run at each start of the machine. cloud-init runs user data only once, and would not repeat it after a power
# cut. As soon as the kit-boot service exists, it runs the script instead of cloud-init.
kit_keep() {
  case $0 in
    "$KIT_DIR/start") return ;;
    "$KIT_EACH_BOOT/kit")
      if [ -e "$KIT_SERVICE" ]; then
        rm -f "$0"
        exit 0
      fi
      return
      ;;
  esac
  kit_file "$KIT_DIR/start" <"$0"
  chmod 700 "$KIT_DIR/start"
  [ ! -d "$KIT_EACH_BOOT" ] || ln -sf "$KIT_DIR/start" "$KIT_EACH_BOOT/kit"
  sync
}

# Prints the login for operators: the user that has sudo from cloud-init, and the host key.
kit_login() {
  # EC2 keeps only 64 KiB of output, and the kernel prints several lines for each container.
  # A container shares the kernel with its host.
  [ ! -c "$KIT_CONSOLE" ] || [ -e /run/systemd/container ] || dmesg -n 4
  while read -r kit_user kit_rule; do
    case $kit_rule in
      *NOPASSWD:ALL)
        echo "$kit_user" >"$KIT_DIR/user"
        kit_console "user $kit_user"
        break
        ;;
    esac
  done </etc/sudoers.d/90-cloud-init-users
  kit_console "host key $(cat /etc/ssh/ssh_host_ed25519_key.pub)"
} 2>/dev/null

kit_has() { command -v "$1" >/dev/null 2>&1; }

# PATH : prints its SHA-256, or nothing if no program can compute it.
kit_hash() {
  if kit_has sha256sum; then
    kit_hashed=$(sha256sum <"$1")
  elif kit_has openssl; then
    kit_hashed=$(openssl dgst -sha256 -r <"$1")
  elif kit_has shasum; then
    kit_hashed=$(shasum -a 256 <"$1")
  else
    kit_hashed=
  fi
  echo "${kit_hashed%% *}"
}

# SECONDS COMMAND... : runs a command with limits on its time and on the size of its files, against slow and endless
# responses.
kit_within() {
  kit_seconds=$1
  shift
  (
    # Only a download from outside the cluster uses the proxy in this file.
    [ ! -r "$kit_proxy" ] || while IFS='=' read -r kit_name kit_value || [ -n "$kit_name" ]; do
      kit_value=${kit_value#[\"\']}
      case $kit_name in *[!A-Za-z_\ ]*) ;; *_proxy | *_PROXY) export "${kit_name##* }=${kit_value%[\"\']}" ;; esac
    done <"$kit_proxy"
    ulimit -f "$KIT_FETCH_BLOCKS"
    exec "$@"
  ) &
  kit_child=$!
  (
    trap 'kill "$kit_sleep"; exit' TERM
    sleep "$kit_seconds" &
    kit_sleep=$!
    wait "$kit_sleep"
    kill "$kit_child"
  ) >/dev/null 2>&1 </dev/null &
  kit_dog=$!
  wait "$kit_child"
  kit_status=$?
  kill "$kit_dog" 2>/dev/null
  return $kit_status
}

# Prints the last line of the fetch log, without lines that contain the URL, because its query may be a credential.
kit_told() {
  kit_last='no output'
  while read -r kit_line; do
    case $kit_line in
      '' | *"$KIT_URL"*) ;;
      *) kit_last=$kit_line ;;
    esac
  done <"$KIT_DIR/fetch.log"
  echo "$kit_last"
}

# Prints the uptime in seconds: a clock that is never adjusted.
kit_uptime() {
  read -r kit_up kit_idle </proc/uptime
  echo "${kit_up%%.*}"
}

# PATH SECONDS : downloads kitc, one try.
kit_fetch() {
  rm -f "$1"
  kit_most=$2
  if kit_has curl; then
    # -g: brackets are part of the URL, not a pattern.
    kit_within "$kit_most" curl -gfsSL --connect-timeout 10 -o "$1" "$KIT_URL" 2>"$KIT_DIR/fetch.log"
  elif kit_has wget; then
    # GNU wget retries twenty times by default. busybox wget has no such option, and some versions crash with a timeout.
    case $(wget --version 2>/dev/null) in
      *GNU*) set -- "$1" --tries=1 --timeout=30 --no-verbose ;;
      *) set -- "$1" -q ;;
    esac
    kit_to=$1
    shift
    kit_within "$kit_most" wget "$@" -O "$kit_to" "$KIT_URL" 2>"$KIT_DIR/fetch.log"
  elif kit_has python3; then
    # cloud-init is written in Python.
    kit_within "$kit_most" python3 -c 'import socket, sys, urllib.request as web; socket.setdefaulttimeout(10); web.urlretrieve(*sys.argv[1:])' \
      "$KIT_URL" "$1" 2>"$KIT_DIR/fetch.log"
  else
    kit_die "cannot fetch kitc: this image has neither curl nor wget"
  fi
}

# Prints the path to install kitc to: in the first writable directory.
kit_place() {
  for kit_at in /usr/local/bin /opt/bin "$KIT_DIR"; do
    (umask 022 && mkdir -p "$kit_at") 2>/dev/null
    if [ -w "$kit_at" ]; then
      echo "$kit_at/kitc"
      return
    fi
  done
  kit_die "no writable directory for kitc"
}

# PATH SHA256 : installs a downloaded kitc if its hash is right, and it runs here.
kit_install() {
  kit_found=$(kit_hash "$1")
  [ -n "$kit_found" ] || rm -f "$1"
  [ -n "$kit_found" ] || kit_die "cannot compute SHA-256: install sha256sum, openssl or shasum"
  kit_why="expected SHA-256 $2, found $kit_found"
  [ "$kit_found" = "$2" ] || return 1
  kit_why="that kitc does not run on this $(uname -m) machine; set \`kitc = { url, sha256 }\` to one that does"
  chmod 755 "$1" && "$1" --version >/dev/null 2>&1 || return 1
  sync "$1" && mv "$1" "$KITC" || kit_die "cannot write $KITC"
  kit_say "fetched kitc from ${KIT_URL%%\?*} to $KITC"
}

# Pauses before the next download. Fails if no try or no time is left.
kit_wait() {
  [ "$kit_try" -lt "$KIT_TRIES" ] && [ $((kit_end - $(kit_uptime))) -gt "$kit_pause" ] || return
  sleep "$kit_pause"
  kit_try=$((kit_try + 1))
  kit_pause=$((kit_pause < 30 ? kit_pause * 2 : 60))
}

# Sets KITC to this machine's kitc: that of the managers, otherwise the one in the cluster's file, otherwise the one in the image.
kit_program() {
  # `kitc upgrade` writes the hash of the version that it installs.
  kit_newer=
  [ ! -s "$KIT_DIR/kitc.sha256" ] || read -r kit_newer <"$KIT_DIR/kitc.sha256"
  kit_known=" $kit_newer $KIT_SHA256 "
  for kit_from in $KIT_MANAGERS; do
    kit_known="$kit_known${kit_from##*/} "
  done
  kit_own=$(command -v kitc)
  KITC=$(kit_place) || exit 1
  for kit_at in $kit_own "$KITC"; do
    [ -e "$kit_at" ] || continue
    kit_found=$(kit_hash "$kit_at")
    case $kit_known in
      *" ${kit_found:-none} "*)
        KITC=$kit_at
        return
        ;;
    esac
  done
  kit_fallback=$KIT_URL
  kit_try=1
  kit_pause=1
  kit_end=$(($(kit_uptime) + KIT_ALL_SECONDS))
  while :; do
    for KIT_URL in $KIT_MANAGERS; do
      # A manager in the same network gets a minute. Without a URL to try next, it gets five: many machines may download at once.
      if kit_fetch "$KITC.part" $((${#kit_fallback} ? 60 : 300)) && kit_install "$KITC.part" "${KIT_URL##*/}"; then
        return
      fi
      rm -f "$KITC.part"
    done
    # The private network may come up after this script has begun.
    [ -n "$KIT_MANAGERS" ] && [ -z "$kit_fallback$kit_own" ] && [ ! -e "$KITC" ] && kit_wait || break
  done
  KIT_URL=$kit_fallback
  if [ -z "$KIT_URL" ]; then
    KITC=${kit_own:-$KITC}
    if [ -e "$KITC" ]; then
      return
    elif [ -z "$KIT_MANAGERS" ]; then
      # The operator who creates a machine sends the program if it is no release.
      kit_say "waiting for kitc over SSH"
    else
      kit_say "boot failed: no manager sent kitc${kit_why:+: $kit_why}"
      [ ! -e "$KIT_SERVICE" ] || exit 1
    fi
    kit_end=$(($(kit_uptime) + KIT_WAIT_SECONDS))
    until [ -e "$KITC" ]; do
      # No operator and no leader looks after this machine, and it costs money. `kitc apply` starts it again.
      [ "$(kit_uptime)" -lt "$kit_end" ] || { poweroff; exit 1; }
      sleep 1
    done
    return
  fi
  kit_shown=${KIT_URL%%\?*}
  kit_end=$(($(kit_uptime) + KIT_ALL_SECONDS))
  while :; do
    kit_left=$((kit_end - $(kit_uptime)))
    [ "$kit_left" -le "$KIT_FETCH_SECONDS" ] || kit_left=$KIT_FETCH_SECONDS
    kit_proxy=/etc/environment
    kit_fetch "$KITC.part" "$kit_left"
    kit_status=$?
    if [ "$kit_status" = 0 ]; then
      ! kit_install "$KITC.part" "$KIT_SHA256" || return
    elif [ "$kit_status" = 153 ]; then
      kit_why="the file is too large"
    else
      kit_why="status $kit_status: $(kit_told)"
    fi
    rm -f "$KITC.part"
    kit_say "cannot fetch kitc from $kit_shown, try $kit_try of $KIT_TRIES: $kit_why"
    kit_wait || kit_die "cannot fetch kitc from $kit_shown. Check the URL, and that this machine can reach it"
  done
}

# Boots the machine. On a machine with systemd the kit-boot service tries again after a failure.
kit_boot() {
  [ "$0" != "$KIT_DIR/start" ] || exec "$KITC" boot "$KIT_DIR/boot.json"
  "$KITC" boot "$KIT_DIR/boot.json" && exit 0
  if [ -d /run/systemd/system ] && systemctl start --no-block kit-boot; then
    kit_die "retrying, see journalctl -u kit-boot"
  fi
  kit_die "to continue, run $KITC boot $KIT_DIR/boot.json"
}

umask 077
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin
export PATH
# Maximum number of downloads. With pauses that grow to a minute, this takes about six minutes if each one fails at once.
KIT_TRIES=12
# Maximum time for all downloads. A join ticket is valid for fifteen minutes, which must include setup and boot.
KIT_ALL_SECONDS=480
# Time after which a new machine without kitc turns itself off.
KIT_WAIT_SECONDS=3600
# Maximum time for one download: about 15 MB at 50 KB/s.
KIT_FETCH_SECONDS=300
# Maximum size of kitc in blocks of 512 bytes: 512 MiB, enough for a debug build. Some shells count blocks of 1024 bytes,
# which doubles the limit.
KIT_FETCH_BLOCKS=1048576
KIT_DIR=/var/lib/kit
KIT_CONSOLE=/dev/console
# cloud-init runs the scripts in this directory at each start of the machine.
KIT_EACH_BOOT=/var/lib/cloud/scripts/per-boot
KIT_SERVICE=/etc/systemd/system/multi-user.target.wants/kit-boot.service
mkdir -p "$KIT_DIR" || kit_die "cannot create $KIT_DIR"
kit_keep
kit_login
