# Sourced by ./test: the parts that ./test --help describes.

formatting() {
  step "formatting"
  local workspace
  for workspace in . examples tests/old-drivers benches/compare; do in_workspace $workspace cargo fmt --all --check; done
}

clippy() { # default|all TARGET_OPTION…
  step "clippy: $1 features"
  select_build "$1"
  cargo clippy "${build[@]}" "${@:2}" -- -D warnings
}

api_documentation() {
  step "API documentation"
  select_build all
  # With --examples, Cargo resolves the features of dev-dependencies too, and so reuses the dependencies that clippy has checked.
  RUSTDOCFLAGS='-D warnings' cargo doc "${build[@]}" --lib --examples --no-deps --quiet
}

lints() {
  formatting
  step "import cycles and layers"
  python3 ci/lints/import_cycles.py crates/*/src benches/compare/src
  python3 -B ci/lints/layers.py crates/posthaste/src
  step "alerting rules"
  retry_download with_apt_lock ci/lints/alerts --install
  ci/lints/alerts
  step "dependencies, licences, and tests cited in the documentation"
  ci/lints/dependencies
  ci/lints/licences
  ci/lints/packages >/dev/null
  ci/lints/cases
  step "reuse of compiled dependencies"
  retry_download in_workspace examples cargo fetch
  python3 ci/build/reuse.py
  step "Python and JavaScript"
  need_script_packages
  ci/lints/python
  ci/lints/node
  "$POSTHASTE_TEST_PYTHON" -m pytest -q -p no:cacheprovider ci/{build,lints,runner}/tests -k "$(supported_python_tests)"
  clippy all --all-targets
  # Finds code that is unused without a feature. With --examples, Cargo reuses the dependencies of the previous step.
  clippy default --bins --examples
}

main_tests() {
  compile default
  run_tests "tests" "not $extended - $slow" --test-threads "$threads"
}

extended_tests() {
  compile default
  run_tests "extended tests" "$extended - $backlogs - $fault_repeats - $slow" --test-threads "$threads"
}

simulated_backlogs() {
  compile default
  run_tests "backlogs" "$backlogs - $slow"
}

repeated_faults() {
  compile default
  run_tests "fault repeats" "$fault_repeats - $slow" --test-threads "$threads"
}

documentation_tests() { # default|full
  step "documentation tests: $1 build"
  select_build "$1"
  cargo test "${build[@]}" --doc --quiet
}

readme_example() {
  step "the README's example in a new project"
  ci/releases/unlocked readme
}

unlocked() {
  step "crates, features and version ranges without a lock file"
  ci/releases/unlocked ranges features crates
}

optional_tests() { # PART
  compile full
  run_tests "$1" "(${optional[$1]}) - $slow" --test-threads "$threads"
}

slow_tests() {
  compile full
  run_tests "slow tests" "$slow" --profile slow
}

# Builds only the core, with a driver adapter and the trace context. These tests are short, so it is not optimized.
# The other two packages select the features of the default build, so that its dependencies are reused.
core_features() {
  step "features of the core"
  cargo nextest run --package posthaste --package posthaste-cli --package posthaste-test-deps \
    --features posthaste/diesel-2,posthaste/opentelemetry-0_33 --lib --test spans --test trace \
    --config profile.dev.package.posthaste.opt-level=0 -E 'kind(test) | test(/^producing::/)'
}

every_test_has_a_part() {
  step "features: every test belongs to a part"
  local in_default in_no_part
  # The full build comes last, so that its binary is in place for the next part.
  in_default=$(test_names default 'all()')
  in_no_part=$(test_names full "not ($(printf '%s | ' "${optional[@]}") $slow)" | comm -23 - <(echo "$in_default"))
  [ -z "$in_no_part" ] || { printf 'No part runs these tests. Give them a #[tier]:\n%s\n' "$in_no_part" >&2; false; }
}

features() {
  optional_tests features
  documentation_tests full
  every_test_has_a_part
  core_features
}

# Runs a command with the URLs of the servers and the path of the binary.
with_binary_and_servers() { env "${server_urls[@]}" POSTHASTE_TEST_BINARY="$CARGO_TARGET_DIR/debug/posthaste" "$@"; }

manual_tests() { # PYTEST_ARGUMENT…
  with_binary_and_servers "$POSTHASTE_TEST_PYTHON" -m pytest -q -p no:cacheprovider "$@"
}

drivers() { # WORKSPACE
  need_servers
  local -x "${server_urls[@]}"
  step "$1: dependencies"
  retry_download in_workspace "$1" cargo fetch
  step "$1: clippy"
  in_workspace "$1" cargo clippy --workspace --all-targets -- -D warnings
  if [ "$1" = examples ]; then
    step "examples: code that must not compile"
    tests/drivers/refused
  fi
  step "$1: build and documentation tests"
  in_workspace "$1" cargo test --workspace --doc --quiet
  step "$1: tests"
  local nextest=(cargo nextest run --workspace --config-file "$PWD/.config/nextest-drivers.toml")
  in_workspace "$1" "${nextest[@]}"
  step "$1: the MariaDB tests on MySQL"
  POSTHASTE_TEST_MARIADB=$POSTHASTE_TEST_MYSQL in_workspace "$1" "${nextest[@]}" -E 'test(mysql)'
}

producers() {
  step "producers: install"
  need_script_packages
  retry_download with_apt_lock ci/lints/alerts --install
  need_servers
  compile default
  step "producers in other languages"
  manual_tests tests/manual --ignore tests/manual/frameworks -k "$(supported_python_tests)"
}

# Sets `client_packages` to the directory of the drivers and frameworks.
prepare_clients() { # TITLE
  step "$1: install"
  need_script_packages
  client_packages=$(retry_download ci/tools/clients/install)
  need_servers
  compile default
}

python_client_tests() { # PYTEST_ARGUMENT…
  with_binary_and_servers "$client_packages/bin/python" -m pytest -q -p no:cacheprovider clients/python "$@"
}

typescript_client_tests() {
  with_binary_and_servers node --test --test-reporter dot --test-timeout 1200000 clients/typescript/tests/*.test.mjs
}

clients() {
  prepare_clients "clients"
  step "clients: formatting and types"
  ci/lints/clients
  step "clients: Python, and the examples"
  python_client_tests
  step "clients: TypeScript"
  typescript_client_tests
}

client_repeats() {
  local -x POSTHASTE_TEST_REPEATS=1
  prepare_clients "client repeats"
  step "client repeats: build"
  PATH=$client_packages/node_modules/.bin:$PATH npm run --silent --prefix clients/typescript build
  step "client repeats: Python"
  python_client_tests
  step "client repeats: SQLAlchemy 2.0"
  PYTHONPATH=$client_packages/previous python_client_tests -k 'sqlalchemy and not mysql and not mariadb'
  step "client repeats: TypeScript"
  typescript_client_tests
}

old_clients() {
  local -x POSTHASTE_TEST_REPEATS=1
  prepare_clients "old clients"
  step "old clients"
  PYTHONPATH=$client_packages/previous python_client_tests -k 'sqlalchemy or alembic or django or celery'
}

frameworks() {
  step "frameworks: install"
  need_script_packages
  need_servers
  compile default
  step "frameworks"
  manual_tests tests/manual/frameworks -k "$(supported_python_tests)"
}

browser_tests() {
  step "browser: install"
  need_script_packages
  compile default
  step "browser: tests"
  POSTHASTE_TEST_BINARY=$CARGO_TARGET_DIR/debug/posthaste \
    node --test --test-reporter spec --test-timeout 1200000 crates/posthaste-ui/e2e/dashboard.test.mjs
}

book() {
  local mdbook lychee
  local -x POSTHASTE_TEST_BOOK=$CARGO_TARGET_DIR/book
  step "book: install"
  need_script_packages
  mdbook=$(ci/tools/conda mdbook)
  lychee=$(ci/tools/conda lychee)

  step "book: build and links"
  # mdBook only warns about text that it takes for an HTML tag, and then hides that text.
  "$mdbook" build --dest-dir "$POSTHASTE_TEST_BOOK" 2>&1 | awk '{ print } /WARN/ { failed = 1 } END { exit failed }'
  "$lychee" --offline --include-fragments --no-progress --root-dir "$POSTHASTE_TEST_BOOK" "$POSTHASTE_TEST_BOOK/**/*.html"

  step "book: browser"
  node --test --test-reporter spec --test-timeout 1200000 tests/manual/book.test.mjs
}

