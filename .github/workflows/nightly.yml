# The checks that take too long for each change.
name: Nightly
on:
  schedule:
    - cron: "37 0 * * *"
  workflow_dispatch:
permissions:
  contents: read
concurrency: nightly
defaults:
  run:
    shell: bash
jobs:
  # The record of the last run says which drills are the stalest.
  record:
    runs-on: ubuntu-24.04
    permissions:
      actions: read
    outputs:
      run: ${{ steps.find.outputs.run }}
    steps:
      - id: find
        env:
          GH_TOKEN: ${{ github.token }}
        # A pull request from a fork can upload an artifact of the same name.
        run: |
          gh api "repos/$GITHUB_REPOSITORY/actions/artifacts?name=drills" >>"$GITHUB_OUTPUT" --jq \
            '[.artifacts[] | select(.expired | not) | .workflow_run | select(.head_repository_id == .repository_id) | .id] | "run=\(max // "")"'
  drills:
    needs: record
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    permissions:
      actions: read
      contents: read
    # The same as in ci.yml.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --cgroupns host --volume /var/tmp/kit-lab
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0 # the drill `release` builds an earlier commit
      - if: needs.record.outputs.run
        uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: drills
          path: /var/tmp/kit-lab/drills
          run-id: ${{ needs.record.outputs.run }}
          github-token: ${{ github.token }}
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@f457c30a868e4760d3a6fcea5f25dc655b8edf39 # v3.2.1
        with:
          init-shell: none
      - run: git config --global safe.directory "$PWD"
      - run: cargo build --locked --features aws
      - run: tests/lab/all --minutes 270
        timeout-minutes: 310
      - if: always()
        uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: drills
          path: /var/tmp/kit-lab/drills
  mutations:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: cargo test --locked -p kit-simulator --test simulator mutations_break -- --ignored --nocapture
  schedules:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Run dense schedules with seeds of this run
        run: cargo run --locked --release -p kit-simulator --example explore -- --dense 100000 $((100000000 + GITHUB_RUN_NUMBER * 100000))
  fuzzers:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup toolchain install --profile minimal nightly && cargo install --locked cargo-fuzz
      - name: Run the commands of fuzz/README.md
        run: |
          grep -o 'fuzz/corpus/[a-z]*' fuzz/README.md | xargs mkdir -p
          bash -ex <(grep '^cargo +nightly fuzz run' fuzz/README.md)
