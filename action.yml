name: kitc check
description: Checks files of Kit, shows their errors at their lines, and posts what a pull request changes in the clusters.
inputs:
  files:
    description: The files to check, or directories with them, separated by spaces; patterns of the shell may be used.
    default: "*.kit"
  deny:
    description: Warnings that are errors, separated by spaces; `warnings` for all of them, or codes such as KIT6001.
    default: ""
  policy:
    description: Policy files, or directories with them, separated by spaces.
    default: ""
  diff:
    description: Arguments of `kitc diff`, such as `origin/main .`. The result goes into the summary of the job.
    default: ""
  token:
    description: A token that may write to pull requests. With it, the result of `diff` is also a comment, which later runs update.
    default: ""
  kitc:
    description: The kitc to run. Without one it is built from this repository, with the Rust that the machine has.
    default: ""
runs:
  using: composite
  steps:
    - name: kitc check
      shell: bash
      env:
        FILES: ${{ inputs.files }}
        DENY: ${{ inputs.deny }}
        POLICY: ${{ inputs.policy }}
        DIFF: ${{ inputs.diff }}
        KITC: ${{ inputs.kitc }}
        SOURCE: ${{ github.action_path }}
      run: |
        rm -f "$RUNNER_TEMP/kitc-diff.md"
        options=()
        for one in $DENY; do options+=(--deny "$one"); done
        for one in ${POLICY:-}; do options+=(--policy "$one"); done
        if [ -z "$KITC" ]; then
          # From its own directory, whose file says which Rust it is built with.
          (cd "$SOURCE" && cargo install --quiet --locked --path . --root "$RUNNER_TEMP/kitc")
          KITC="$RUNNER_TEMP/kitc/bin/kitc"
        fi
        "$KITC" check --format github "${options[@]}" -- $FILES
        [ -n "$DIFF" ] || exit 0
        # A refused change fails the job, but it is posted too.
        "$KITC" diff --format markdown $DIFF | tee "$RUNNER_TEMP/kitc-diff.md" >>"$GITHUB_STEP_SUMMARY"
    # Only this step has the token, and it reads no file of the pull request.
    - name: Post the changes
      if: ${{ !cancelled() && inputs.token && github.event.pull_request.number }}
      shell: bash
      working-directory: ${{ runner.temp }}
      env:
        GH_TOKEN: ${{ inputs.token }}
        PULL_REQUEST: ${{ github.event.pull_request.number }}
      run: |
        [ -s kitc-diff.md ] || exit 0
        export MARKER="<!-- kitc diff: $GITHUB_JOB -->"
        issues="repos/$GITHUB_REPOSITORY/issues"
        post() {
          earlier=$(gh api --paginate "$issues/$PULL_REQUEST/comments" \
            --jq '.[] | select(.user.type == "Bot" and (.body | startswith(env.MARKER))) | .id') || return
          request=(--method POST "$issues/$PULL_REQUEST/comments")
          [ -z "$earlier" ] || request=(--method PATCH "$issues/comments/${earlier##*$'\n'}")
          printf '%s\n%s\n' "$MARKER" "$(cat kitc-diff.md)" | gh api --silent "${request[@]}" --field body=@-
        }
        # The token of a pull request from a fork cannot write.
        post || echo "::warning::cannot post the comment; the summary of this job has the changes"
