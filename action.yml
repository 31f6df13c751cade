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
    description: The kitc to run. By default, the action downloads the release of its tag; at a commit or a branch, it builds kitc.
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
        REF: ${{ github.action_ref }}
        REPOSITORY: ${{ github.server_url }}/${{ github.action_repository }}
      run: |
        rm -f "$RUNNER_TEMP/kitc-diff.md"
        options=()
        for one in $DENY; do options+=(--deny "$one"); done
        for one in ${POLICY:-}; do options+=(--policy "$one"); done
        # A branch, too, may have a name such as v1.2.3-fixes.
        if [[ -z $KITC && $REF = v* ]] && grep -qxF "version = \"${REF#v}\"" "$SOURCE/Cargo.toml"; then
          KIT_DOWNLOADS=$REPOSITORY/releases/download/$REF sh "$SOURCE/.github/install.sh" "$RUNNER_TEMP/kitc/bin" >/dev/null
          KITC="$RUNNER_TEMP/kitc/bin/kitc"
        elif [ -z "$KITC" ]; then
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
      if: ${{ always() && inputs.diff && inputs.token && github.event.pull_request.number }}
      shell: bash
      working-directory: ${{ runner.temp }}
      env:
        GH_TOKEN: ${{ inputs.token }}
        COMMIT: ${{ github.event.pull_request.head.sha }}
        PULL_REQUEST: ${{ github.event.pull_request.number }}
      run: |
        export MARKER="<!-- kitc diff: $GITHUB_JOB -->"
        repository="repos/$GITHUB_REPOSITORY"
        # A slow or repeated run must not replace the comment of a later push.
        newest=$(gh api "$repository/pulls/$PULL_REQUEST" --jq .head.sha) || newest=$COMMIT
        [ "$newest" = "$COMMIT" ] || exit 0
        earlier=$(gh api --paginate "$repository/issues/$PULL_REQUEST/comments" \
          --jq '.[] | select(.user.type == "Bot" and (.body | startswith(env.MARKER))) | .id')
        request=(--method POST "$repository/issues/$PULL_REQUEST/comments")
        [ -z "$earlier" ] || request=(--method PATCH "$repository/issues/comments/${earlier##*$'\n'}")
        post() {
          printf '%s\nFor commit %s of this pull request.\n\n%s\n' "$MARKER" "$COMMIT" "$1" |
            gh api --silent "${request[@]}" --field body=@-
        }
        if [ -s kitc-diff.md ] && post "$(cat kitc-diff.md)"; then
          exit 0
        elif post "**Its changes cannot be shown.** The log of the job says why."; then
          echo "::error::the comment does not show the changes"
          exit 1
        elif [ -n "$earlier" ]; then
          echo "::error::cannot replace the comment of an earlier push"
          exit 1
        fi
        # The token of a pull request from a fork cannot write.
        echo "::warning::cannot post the comment; the summary of this job has the changes"