installation() {
  step "installation"
  ci/releases/install
  # It has replaced the binary of the tests.
  compiled=''
}

# Points the tests of programs at those of the last release. The caller declares the variable as local.
prepare_released_programs() { # TITLE
  prepare_clients "$1"
  step "$1: sources"
  POSTHASTE_TEST_PROGRAMS=$(ci/releases/released-programs)
  PATH=$client_packages/node_modules/.bin:$PATH npm run --silent --prefix clients/typescript build
}

released_rust_programs() {
  local -x "${server_urls[@]}"
  local workspace=$POSTHASTE_TEST_PROGRAMS/examples output
  step "released programs: the Rust pages"
  retry_download in_workspace "$workspace" cargo fetch
  in_workspace "$workspace" cargo test --workspace --doc --quiet

  step "released programs: the Rust examples and the README"
  in_workspace "$workspace" cargo nextest run --workspace --config-file "$PWD/.config/nextest-drivers.toml"
  output=$(in_workspace "$(mktemp -d)" "$CARGO_TARGET_DIR/debug/examples/readme")
  [ "$output" = "invoicing order 7" ] || { echo "the README's example printed: $output" >&2; false; }
}

released_programs() {
  local -x POSTHASTE_TEST_PROGRAMS
  prepare_released_programs "released programs"
  released_rust_programs

  step "released programs: Python, TypeScript and SQL"
  python_client_tests -k 'test_manual or test_immediate.py or test_the_fastapi_example or test_the_express_example'
  with_binary_and_servers node --test --test-reporter dot --test-timeout 1200000 clients/typescript/tests/manual.test.mjs
  manual_tests tests/manual/test_other_verifiers.py \
    tests/manual/test_documented_sql.py::{test_readme_and_help,test_the_inbox_statement}
}

