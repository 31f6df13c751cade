#!/bin/sh
# Keeps changes of packages from harming Docker and Kit. A second run changes nothing.
#   $1   "stopped" if Docker does not run, or was just installed
set -e
umask 022

# The removal of docker.io copies this script to /var/lib/docker if it is executable. A later purge runs the copy, which empties that
# directory, also under a running docker-ce. The override outlasts upgrades, and needs no installed package.
disarm_purge() {
  script=/usr/share/docker.io/contrib/nuke-graph-directory.sh
  rm -f "/var/lib/docker/${script##*/}"
  command -v dpkg-statoverride >/dev/null || return 0
  [ ! -e $script ] || chmod a-x $script
  dpkg-statoverride --list $script >/dev/null || dpkg-statoverride --add root root 0644 $script
}

# Containers inherit the limit of open files from containerd, whose unit sets none since 2.1.5: it falls to 1024. A drop-in keeps the
# former one. Unlike Docker's `default-ulimits`, it cannot exceed what the machine allows, and leaves daemon.json alone.
keep_open_files() {
  file=/etc/systemd/system/containerd.service.d/10-kit.conf
  property() { systemctl show -p "$1" containerd.service | cut -d = -f 2; }
  if [ -s $file ]; then
    [ "$(property NeedDaemonReload)" != yes ] || systemctl daemon-reload
    return
  fi
  [ "$(property LoadState)" = loaded ] || return 0
  soft=$(property LimitNOFILESoft)
  limit=$soft:$(property LimitNOFILE)
  if [ "$soft" = 1024 ]; then
    [ "$1" = stopped ] || return 0
    limit=1048576
  fi
  mkdir -p ${file%/*}
  printf '# Written by Kit. Containers inherit this limit.\n[Service]\nLimitNOFILE=%s\n' "$limit" >$file
  # The limit is in force already, and a reload would delay the join. The next run, with the node's first report, makes up for it.
  [ "$soft" = 1024 ] || [ "$1" != stopped ] || return 0
  systemctl daemon-reload
  [ "$soft" != 1024 ] || systemctl try-restart containerd.service
}

# After a new libc, needrestart would restart keepalived with open requests, or the boot in the middle of a script.
exempt_units() {
  file=/etc/needrestart/conf.d/kit.conf
  if [ -s $file ] || { [ ! -d /etc/apt ] && [ ! -d /etc/needrestart ]; }; then return; fi
  mkdir -p ${file%/*}
  cat >$file <<'END'
# Written by Kit, which restarts its own units after a drain.
$nrconf{override_rc}{qr(^kit(-.+)?\.service$)} = 0;
END
}

disarm_purge
exempt_units
keep_open_files "$1"
