name: Kit
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
defaults:
  run:
    shell: bash # with pipefail
env:
  ENVIRONMENT: envs/production/params.kit
jobs:
  # Needs neither credentials nor secrets. The variable KITC_URL names a kitc that you have built, and KITC_SHA256 has its hash.
  check:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 2 # the merge commit, and the target branch as its first parent
      - name: Install kitc
        env:
          URL: ${{ vars.KITC_URL }}
          SHA256: ${{ vars.KITC_SHA256 }}
        run: |
          curl -fsSL -o "$RUNNER_TEMP/kitc" "$URL"
          echo "$SHA256  $RUNNER_TEMP/kitc" | sha256sum --check
          sudo install "$RUNNER_TEMP/kitc" /usr/local/bin
      - run: kitc fmt --check .
      - run: kitc check . --policy policies --shell --deny warnings --format github
      - run: kitc test --format github
      - if: github.event_name == 'pull_request'
        run: kitc diff HEAD^ . --format markdown >>"$GITHUB_STEP_SUMMARY"

  # These runners have kitc, credentials for AWS, the SSH key, and an address in `admins`. A pull request can edit this file, so the settings of
  # the runners must keep it off them: see README.md.
  plan:
    if: github.event_name == 'push'
    needs: check
    runs-on: [self-hosted, deploy]
    env:
      KIT_PARAM_WEBHOOK: ${{ secrets.WEBHOOK }}
    outputs:
      expect: ${{ steps.plan.outputs.expect }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - id: plan
        run: |
          kitc plan "$ENVIRONMENT" --policy policies | tee plan.txt
          sed -n 's/.*--expect /expect=/p' plan.txt >>"$GITHUB_OUTPUT"

  # Give the environment `production` required reviewers. They read the plan, and apply refuses any other one.
  apply:
    needs: plan
    runs-on: [self-hosted, deploy]
    environment: production
    concurrency: production
    env:
      KIT_PARAM_WEBHOOK: ${{ secrets.WEBHOOK }}
      EXPECT: ${{ needs.plan.outputs.expect }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
      - run: kitc apply "$ENVIRONMENT" --policy policies --expect "$EXPECT" --yes
