# Sourced by ./test: the environment variables and programs that tests run with.

# Tests call ci/servers/mysql, which has to find its download.
[ -z "${POSTHASTE_MYSQL_HOME:-}" ] || export POSTHASTE_TEST_MYSQL_HOME=$POSTHASTE_MYSQL_HOME
for name in $(compgen -e); do
  case $name in
    POSTHASTE_TEST_* | POSTHASTE_SEED | POSTHASTE_SEEDS | POSTHASTE_HISTORY) ;;
    POSTHASTE_* | PG* | MYSQL_* | MARIADB_* | RABBITMQ_* | DATABASE_URL | RUST_LOG | NOTIFY_SOCKET | WATCHDOG_* | \
      AWS_* | GOOGLE_* | GCE_* | PUBSUB_* | OTEL_* | CLICOLOR* | COLUMNS | NEXTEST_RETRIES | NEXTEST_PROFILE) unset "$name" ;;
  esac
done

# Cloud clients get dummy credentials, and neither read the caller's files nor ask a metadata server.
export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test AWS_EC2_METADATA_DISABLED=true
export AWS_CONFIG_FILE=/dev/null AWS_SHARED_CREDENTIALS_FILE=/dev/null GOOGLE_APPLICATION_CREDENTIALS=/dev/null

# Downloads keep the caller's proxy, but the clients in tests reach loopback directly. Tests of the binary start it with
# an empty environment, and set the proxy variables that they need.
no_proxy=${no_proxy:-${NO_PROXY:-}}
[ "$no_proxy" = '*' ] || no_proxy=127.0.0.1,localhost,::1${no_proxy:+,$no_proxy}
export no_proxy NO_PROXY=$no_proxy

# The workspaces share one target directory, so that common dependencies are built once.
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR
export CARGO_NET_RETRY="${CARGO_NET_RETRY:-10}" CARGO_HTTP_TIMEOUT="${CARGO_HTTP_TIMEOUT:-120}"
export PATH=$PATH:/usr/sbin:/sbin
# Property tests draw the same cases in every run, unless the caller chooses another seed.
export PROPTEST_RNG_SEED="${PROPTEST_RNG_SEED:-1}"
# Under root, some servers run as another user and must be able to read their files.
umask 022

need_tools() {
  step "tools and dependencies"
  cargo --version
  cargo nextest --version >/dev/null 2>&1 || retry_download cargo install --locked cargo-nextest
  retry_download cargo fetch
}

# Installs the pinned Python packages, and exports the variable by which tests find them.
need_python_packages() {
  POSTHASTE_TEST_PYTHON=$(retry_download ci/tools/python/install)
  export POSTHASTE_TEST_PYTHON
}

# The same for both Python and Node.js.
need_script_packages() {
  need_python_packages
  POSTHASTE_TEST_NODE_MODULES=$(retry_download ci/tools/node/install)
  export POSTHASTE_TEST_NODE_MODULES
}
