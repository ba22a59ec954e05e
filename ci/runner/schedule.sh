# Sourced by ./test: the order of the parts. Those that mostly wait run beside those that only compute.

all_parts=(tests lints extended producers clients browser book api docs backlogs readme examples released-programs fault-repeats
  client-repeats features traces kafka cloud slow unlocked frameworks old-drivers old-clients install released-recipes rolling-upgrade
  postgres-13 postgres-18 mysql-8.0 mysql-8.4 rabbitmq-4)

# These use the default build, and do not call Cargo once it is compiled.
waiting_parts=(tests extended producers clients browser fault-repeats client-repeats)
# These need no server, and do not replace the binary.
computing_parts=(lints api readme)

background_process=''

is_in() { [[ " ${*:2} " = *" $1 "* ]]; } # WORD LIST…

check_parts() {
  local part
  for part in "$@"; do
    is_in "$part" "${all_parts[@]}" || { echo "unknown part: $part (known: ${all_parts[*]})" >&2; exit 2; }
  done
}

# Runs parts at the lowest priority, so that they get only the time that the tests leave.
start_background() { # PART…
  echo "beside the next steps: $*"
  # The subshell may open its log only after finish_background has looked for it.
  : >"$scratch/background.log"
  # Job control gives them a process group, by which they can be stopped.
  set -m
  (
    set +m
    renice -n 19 -p $BASHPID >/dev/null
    current_step='' durations=() SECONDS=0
    trap 'summarize $?' EXIT
    for part in "$@"; do run_part "$part"; done
  ) >"$scratch/background.log" 2>&1 </dev/null &
  background_process=$!
  set +m
}

# Shows their output, and fails if one of them has failed.
finish_background() { # PART…
  [ -n "$background_process" ] || return 0
  step "the rest of: $*"
  local code=0
  tail -n +1 -f --pid "$background_process" "$scratch/background.log" | sed -u 's/^/  | /'
  wait "$background_process" || code=$?
  background_process=''
  return $code
}

stop_background() {
  [ -z "$background_process" ] || kill -- "-$background_process" 2>/dev/null || true
}

run_side_by_side() { # "WAITING_PART…" COMPUTING_PART…
  local part
  compile default
  start_background "${@:2}"
  for part in $1; do
    run_part "$part"
    # A failed lint ends the run here, instead of after the last part.
    kill -0 "$background_process" 2>/dev/null || finish_background "${@:2}"
  done
  finish_background "${@:2}"
}

run_parts() { # PART…
  local part waiting=() computing=() others=()
  for part in "$@"; do
    if is_in "$part" "${waiting_parts[@]}"; then
      waiting+=("$part")
    elif is_in "$part" "${computing_parts[@]}"; then
      computing+=("$part")
    else
      others+=("$part")
    fi
  done

  if [ ${#waiting[@]} -gt 0 ] && [ ${#computing[@]} -gt 0 ]; then
    run_side_by_side "${waiting[*]}" "${computing[@]}"
    set -- "${others[@]}"
  fi
  for part in "$@"; do run_part "$part"; done
}
