# Probes ports of other hosts, and prints a `fact` for each. Changes nothing, and needs no program at the other end: a port that the firewall
# admits, and at which nothing listens, refuses.
# Variables, each with words such as 10.0.0.2/7946: tcp and udp, the ports; mtu, the UDP ports at which the largest packet is measured.
PATH=$PATH:/usr/sbin:/usr/bin:/sbin:/bin
export LC_ALL=C
command -v bash >/dev/null || exit 0

connects() { # IP/PORT
  error=$(timeout 5 bash -c ': >"/dev/tcp/$0"' "$1" 2>&1) || case $error in *refused*) ;; *) return 1 ;; esac
}

# A node with kitc replies to this request. Linux sends one refusal a second to each host.
arrives() { # IP/PORT BYTES
  for _ in 1 2 3; do
    error=$(bash -c 'exec 3<>"/dev/udp/$0" && printf "ProbKit?%0*d" $(($1 - 36)) 0 | dd obs=65536 >&3 && read -r -n 1 -t 1 <&3' "$1" "$2" 2>&1) && return
    case $error in *refused*) return 0 ;; esac
  done
  return 1
}

# Prints the MTU of the interface, and the largest packet that arrives.
largest_packet() { # IP/PORT
  device=$(ip -o route get "${1%/*}" | sed -n 's/.* dev \([^ ]*\).*/\1/p')
  limit=$(cat "/sys/class/net/$device/mtu") || return
  [ "$limit" -le 1500 ] || limit=1500
  good=128 lost=$((limit + 1)) size=$limit
  while [ $((good + 1)) -lt $lost ]; do
    if arrives "$1" "$size"; then good=$size; else lost=$size; fi
    # Other probes can use up the refusals, as those of a second `kitc apply`. So the result is checked again.
    if [ $((good + 1)) = $lost ] && [ $lost -le "$limit" ] && arrives "$1" $lost; then good=$lost lost=$((limit + 1)); fi
    size=$(((good + lost) / 2))
  done
  # After a router has reported its MTU, larger packets arrive in fragments.
  learned=$(ip -o route get "${1%/*}" | sed -n 's/.* mtu \(lock \)\{0,1\}\([0-9]*\).*/\2/p')
  [ "${learned:-$good}" -ge "$good" ] || good=$learned
  echo "fact mtu $1 $limit $good"
}

for port in ${tcp-}; do
  { connects "$port" && echo "fact open tcp $port" || echo "fact silent tcp $port"; } &
done
for port in ${udp-}; do
  if arrives "$port" 128; then
    echo "fact open udp $port"
    case " ${mtu-} " in *" $port "*) largest_packet "$port" ;; esac
  else
    echo "fact silent udp $port"
  fi &
done
wait
echo "fact end done"
