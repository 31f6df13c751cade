# shellcheck shell=bash disable=SC2034,SC2154  # shares variables with hosts.sh and the drills
# A signed apt repository with the layout, names, versions and conflicts of Docker's own, in which a subkey signs as it does there.
# The programs are those of Debian 13, with another version in their text: this tests the installation, not Docker 29.

# Sets $repository and $fingerprint. The web server of hosts.sh serves the files.
new_repository() { # SUITE
  apt_need gpg=gpg gpg-agent=gpg-agent apt-ftparchive=apt-utils
  suite=$1 repository=http://$net.1:8623/linux archive=$dir/bmc/linux/debian
  pool=dists/$suite/pool/stable/amd64
  if [ "$suite" = bookworm ]; then revision=1~debian.12~bookworm; else revision=1~debian.13~trixie; fi
  mkdir -p "$archive/$pool" "$archive/dists/$suite/stable/binary-amd64" debian
  install -d -m 700 gnupg
  fingerprint=$(new_key release)
  lab_gpg --armor --export "$fingerprint" >"$archive/gpg"
  KIT_LAB_IMAGE=kit-lab/host "$LAB_HOME/machines/image" build
  local package
  for package in docker.io docker-cli containerd; do unpack kit-lab/host $package; done
  unpack "$LAB_IMAGE" runc
}

lab_gpg() { gpg --homedir "$dir/gnupg" --batch --quiet --yes --passphrase '' "$@"; }

new_key() { # NAME : prints its fingerprint
  local key
  lab_gpg --quick-generate-key "$1" rsa2048 cert never
  key=$(lab_gpg --with-colons --list-keys "$1" | awk -F : '$1 == "fpr" && !n++ { print $10 }')
  lab_gpg --quick-add-key "$key" rsa2048 sign never
  echo "$key"
}

unpack() { docker run --rm --network none --entrypoint sh "$1" -c "dpkg-deb --fsys-tarfile /srv/packages/$2_*.deb" | tar -C debian -x; } # IMAGE PACKAGE

# Packs the directory `package`. As with Docker's packages, an installation starts the units.
pack() { # NAME VERSION UNITS FIELD...
  mkdir -p package/DEBIAN
  printf '%s\n' "Package: $1" "Version: $2-$revision" 'Architecture: amd64' 'Maintainer: Lab <lab@example.org>' 'Description: test' "${@:4}" >package/DEBIAN/control
  if [ -n "$3" ]; then
    printf '#!/bin/sh\ngroupadd -fr docker\nsystemctl enable %s\nsystemctl restart %s || true\n' "$3" "$3" >package/DEBIAN/postinst
    printf '#!/bin/sh\n[ "$1" != remove ] || systemctl stop %s\n' "$3" >package/DEBIAN/prerm
    chmod 755 package/DEBIAN/p*
    (cd package && find etc -type f -printf '/%p\n' >DEBIAN/conffiles)
  fi
  dpkg-deb -Znone --build package "$archive/$pool/$1_${2#*:}-${revision}_amd64.deb" >/dev/null
  rm -r package
}

add_engine() { # VERSION : of six characters, such as 29.7.2
  local units=package/usr/lib/systemd/system
  mkdir -p package/usr/bin package/etc/default $units
  perl -0777 -pe "s/26\.1\.5\+dfsg1/$1+dfsg1/g" debian/usr/sbin/dockerd | install /dev/stdin package/usr/bin/dockerd
  cp debian/usr/*bin/docker-proxy package/usr/bin
  cp debian/usr/lib/systemd/system/docker.* $units
  sed -i 's,/usr/sbin/,/usr/bin/,; /^LimitNOFILE/d' $units/docker.service
  echo '# docker-ce' >package/etc/default/docker
  pack docker-ce "5:$1" 'docker.socket docker.service' 'Depends: containerd.io (>= 1.7.27), docker-ce-cli, iptables' 'Conflicts: docker.io'
  install -D debian/usr/bin/docker package/usr/bin/docker
  pack docker-ce-cli "5:$1" '' 'Conflicts: docker.io'
}

add_containerd() { # VERSION
  mkdir -p package/usr/bin package/etc/containerd package/usr/lib/systemd/system
  cp debian/usr/bin/containerd{,-shim-runc-v2} debian/usr/sbin/runc package/usr/bin
  sed /^LimitNOFILE/d debian/usr/lib/systemd/system/containerd.service >package/usr/lib/systemd/system/containerd.service
  echo 'disabled_plugins = ["cri"]' >package/etc/containerd/config.toml
  pack containerd.io "$1" containerd.service {Provides,Conflicts,Replaces}': containerd, runc'
}

# Adds later releases without programs, which no host may install.
add_later_releases() {
  pack docker-ce 5:29.70.0 ''
  pack docker-ce-cli 5:29.70.0 ''
  pack containerd.io 2.2.0 ''
}

publish() { # [FINGERPRINT]
  local lists=$archive/dists/$suite
  (cd "$archive" && apt-ftparchive --db "$dir/hashes" --no-md5 --no-sha1 --no-sha512 packages "$pool") >"$lists/stable/binary-amd64/Packages"
  rm -f "$lists/InRelease"
  apt-ftparchive -oAPT::FTPArchive::Release::{Origin=Docker,Suite="$suite",Components=stable,Architectures=amd64} release "$lists" >Release
  lab_gpg --local-user "${1:-$fingerprint}" --clearsign --output "$lists/InRelease" Release
}
