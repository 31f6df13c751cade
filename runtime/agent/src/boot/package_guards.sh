#!/bin/sh
# Keeps changes of packages from harming Docker and Kit. A second run changes nothing.
#   $1   "stopped" if Docker does not run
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

disarm_purge
