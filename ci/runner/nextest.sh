# Sourced by ./test: builds and runs the tests of the root workspace. nextest starts the servers that they need.

# The tiers. A label comes from a test's directory or from its attributes; see docs/contributing/writing-tests.md.
slow='test(/\bslow\b/)'
extended='(test(/\bextended\b/) | binary(simulation) | binary(cli) & test(/^(faults|releases)::/))'

# The relay's simulated backlogs and incidents, which take too long for .ci/run.
backlogs='(package(posthaste) & test(/^extended::(backlogs|incidents)::/))'

# The faults that another database also has. CI keeps MySQL for the crashes, and for the faults that only MySQL has.
fault_repeats='(binary(cli) & (test(/^faults::(database|injection)::.*::on_mariadb\b/)
  | test(/^faults::database::.*::on_mysql\b/) - test(/^faults::database::(character_sets|engines|velmie)::/)))'

# The parts that use the full build.
declare -A optional=(
  [features]='package(posthaste-cli) & (test(/\bfeatures\b/) | kind(bin) - test(/\btraces\b/))'
  [traces]='package(posthaste-cli) & test(/\btraces\b/)'
  [kafka]='package(posthaste-cli) & test(/\bkafka\b/) | package(posthaste-kafka)'
  [cloud]='package(posthaste-cli) & test(/\bcloud\b/) | package(/^posthaste-(aws|pubsub)$/)'
)

with_servers='(test(/::(on_(postgres|mysql|mariadb)\b|needs_\w+(::|$))/)
  | kind(test) & package(/^posthaste-(postgres|mysql|rabbitmq|nats|redis)$/))'

# Many tests wait for a server or a timer, so it takes more tests than cores to keep the cores busy.
threads=${NEXTEST_TEST_THREADS:-$(($(nproc) + 2))}

# Compiles the tests and the binary. Later parts reuse them without Cargo, whose lock clippy may hold.
compile() { # default|full
  need_scratch
  [ "${compiled:-}" != "$scratch/$1" ] || return 0

  step "$1 build"
  select_build "$1"
  cargo nextest list "${build[@]}" --list-type binaries-only --message-format json >"$scratch/binaries.json"
  cargo metadata --all-features --format-version 1 >"$scratch/cargo.json"
  compiled=$scratch/$1
}

# Runs tests of the compiled build, and keeps the report for ci/runner/times.py.
run_tests() { # TITLE FILTER [NEXTEST_ARGUMENT…]
  step "$1"
  local code=0
  cargo nextest run --binaries-metadata "$scratch/binaries.json" --cargo-metadata "$scratch/cargo.json" \
    -E "($2) - ($(unsupported_tests))" "${@:3}" || code=$?

  mkdir -p "$CARGO_TARGET_DIR/reports"
  cp "$(ls -t target/nextest/*/junit.xml | head -1)" "$CARGO_TARGET_DIR/reports/${1// /-}.xml"
  return $code
}

test_names() { # default|full FILTER
  select_build "$1"
  cargo nextest list "${build[@]}" --cargo-quiet --message-format oneline -E "$2" | sort
}

# Runs a selection in the smallest build that has such tests, and compiles only the targets that can contain them.
selected_tests() { # NEXTEST_ARGUMENT…
  # nextest and selection.py exit with this code if no test matches.
  local no_tests=4 name arguments code unsupported
  need_scratch
  step "tests: $*"
  unsupported=$(unsupported_tests)

  for name in default full all; do
    code=0
    python3 ci/build/selection.py $name --without "$unsupported" "$@" >"$scratch/selection" || code=$?
    if [ $code = 0 ]; then
      [ $name = default ] || echo "Looking in the build \"$name\", which has more features. Its first compilation takes minutes."
      [ $name = default ] || require "${kafka_needs[@]}"
      mapfile -d '' arguments <"$scratch/selection"
      NEXTEST_TEST_THREADS=$threads cargo nextest run "${arguments[@]}" || code=$?
    fi
    [ $code = $no_tests ] || break
  done

  # The result stays the last line, without a summary of the steps.
  current_step=''
  if [ $code = $no_tests ]; then
    echo "no test matches: $*" >&2
    ! is_in "$1" "${all_parts[@]}" || echo "for that part, run ./test full $1" >&2
  fi
  return $code
}
