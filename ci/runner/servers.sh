# Sourced by ./test: servers that last for one run. They start from empty directories on free ports, so that nothing left by
# an earlier run can affect them. A server whose POSTHASTE_TEST_* variable is set is used as given.

scratch='' servers_running='' started_variables=() server_groups=()

# Creates the directory for data and temporary files. It is in memory if there is room: tests create and drop thousands of
# tables, and on a disk each of those statements waits for fsync.
need_scratch() { # [PARENT]
  [ -z "$scratch" ] || return 0
  local parent=/var/tmp free_kib old
  free_kib=$(df -Pk /dev/shm 2>/dev/null | awk 'NR == 2 { print $4 }') || true
  if [ "${free_kib:-0}" -gt 6000000 ] && ! grep -q ' /dev/shm .*noexec' /proc/mounts; then parent=/dev/shm; fi
  # A run and its servers hold the lock, so a free lock marks the remains of a killed run.
  for old in {/dev/shm,/var/tmp}/posthaste-run.*; do
    [ ! -O "$old/tmp" ] || flock -n "$old/lock" rm -rf "$old" || true
  done
  scratch=$(mktemp -d "${1:-$parent}/posthaste-run.XXXX")
  chmod 755 "$scratch"
  exec 8>"$scratch/lock"
  flock 8
  mkdir -m 1777 "$scratch/tmp"
  export TMPDIR=$scratch/tmp
}

