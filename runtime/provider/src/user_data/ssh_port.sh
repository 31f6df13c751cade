# shellcheck shell=sh
# Moves sshd to another port. It follows the prelude and precedes the download of kitc, which an operator may send over SSH.
if [ ! -e "$KIT_DIR/ssh-port" ]; then
  if grep -qi '^Include /etc/ssh/sshd_config.d/' /etc/ssh/sshd_config; then
    mkdir -p /etc/ssh/sshd_config.d
    echo "Port $KIT_SSH_PORT" | kit_file /etc/ssh/sshd_config.d/00-kit-port.conf
  else
    # OpenSSH before 8.2 has no Include. At the end, the line could be in a Match block.
    sed -i "1i Port $KIT_SSH_PORT" /etc/ssh/sshd_config
  fi
  ! kit_has semanage || semanage port -a -t ssh_port_t -p tcp "$KIT_SSH_PORT"
  # sshd ignores a signal while it restarts for its new host key.
  kit_try=0
  until grep -qs ":$(printf %04X "$KIT_SSH_PORT") 0*:0000 0A" /proc/net/tcp /proc/net/tcp6; do
    kit_try=$((kit_try + 1))
    if [ $kit_try -gt 5 ]; then
      kit_say "sshd does not listen at port $KIT_SSH_PORT"
      break
    elif [ -d /run/systemd/system ] && systemctl -q is-active ssh.socket; then
      # Ubuntu 24.04 generates the socket's ports from the configuration of sshd.
      systemctl daemon-reload && systemctl restart ssh.socket
    else
      kill -HUP "$(cat /run/sshd.pid)"
    fi
    sleep $kit_try
  done
  sync
  echo "$KIT_SSH_PORT" | kit_file "$KIT_DIR/ssh-port"
fi
