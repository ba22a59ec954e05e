# Sourced by ./test: what each part needs on the machine. requirements.sh defines the names.

basic_needs=(cargo cc git kill flock openssl ca-certificates python3 sqlite3)
# librdkafka is compiled from source.
kafka_needs=(make g++ libssl zlib)

needs_of() { # PART
  local servers=("${default_servers[@]}")
  local suites=("${servers[@]}" nats-server redis-server python-venv)
  local scripts=(python-venv node)

  case $1 in
    tests | rolling-upgrade) echo "${suites[@]}" ;;
    # The tests of the runner start PostgreSQL and PgBouncer.
    lints) echo rustfmt clippy promtool postgres pooler "${scripts[@]}" "${kafka_needs[@]}" ;;
    extended) echo "${suites[@]}" nss-wrapper ;;
    producers) echo "${servers[@]}" "${scripts[@]}" curl promtool ;;
    clients | client-repeats | old-clients | released-programs)
      echo "${servers[@]}" "${scripts[@]}" make g++ libpq libmariadb python-headers
      ;;
    released-recipes)
      needs_of clients
      needs_of frameworks
      ;;
    browser) echo "${scripts[@]}" chromium ;;
    book) echo "${scripts[@]}" chromium micromamba ;;
    api | unlocked) echo "${kafka_needs[@]}" ;;
    examples | old-drivers) echo "${servers[@]}" clippy libpq libmariadb ;;
    fault-repeats) echo mysql mariadb ;;
    features | traces | kafka) echo "${suites[@]}" "${kafka_needs[@]}" ;;
    cloud | slow) echo "${suites[@]}" "${kafka_needs[@]}" nss-wrapper emulators ;;
    frameworks)
      echo "${servers[@]}" "${scripts[@]}"
      echo debian:ruby-{railties,activerecord,pg,mysql2}
      echo debian:{default-jdk-headless,junit4,libpostgresql-jdbc-java,libmariadb-java}
      echo debian:golang-{go,github-lib-pq-dev,github-go-sql-driver-mysql-dev}
      ;;
    install) echo "${scripts[@]}" "${kafka_needs[@]}" dpkg-shlibdeps lintian systemd-analyze micromamba ;;
    postgres-*) echo "${suites[@]}" nss-wrapper micromamba pgbouncer ;;
    mysql-* | rabbitmq-*) echo "${suites[@]}" nss-wrapper micromamba ;;
  esac
}

require_for_parts() { # PART…
  local part needs=()
  for part in "$@"; do needs+=($(needs_of "$part")); done
  require "${basic_needs[@]}" "${needs[@]}"
}

# The needs of selected tests are known only after the build, when ci/runner/setup requires them. A user who cannot
# install gets the command for the whole default build now, and continues if the build can run.
require_for_selection() {
  if can_install; then
    require "${basic_needs[@]}"
  elif [ -n "$(find_missing "${basic_needs[@]}")" ]; then
    require_for_parts tests extended
  else
    report_missing "The selected tests may need these, which are missing:" $(needs_of extended) || true
  fi
}
