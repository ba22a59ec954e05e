# Sourced by ./test: named steps, their durations, and the final summary.

current_step='' step_started=0 durations=() failed_command=''
trap 'failed_command=$BASH_COMMAND' ERR

# Sends all further output through progress.py.
show_progress() {
  mkdir -p "$CARGO_TARGET_DIR"
  [ ! -t 1 ] || [ -n "${NO_COLOR:-}" ] || export CARGO_TERM_COLOR=${CARGO_TERM_COLOR:-always}
  exec > >(exec python3 ci/runner/progress.py "$CARGO_TARGET_DIR/test.log") 2>&1
  progress_process=$!
}

# Waits until the last line is shown. A process that outlives the run may keep the pipe open, so a marker ends it.
end_progress() {
  printf '\0end of run\n'
  wait "$progress_process" || true
}

finish_step() {
  [ -n "$current_step" ] || return 0
  durations+=("$(printf '%5d s  %s' $((SECONDS - step_started)) "$current_step")")
  echo "-- $((SECONDS - step_started)) s"
}

step() {
  finish_step
  current_step=$* step_started=$SECONDS
  printf '\n== %s\n' "$*"
}

summarize() { # EXIT_CODE
  [ -n "$current_step" ] || return 0
  finish_step
  printf '\n== time per step\n'
  printf '%s\n' "${durations[@]}"
  printf '%5d s  total\n' $SECONDS
  [ "$1" != 0 ] || return 0
  [ "$1" != 130 ] || { echo "interrupted in the step: $current_step" >&2; return 0; }
  {
    printf '\n== FAILED with exit code %s in the step: %s\n' "$1" "$current_step"
    [[ $failed_command = return* ]] || echo "command: $failed_command"
    df -h . /tmp
    # Repeated here, so that the end of a truncated log still names the failed tests.
    find target/nextest {examples,tests/old-drivers}/target/nextest -name junit.xml -newermt "-$((SECONDS - step_started + 1)) seconds" \
      -exec grep -h -B1 -A2 -E '<(failure|error)' {} + 2>/dev/null | cut -c1-300 | head -40 || true
  } >&2
}

in_workspace() (
  cd "$1"
  "${@:2}"
)

# Tries a command that needs the network three times.
retry_download() {
  local attempt
  for attempt in 1 2; do
    "$@" && return
    echo "attempt $attempt failed: $*" >&2
    sleep $((attempt * 10))
  done
  "$@"
}
