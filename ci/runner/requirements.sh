# Sourced by install.sh: how to detect each requirement, and what provides it.

declare -A url_variables=(
  [postgres]=POSTHASTE_TEST_POSTGRES
  [pooler]=POSTHASTE_TEST_POSTGRES_POOLER
  [mysql]=POSTHASTE_TEST_MYSQL
  [mariadb]=POSTHASTE_TEST_MARIADB
  [rabbitmq]=POSTHASTE_TEST_RABBITMQ
  [emulators]=POSTHASTE_TEST_CLOUD
)

# What a shared server requires, unless it is given by its URL. Tests run the clients.
declare -A server_requirements=(
  [postgres]='postgres-server postgres-client openssl'
  [pooler]='pgbouncer'
  [mysql]='mysql-server mysql-client'
  [mariadb]='mariadb-server mysql-client'
  [rabbitmq]='rabbitmq-server'
  [emulators]='python-3.14'
)

is_given() { # SERVER
  local variable=${url_variables[$1]}
  [ -n "${!variable:-}" ]
}

has_programs() { # PROGRAM…
  local program
  for program in "$@"; do type -P "$program" >/dev/null || return; done
}

is_debian() { has_programs apt-get && grep -qsx 'ID=debian' /etc/os-release; }

is_at_least() { printf '%s\n' "$1" "$2" | sort -CV; } # OLDEST VERSION

# Prints nothing if a requirement is met. Otherwise prints "packages DEBIAN_PACKAGE…", or "advice TEXT" if no package helps.
remedy_for() { # REQUIREMENT
  case $1 in
    cargo) has_programs cargo || echo "advice Install Rust: https://rustup.rs" ;;
    clippy) cargo-clippy --version >/dev/null || echo "advice Run rustup component add clippy." ;;
    rustfmt) rustfmt --version >/dev/null || echo "advice Run rustup component add rustfmt." ;;
    cc) has_programs cc || echo packages gcc libc6-dev ;;
    kill) has_programs kill ps || echo packages procps ;;
    flock) has_programs flock setsid || echo packages util-linux ;;
    ca-certificates) has_certificates || echo packages ca-certificates ;;
    micromamba) has_programs micromamba || echo "advice Install it: https://mamba.readthedocs.io" ;;

    python3) remedy_for_python ;;
    python-venv) python3 -c 'import ensurepip' || echo packages python3-venv ;;
    python-headers) has_python_headers || echo packages python3-dev ;;
    python-3.14) ci/servers/cloud installable || echo "advice Install one of Python 3.14, micromamba or uv." ;;
    node) remedy_for_node ;;

    postgres-server) ci/servers/postgres installed || echo packages postgresql ;;
    postgres-client) has_programs psql pg_dump pg_restore || echo packages postgresql-client ;;
    mysql-server) ci/servers/mysql installable || remedy_for_download "Put MySQL's mysqld on PATH." ;;
    mysql-client) remedy_for_mysql_client ;;
    mariadb-server) ci/servers/mariadb installed || echo packages mariadb-server ;;
    rabbitmq-server) ci/servers/rabbitmq installed || echo packages rabbitmq-server ;;

    libssl) pkg-config --exists openssl || echo packages pkg-config libssl-dev ;;
    zlib) pkg-config --exists zlib || echo packages pkg-config zlib1g-dev ;;
    libpq) pkg-config --exists libpq || echo packages pkg-config libpq-dev ;;
    libmariadb) pkg-config --exists libmariadb || pkg-config --exists mysqlclient || echo packages pkg-config libmariadb-dev ;;
    nss-wrapper) [ -z "$(LD_PRELOAD=libnss_wrapper.so env true 2>&1)" ] || echo packages libnss-wrapper ;;

    chromium) [ -n "${POSTHASTE_TEST_CHROMIUM:-}" ] || has_programs chromium || echo packages chromium ;;
    promtool) has_programs promtool || is_in_apt prometheus || remedy_for_download "Put Prometheus's promtool on PATH." ;;
    dpkg-shlibdeps) has_programs dpkg-shlibdeps || echo packages dpkg-dev ;;
    systemd-analyze) has_programs systemd-analyze || echo packages systemd ;;

    debian:*) [ "$(dpkg-query -Wf '${db:Status-Status}' "${1#*:}")" = installed ] || echo packages "${1#*:}" ;;
    # Any other name is that of a program and of its package.
    *) has_programs "$1" || echo packages "$1" ;;
  esac 2>/dev/null
}

is_met() { [ -z "$(remedy_for "$1")" ]; } # REQUIREMENT

is_in_apt() { apt-cache show "$1" >/dev/null; } # PACKAGE

has_certificates() {
  [ -s /etc/ssl/certs/ca-certificates.crt ] || has_programs update-ca-certificates || has_programs update-ca-trust
}

has_python_headers() { python3 -c 'import os, sysconfig; os.stat(sysconfig.get_path("include") + "/Python.h")'; }

remedy_for_python() {
  if ! has_programs python3; then
    echo packages python3
  elif ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))'; then
    echo "advice Put Python 3.11 or later on PATH as python3."
  fi
}

# Debian's Node.js is too old.
remedy_for_node() {
  local oldest=26
  if ! has_programs node npm || ! is_at_least "v$oldest" "$(node --version)"; then
    echo "advice Install Node.js $oldest or later, with npm: https://nodejs.org"
  fi
}

remedy_for_mysql_client() {
  if has_programs mariadb mariadb-dump mysql mysqldump; then
    return
  elif is_debian; then
    # Debian 13 moved the names mysql and mysqldump out of mariadb-client.
    echo packages mariadb-client default-mysql-client
  else
    echo packages mariadb-client
  fi
}

# Any user can download and unpack a Debian package, once root has fetched the keys and the package lists.
remedy_for_download() { # ADVICE_OUTSIDE_DEBIAN
  if is_debian; then echo packages debian-archive-keyring; else echo advice "$1"; fi
}
