name: Documentation
on:
  push:
    branches: [main]
    paths: [docs/**]
permissions: {}
jobs:
  # It runs the build scripts of mdbook's dependencies, so it may write nothing.
  site:
    runs-on: ubuntu-24.04
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: cargo install --locked mdbook@0.5.4
      - run: mdbook build docs
      - uses: actions/upload-pages-artifact@184611a949513b20f61dfa428290541c8711cfdf # v5.0.1
        with:
          path: target/docs
  deploy:
    needs: site
    runs-on: ubuntu-24.04
    environment: github-pages
    permissions:
      pages: write
      id-token: write
    steps:
      - uses: actions/deploy-pages@368f82528645a54fb793d4d04e342629a3f51346 # v5.0.1
