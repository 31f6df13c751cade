if [ ! -e /etc/ssh/sshd_config.d/00-kit.conf ]; then
  cat >/etc/kit-hide-user-data <<'KIT'
rule() { $1 -w -t mangle -C $2 -j DROP 2>/dev/null || $1 -w -t mangle -I $2 -j DROP; }
filter() { rule $1 "OUTPUT -d $2 -m owner --uid-owner 1-4294967294" && rule $1 "FORWARD -d $2"; }
ip rule add priority 100 to 169.254.169.254 iif lo uidrange 0-0 lookup main protocol kernel 2>/dev/null
ip rule add priority 101 to 169.254.169.254 prohibit protocol kernel 2>/dev/null
! command -v iptables >/dev/null || { filter iptables 169.254.169.254 && filter ip6tables fe80::a9fe:a9fe; }
KIT
  cat >/etc/systemd/system/kit-hide-user-data.service <<'KIT'
[Unit]
Description=Let only root on the host reach the metadata service
After=nftables.service netfilter-persistent.service
Before=docker.service containerd.service
StartLimitIntervalSec=0
[Service]
Type=oneshot
ExecStart=/bin/sh /etc/kit-hide-user-data
[Install]
WantedBy=multi-user.target docker.service
KIT
  systemctl enable --now kit-hide-user-data.service || true
  (umask 077 && cat >/etc/ssh/kit_host_key) <<'KIT'
PRIVATE_KEY
KIT
  mkdir -p /etc/ssh/sshd_config.d && sync
  echo 'HostKey /etc/ssh/kit_host_key' >/etc/ssh/sshd_config.d/00-kit.conf && sync
  [ ! -s /run/sshd.pid ] || kill -HUP "$(cat /run/sshd.pid)"
fi