is_listening() { (: <>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# Prints the first of ten free ports. They are below the ephemeral range and that of posthaste_testkit::reserve_port.
free_ports() {
  local first port
  while true; do
    first=$((10000 + RANDOM % 1000 * 10))
    for port in $(seq $first $((first + 9))); do ! is_listening "$port" || continue 2; done
    echo $first
    return
  done
}

provide() { # VARIABLE URL
  export "$1=$2"
  started_variables+=("$1")
}

# Runs ci/SERVER-server in the background, in its own process group.
launch() { # SERVER ARGUMENT…
  setsid "ci/servers/$1" run "${@:2}" >"$scratch/$1.log" 2>&1 </dev/null &
  server_groups+=($!)
  echo $! >"$scratch/$1.pid"
  disown
}

await() { # SERVER PORT
  [ -f "$scratch/$1.pid" ] || return 0
  local deadline=$((SECONDS + 300))
  until "ci/servers/$1" answers "$2"; do
    if [ $SECONDS -gt $deadline ] || ! kill -0 "$(cat "$scratch/$1.pid")" 2>/dev/null; then
      echo "$1 did not start; its log ends with:" >&2
      tail -20 "$scratch/$1.log" >&2
      return 1
    fi
    sleep 0.3
  done
}

start_postgres() { # PORT
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 30 -subj /CN=localhost \
    -addext subjectAltName=DNS:localhost -addext basicConstraints=critical,CA:FALSE \
    -keyout "$scratch/postgres.key" -out "$scratch/postgres.crt" 2>/dev/null
  [ "$(id -u)" != 0 ] || chown nobody "$scratch/postgres.key"
  ci/servers/postgres make "$scratch/postgres" "$1" max_connections=500 \
    ssl=on ssl_cert_file="$scratch/postgres.crt" ssl_key_file="$scratch/postgres.key"
  provide POSTHASTE_TEST_POSTGRES "postgres://postgres@127.0.0.1:$1/postgres"
}

need_servers() {
  [ -z "$servers_running" ] || return 0
  step "servers"
  need_scratch
  # Tests also start servers of their own, so all are installed whichever URLs are given.
  need_programs psql:postgresql-client pgbouncer:pgbouncer nats-server:nats-server redis-server:redis-server
  need_script_packages
  local server port pooled
  for server in postgres mysql mariadb rabbitmq; do retry_download "ci/servers/$server" install; done
  # The programs of docs/backup.md.
  need_programs pg_dump:postgresql-client mariadb-dump:mariadb-client awk:mawk
  need_programs mysqldump:mariadb-client-compat mysql:mariadb-client-compat
  port=$(free_ports)
  local innodb=(--innodb-flush-method=fsync --innodb-doublewrite=0 --innodb-use-native-aio=0)
  if [ -z "${POSTHASTE_TEST_MYSQL:-}" ]; then
    launch mysql "$port" "$scratch/mysql" "${innodb[@]}" --innodb-log-writer-threads=OFF
    provide POSTHASTE_TEST_MYSQL "mysql://root@127.0.0.1:$port/mysql"
  fi
  if [ -z "${POSTHASTE_TEST_MARIADB:-}" ]; then
    launch mariadb $((port + 1)) "$scratch/mariadb" "${innodb[@]}"
    provide POSTHASTE_TEST_MARIADB "mysql://root@127.0.0.1:$((port + 1))/mysql"
  fi
  if [ -z "${POSTHASTE_TEST_RABBITMQ:-}" ]; then
    launch rabbitmq "$scratch/rabbitmq" $((port + 2))
    provide POSTHASTE_TEST_RABBITMQ "amqp://guest:guest@127.0.0.1:$((port + 2))"
  fi
  [ -n "${POSTHASTE_TEST_POSTGRES:-}" ] || start_postgres $((port + 4))
  if [ -z "${POSTHASTE_TEST_POSTGRES_POOLER:-}" ]; then
    ci/servers/pgbouncer make "$scratch/pgbouncer" $((port + 5)) "$POSTHASTE_TEST_POSTGRES"
    pooled=${POSTHASTE_TEST_POSTGRES%%\?*}
    provide POSTHASTE_TEST_POSTGRES_POOLER "${pooled%@*}@127.0.0.1:$((port + 5))/${pooled##*/}"
  fi
  await mysql "$port"
  await mariadb $((port + 1))
  await rabbitmq $((port + 2))
  for server in "${started_variables[@]}"; do echo "$server=${!server##*@}"; done
  servers_running=yes
}

# Starts the servers, and the emulators of the cloud services.
need_emulators() {
  need_servers
  # Without Python 3.14 the script says what to install, and only the tests of the cloud destinations fail.
  [ -z "${POSTHASTE_TEST_CLOUD:-}" ] && ci/servers/cloud installable || return 0
  step "emulators"
  retry_download ci/servers/cloud install >/dev/null
  local port
  port=$(free_ports)
  launch cloud "$port"
  provide POSTHASTE_TEST_CLOUD "127.0.0.1:$port"
  await cloud "$port"
}

stop_servers() {
  [ -n "$scratch" ] || return 0
  local each
  {
    for each in "${server_groups[@]}"; do kill -s KILL -- "-$each" || true; done
    # RabbitMQ's start script moves the node to another process group.
    kill -s KILL "$(cat "$scratch/rabbitmq/pid")" || true
    ci/servers/pgbouncer halt "$scratch/pgbouncer" || true
    ci/servers/postgres halt "$scratch/postgres" immediate || true
    rm -rf "$scratch" || true
  } 2>/dev/null
  for each in "${started_variables[@]}"; do export "$each="; done
  unset TMPDIR
  scratch='' servers_running='' started_variables=() server_groups=()
}

# Installs a server version from conda-forge, where other users can run it, and prints the directory of its programs.
install_server() { # SERVER VERSION
  local package=$1-server prefix
  [ "$1" != postgres ] || package=postgresql
  prefix=/var/tmp/posthaste-servers-$(id -u)/$package-$2
  mkdir -p "${prefix%/*}"
  [ -O "${prefix%/*}" ] || { echo "${prefix%/*} belongs to another user" >&2; return 1; }
  if [ ! -f "$prefix/.complete" ]; then
    type -P micromamba >/dev/null || { echo "installing $1 $2 needs micromamba: https://mamba.readthedocs.io" >&2; return 1; }
    rm -rf "$prefix"
    retry_download micromamba create -q -y -p "$prefix" --override-channels -c conda-forge "$package=$2" >&2 || return
    touch "$prefix/.complete"
  fi
  echo "$prefix/bin"
}
