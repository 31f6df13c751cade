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
    container:
      image: rust:1.100-bookworm
      options: --privileged --volume /var/tmp/kit-lab
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
          fetch-depth: 0 # the drill `release` builds an earlier commit
      - if: needs.record.outputs.run
        uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          name: drills
          path: /var/tmp/kit-lab/drills
          run-id: ${{ needs.record.outputs.run }}
          github-token: ${{ github.token }}
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
      - run: git config --global safe.directory "$PWD"
      - run: cargo build --locked --features aws
      - run: tests/lab/all --minutes 270
        timeout-minutes: 310
      - if: always()
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: drills
          path: /var/tmp/kit-lab/drills
  mutations:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - run: cargo test --locked -p kit-simulator --test simulator mutations_break -- --ignored --nocapture
  schedules:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - name: Run dense schedules with seeds of this run
        run: cargo run --locked --release -p kit-simulator --example explore -- --dense 100000 $((100000000 + GITHUB_RUN_NUMBER * 100000))
  fuzzers:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@11d5960a326750d5838078e36cf38b85af677262 # v4.4.0
        with:
          persist-credentials: false
      - run: rustup toolchain install --profile minimal nightly && cargo install --locked cargo-fuzz
      - name: Run the commands of fuzz/README.md
        run: |
          grep -o 'fuzz/corpus/[a-z]*' fuzz/README.md | xargs mkdir -p
          bash -ex <(grep '^cargo +nightly fuzz run' fuzz/README.md)
