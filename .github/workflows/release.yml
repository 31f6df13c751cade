name: Release
on:
  push:
    tags: ["v*"]
permissions: {}
jobs:
  tag:
    permissions:
      contents: read
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: .github/release tag
  test:
    needs: tag
    permissions:
      contents: read
    uses: ./.github/workflows/ci.yml
  advisories:
    permissions:
      contents: read
    uses: ./.github/workflows/advisories.yml
  # GitHub creates a missing environment without any rule, so `publish` would wait for nobody.
  reviewers:
    permissions:
      actions: read
    runs-on: ubuntu-24.04
    steps:
      - name: Check that the environment `release` has required reviewers
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh api "repos/$GITHUB_REPOSITORY/environments/release" --jq '.protection_rules[].type' | grep -x required_reviewers
  # It runs the build scripts of all dependencies, so it may write nothing.
  build:
    needs: [test, advisories, reviewers]
    permissions:
      contents: read
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, arch: amd64 }
          - { runner: ubuntu-24.04-arm, arch: arm64 }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: .github/release program
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: ${{ matrix.arch }}
          path: target/release-files
  # For operators. It installs the Linux program of this release on machines, so it needs that program's hash.
  build-macos:
    needs: build
    permissions:
      contents: read
    runs-on: macos-15
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          name: amd64
          path: target/release-files
      - run: .github/release program
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        with:
          name: macos
          path: target/release-files/kitc-macos-arm64
  publish:
    needs: [build, build-macos]
    environment: release
    runs-on: ubuntu-24.04
    permissions:
      contents: write # creates the release
      packages: write # pushes the container image
      id-token: write # signs the provenance
      attestations: write # stores it
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@9000827ccba6bdab643e8b6fd33ac0654aef8333 # v8.0.2
        with:
          path: files
          merge-multiple: true
      - run: KIT_RELEASE_FILES=files .github/release packages index image
      # The image for arm64 installs packages.
      - run: sudo apt-get update -q && sudo apt-get install -qy qemu-user-static
      - uses: docker/setup-buildx-action@f87e5991a6d7451dcb8d9637bfbc97413f497069 # v4.4.1
      - uses: actions/attest-build-provenance@4d101475d8b20a2381f78447822ac1eab6504dd8 # v4.2.2
        with:
          subject-path: files/*
      - name: Push the image
        id: image
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          echo "$GH_TOKEN" | docker login ghcr.io -u "$GITHUB_ACTOR" --password-stdin
          tags=(-t "$image:$GITHUB_REF_NAME")
          [[ $GITHUB_REF_NAME = *-* ]] || tags+=(-t "$image:latest")
          docker buildx build -f .github/Dockerfile --platform linux/amd64,linux/arm64 --push --metadata-file image.json \
            "${tags[@]}" files
          digest=$(jq -er '."containerimage.digest"' image.json)
          printf 'name=%s\ndigest=%s\n' "$image" "$digest" >>"$GITHUB_OUTPUT"
      - uses: actions/attest-build-provenance@4d101475d8b20a2381f78447822ac1eab6504dd8 # v4.2.2
        with:
          subject-name: ${{ steps.image.outputs.name }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          options=(--generate-notes)
          [[ $GITHUB_REF_NAME != *-* ]] || options+=(--prerelease)
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" "${options[@]}" files/*
