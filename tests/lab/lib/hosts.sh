# shellcheck shell=bash disable=SC2034  # the drills read the variables
# Sourced by scripts that test Kit on hosts over SSH. Host N is a container with systemd and sshd at 10.77.0.N, in which `admin` may use sudo.
# Removes everything that it created. $KITC: the program to test; default: the debug build.

need_kitc
net=${KIT_LAB_HOSTS_NET:-10.77.0}
name=kit-hosts-$$ dir=$(mktemp -d) background=()
LAB_IMAGE=kit-lab/host

remove_hosts() {
  [ ${#background[@]} = 0 ] || kill "${background[@]}" 2>/dev/null || true
  docker ps -aq --filter "name=^$name-" | xargs -r docker rm -fv >/dev/null
  docker network rm "$name" >/dev/null 2>&1 || true
  background=()
}

cleanup() {
  trap '' INT TERM HUP
  remove_hosts
  rm -rf "$dir"
}

diagnose() {
  { tail -n 15 "$dir/log"; timeout 60 kitc status; timeout 60 kitc events --last 25; } 2>&1 | sed 's/^/      /'
}
LAB_POLL_S=1
run() { "$@" >"$dir/log" 2>&1 </dev/null || fail "$* ended with $?"; }
refuses() { # TEXT COMMAND... : the command must fail with this text
  local text=$1
  shift
  ! "$@" >"$dir/log" 2>&1 </dev/null || fail "$* succeeded"
  tr -s ' \n' ' ' <"$dir/log" | finds -F -- "$text" || fail "$* did not say: $text"
}
on() { local n=$1; shift; docker exec -i "$name-$n" "$@"; }
kit() { kitc "$@"; }
nodes() { on "$1" docker node ls --format '{{.Hostname}} {{.ID}} {{.Status}} {{.Availability}}'; }
leader() { on "$1" docker node ls --format '{{.Hostname}} {{.ManagerStatus}}' | sed -n 's/^host\(.*\) Leader$/\1/p'; }

# Creates the network and the operator's key, and starts a power switch for the script $POWER.
prepare() {
  trap cleanup EXIT
  trap 'exit 1' INT TERM HUP
  apt_need ssh=openssh-client busybox=busybox-static curl=curl jq=jq strip=binutils
  KIT_LAB_IMAGE=$LAB_IMAGE "$LAB_HOME/machines/image" build
  use_engine
  machine_flags
  cd "$dir" || exit
  mkdir -p bin bmc/cgi-bin
  # Each host gets a copy.
  strip -o bin/kitc "${kitc:?}"
  ssh-keygen -q -t ed25519 -N '' -f key
  printf 'IdentityFile %s/key\nUserKnownHostsFile %s/known_hosts\nStrictHostKeyChecking yes\n' "$dir" "$dir" >ssh_config
  printf '#!/bin/sh\nexec %s -F %s/ssh_config "$@"\n' "$(command -v ssh)" "$dir" >bin/ssh
  printf '#!/bin/sh\ndocker restart -t 0 "%s-${QUERY_STRING##*.}" >>%s/powered && printf "Content-Type: text/plain\\r\\n\\r\\nok"\n' "$name" "$dir" >bmc/cgi-bin/power
  chmod +x bin/ssh bmc/cgi-bin/power
  export PATH=$dir/bin:$PATH
  docker network create --label kit.lab=network --subnet "$net.0/24" "$name" >/dev/null ||
    die "cannot create the network $net.0/24. If another drill uses it, wait for its end"
  busybox httpd -f -p "$net.1:8623" -h bmc &
  background+=($!)
  POWER="sh\"\"\"curl -fsS http://$net.1:8623/cgi-bin/power?\$KIT_IP\"\"\""
}

new_hosts() { # N... : installs hosts from nothing, with new host keys
  local n
  for n; do
    docker rm -fv "$name-$n" >/dev/null 2>&1 || true
    # A reboot ends the container with an error, and the engine starts it again.
    docker run -d --name "$name-$n" --hostname "host$n" --network "$name" --ip "$net.$n" --restart on-failure \
      --volume /var/lib/docker "${MACHINE_FLAGS[@]}" "$LAB_IMAGE" >log 2>&1 || fail "cannot create host $n"
  done
  for n; do
    within 60 on "$n" test -e /run/boot-finished || fail "host $n did not boot"
    on "$n" sh -ec '
      useradd -m -p "*" admin
      echo "admin ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/admin
      install -d -o admin -m 700 ~admin/.ssh
      install -o admin -m 600 /dev/stdin ~admin/.ssh/authorized_keys
      rm /etc/ssh/ssh_host_*
      ssh-keygen -q -t ed25519 -N "" -f /etc/ssh/ssh_host_ed25519_key
      systemctl restart ssh' <key.pub
    [ ! -e known_hosts ] || sed -i "/^$net.$n /d" known_hosts
    echo "$net.$n $(on "$n" cat /etc/ssh/ssh_host_ed25519_key.pub)" >>known_hosts
  done
}
