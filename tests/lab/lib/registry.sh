# shellcheck shell=bash
# Sourced by scripts that need a registry with a password: Debian's docker-registry with TLS and its own CA. All files are in $registry_dir;
# "password" has the password of the user "puller".

registry_pid='' registry_dir='' registry_ip=''

start_registry() { # DIRECTORY IP : listens on port 5000 of this host, which machines reach at IP
  registry_dir=$1 registry_ip=$2
  apt_need docker-registry=docker-registry openssl=openssl
  mkdir -p "$registry_dir/data"
  head -c 24 /dev/urandom | base64 | tr '+/' 'xy' | tr -d '\n' >"$registry_dir/password"
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=registry \
    -addext "subjectAltName=IP:$2" -keyout "$registry_dir/key" -out "$registry_dir/ca.crt" 2>/dev/null
  cat >"$registry_dir/config.yml" <<YML
version: 0.1
storage: { filesystem: { rootdirectory: $registry_dir/data } }
http: { addr: "0.0.0.0:5000", tls: { certificate: $registry_dir/ca.crt, key: $registry_dir/key } }
auth: { htpasswd: { realm: lab, path: $registry_dir/htpasswd } }
YML
  serve_registry
}

serve_registry() { # with the current password in the file
  stop_registry
  perl -e 'local $/; my $word = <STDIN>; print "puller:", crypt($word, q($2y$05$abcdefghijklmnopqrstuu)), "\n"' \
    <"$registry_dir/password" >"$registry_dir/htpasswd"
  docker-registry serve "$registry_dir/config.yml" >>"$registry_dir/log" 2>&1 </dev/null &
  registry_pid=$!
  LAB_POLL_S=0.1 within 15 registry_answers || die "the registry does not listen: $(tail -n 3 "$registry_dir/log")"
}

# The certificate tells it from another registry at that port. Its network may not exist yet.
registry_answers() {
  curl -sS --noproxy '*' --cacert "$registry_dir/ca.crt" --connect-to ::127.0.0.1: "https://$registry_ip:5000/v2/"
}

stop_registry() {
  [ -z "$registry_pid" ] || { kill "$registry_pid" && wait "$registry_pid" || true; } 2>/dev/null
  registry_pid=''
}

# Adds a setup script that logs in to the registry, and its parameters, to a cluster's file.
log_in_by_setup() { # FILE
  local setup
  setup=$(mktemp)
  cat >"$setup" <<'KIT'
  setup = sh"""
    set -eu
    install -d "/etc/docker/certs.d/$REGISTRY"
    printf '%s' "$CA" >"/etc/docker/certs.d/$REGISTRY/ca.crt"
    printf '%s' "$PASSWORD" | docker login "$REGISTRY" -u puller --password-stdin
  """ with { REGISTRY = registry, PASSWORD = registry_password, CA = ca }
KIT
  sed -i -e '/^  setup   = /d' -e "/^  network = net$/r $setup" "$1"
  printf '\nparam registry: string\nparam registry_password: secret<string>\nparam ca: string\n' >>"$1"
  rm "$setup"
}
