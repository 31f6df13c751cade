# https://just.systems: `just` lists the recipes.

_default:
    @just --list

# All tests, without EC2
test *ARGS:
    cargo test {{ARGS}}

# Tests of EC2: builds the AWS SDK
test-ec2 *ARGS:
    cargo test --features aws -p kitc -p kit-aws {{ARGS}}

# Format and lints, as in CI
lint:
    cargo fmt --all --check
    RUSTC_WORKSPACE_WRAPPER=clippy-driver CLIPPY_ARGS=-Dwarnings__CLIPPY_HACKERY__ cargo test --locked --no-run --all-targets

# Update expected outputs; read the difference afterwards
bless:
    TRYCMD=overwrite KIT_UPDATE=1 cargo test --no-fail-fast || true
    git diff --stat

# Tests with real Docker Engines and an EC2 endpoint (root)
lab *PATTERN:
    tests/lab/all {{PATTERN}}

# The documentation as a site in target/docs (needs mdBook)
docs:
    mdbook build docs
