# shellcheck shell=bash disable=SC2154  # the scripts set the variables
# Sourced by scripts that run examples/first-app. They set $platform, $net, $tools and $hosts, and define `kit`, `outside` and `shell_on`.
apt_need pebble=pebble openssl=openssl apt-ftparchive=apt-utils
/usr/bin/python3 -c 'import dnslib' 2>/dev/null || apt_need dnslib=python3-dnslib

# Starts what the internet would have: a DNS provider and a CA.
start_internet() {
  for n in "${hosts[@]}"; do
    shell_on "$n" "test ! -L /etc/resolv.conf || rm /etc/resolv.conf; echo nameserver $net.1 >/etc/resolv.conf"
  done
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=ca -addext subjectAltName=DNS:ca.example.com \
    -keyout "$dir/ca.key" -out "$dir/ca.pem" 2>/dev/null
  echo "{\"pebble\": {\"listenAddress\": \"$net.1:14000\", \"managementListenAddress\": \"$net.1:15000\",
    \"certificate\": \"$dir/ca.pem\", \"privateKey\": \"$dir/ca.key\"}}" >"$dir/pebble.json"
  start "$tools/dns-provider" "$net.1" "$net.10" >"$dir/dns.log" 2>&1
  start env PEBBLE_VA_NOSLEEP=1 pebble -config "$dir/pebble.json" -dnsserver "$net.1:53" >"$dir/pebble.log" 2>&1
  within 30 outside curl -fk -o "$dir/root.pem" "https://$net.1:15000/roots/0" || fail "Pebble does not start: $(cat "$dir/pebble.log")"
  printf 'silent\nshow-error\nfail\nnoproxy *\ncacert %s\nresolve shop.example.com:443:%s\n' "$dir/root.pem" "$net.10" >"$dir/.curlrc"
  "$tools/app-images" "$dir" "$dir/ca.pem"
}
start() { # COMMAND... : runs it on the operator's computer until the drill ends
  if [ "$platform" = containers ]; then "$@" & background+=($!); else outside "$@" || true & fi
}

import_images() { # HOST IMAGE...
  local image
  for image in "${@:2}"; do shell_on "$1" "docker import -c 'ENTRYPOINT [\"/start\"]' - $image" <"$dir/${image%:*}.tar" >/dev/null; done
}
holder() { for n in "${hosts[@]}"; do ! shell_on "$n" "ip -o address | grep -qF ' $net.10/'" 2>/dev/null </dev/null || echo "$n"; done; }
has_certificate() { outside curl --noproxy '*' -f --cacert "$dir/root.pem" --resolve "shop.example.com:443:$net.$1" https://shop.example.com; }
is_whole() { healthy && [ "$(kit docker stack services shop --format '{{.Replicas}}' | cut -c-3 | sort | xargs)" = '1/1 2/2 3/3' ]; }
settle() {
  within 600 is_whole || fail "the cluster or the stack is not healthy"
  for n in "${hosts[@]}"; do within 120 has_certificate "$n" || fail "host $n does not serve the app with a certificate"; done
  [ "$(holder | wc -l)" = 1 ] || fail "not exactly one host has the address: $(holder | xargs)"
}

# Gives the hosts the images, and the stack in this directory the lab's CA and DNS provider.
prepare_stack() {
  for n in "${hosts[@]}"; do import_images "$n" traefik:v3 nginx:stable-alpine; done
  import_images 13 postgres:17
  printf token >dns-token
  sed -i "s|https://acme-v02.*|https://ca.example.com:14000/dir|; s|cloudflare|httpreq|
    s|CF_DNS_API_TOKEN_FILE|HTTPREQ_ENDPOINT: http://$net.1:8053\n      HTTPREQ_USERNAME: shop\n      HTTPREQ_PASSWORD_FILE|" stack.yml
}
