#!/bin/sh
# Replacement for the entrypoint of the image docker:dind. Without a command, or with options only, the engine listens on TCP; with the command
# `dockerd` it does not. `docker-init` is the parent of the engine.
set -eu
case ${1-} in
  '' | -*) set -- dockerd --host=unix:///var/run/docker.sock --host=tcp://0.0.0.0:2375 "$@" ;;
esac
if [ "$1" = dockerd ]; then
  find /run /var/run -iname 'docker*.pid' -delete || :
  iptables --version
  set -- /usr/local/bin/dind docker-init -- "$@"
fi
exec "$@"
