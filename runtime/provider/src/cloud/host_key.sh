if [ ! -e /etc/ssh/sshd_config.d/00-kit.conf ]; then
  cat >/etc/systemd/system/kit-hide-user-data.service <<'KIT'
[Unit]
Description=Let only root on the host reach the metadata service
Before=docker.service containerd.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c "ip rule add priority 100 to 169.254.169.254 iif lo uidrange 0-0 lookup main protocol kernel && ip rule add priority 101 to 169.254.169.254 prohibit protocol kernel"
ExecStop=/bin/sh -c "ip rule del priority 101 && ip rule del priority 100"
[Install]
WantedBy=multi-user.target
KIT
  systemctl enable --now kit-hide-user-data.service
  (umask 077 && cat >/etc/ssh/kit_host_key) <<'KIT'
PRIVATE_KEY
KIT
  mkdir -p /etc/ssh/sshd_config.d && sync
  echo 'HostKey /etc/ssh/kit_host_key' >/etc/ssh/sshd_config.d/00-kit.conf && sync
  [ ! -s /run/sshd.pid ] || kill -HUP "$(cat /run/sshd.pid)"
fi
