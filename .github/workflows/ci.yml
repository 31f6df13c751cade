name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests start Docker Engines and virtual machines of their own. An engine needs a file system other than overlayfs, and a root
    # cgroup that may have both processes and controllers, as only the host's does.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --cgroupns host --volume /var/tmp/kit-lab
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
      - run: git config --global safe.directory "$PWD"
      - run: .ci/run
