//! Transcripts of the command line in `tests/cli`. `TRYCMD=overwrite cargo test --test integration
//! cli::` updates them.

#[test]
fn transcripts_match() {
    let cases = trycmd::TestCases::new();
    // No test uses an AWS account of this machine.
    cases
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("AWS_REGION", "")
        .env("AWS_DEFAULT_REGION", "")
        .env("AWS_CONFIG_FILE", "nowhere")
        .case("tests/cli/*.md");
    if !cfg!(feature = "aws") {
        cases.skip("tests/cli/aws.md");
    }
}