released_recipes() {
  local -x POSTHASTE_TEST_PROGRAMS
  prepare_released_programs "released recipes"
  step "released recipes: the RabbitMQ consumers"
  python_client_tests -k test_rabbitmq_examples
  manual_tests tests/manual/test_rabbitmq_consumer.py
  step "released recipes: frameworks"
  manual_tests tests/manual/frameworks -k "$(supported_python_tests)"
}

rolling_upgrade() {
  local binary
  step "the last release's binary"
  binary=$(ci/releases/released-binary)
  local -x POSTHASTE_TEST_RELEASED_BINARIES=${binary%/*}
  compile default
  run_tests "rolling upgrade" 'test(/^releases::rolling_upgrade::/)' --run-ignored all
}

server_version() { # SERVER VERSION
  step "$1 $2: install"
  local bin selection="package(posthaste-$1) | package(posthaste-cli) & test($1)"
  bin=$(install_server "$1" "$2")
  local -x "POSTHASTE_TEST_${1^^}_BIN=$bin" "POSTHASTE_TEST_${1^^}=" POSTHASTE_TEST_POSTGRES_POOLER=

  # Neither the servers of an earlier part nor those of ./test up have this version.
  stop_servers
  compile default
  POSTHASTE_TEST_SERVERS=$scratch
  if [ "$1" = postgres ]; then
    # The system's pg_dump refuses a newer server.
    mkdir "$scratch/clients"
    ln -s "$bin"/{pg_dump,pg_restore} "$scratch/clients"
    # psql is the reference for connection settings. Before version 15, it ignores HOME and a certificate's IP addresses.
    [ "$2" -lt 15 ] || ln -s "$bin/psql" "$scratch/clients"
    local -x PATH=$scratch/clients:$PATH
  fi

  # The repeats of a matrix are included, because the version can affect them.
  run_tests "$1 $2" "($selection) - test(mariadb_json) - ($slow - test(/::on_$1::slow\$/))" --test-threads "$threads"
  stop_servers
}

run_part() { # PART
  case $1 in
    tests) main_tests ;;
    lints) lints ;;
    extended) extended_tests ;;
    backlogs) simulated_backlogs ;;
    fault-repeats) repeated_faults ;;
    docs) documentation_tests default ;;
    readme) readme_example ;;
    unlocked) unlocked ;;
    features) features ;;
    api) api_documentation ;;
    traces | kafka | cloud) optional_tests "$1" ;;
    slow) slow_tests ;;
    browser) browser_tests ;;
    book) book ;;
    examples) drivers examples ;;
    old-drivers) drivers tests/old-drivers ;;
    producers) producers ;;
    clients) clients ;;
    client-repeats) client_repeats ;;
    old-clients) old_clients ;;
    install) installation ;;
    frameworks) frameworks ;;
    released-programs) released_programs ;;
    released-recipes) released_recipes ;;
    rolling-upgrade) rolling_upgrade ;;
    *) server_version "${1%-*}" "${1#*-}" ;;
  esac
}
