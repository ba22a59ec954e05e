# Sourced by ./test: the tests that this machine cannot run.

# Nothing is installed for a server that is given by its URL, so its programs can be missing.
is_given_without() { is_given "$1" && ! is_met "$2"; } # SERVER REQUIREMENT

lacks_postgres_programs() { is_given_without postgres postgres-server || is_given_without postgres postgres-client; }

lacks_mysql_client() { is_given_without mysql mysql-client || is_given_without mariadb mysql-client; }

can_mount() {
  mkdir -p "$scratch/mount"
  mount -t tmpfs -o size=1m tmpfs "$scratch/mount" && umount "$scratch/mount"
} 2>/dev/null

skip() { # DESCRIPTION FILTER
  echo "skipping the tests that need $1" >&2
  printf ' | (%s)' "$2"
}

# Prints a nextest filter, so that these tests count as skipped.
unsupported_tests() {
  local with_postgres_client='test(/^databases::(backup|life|fan_out::leaving)::/) & test(postgres)'
  local with_mysql_client='test(/mysql|mariadb/) & (test(/^databases::(backup|fan_out::leaving)::/)
    | test(/^faults::database::(printed_sql|renames|velmie)::/) | test(::the_printed_script_adopts::))'

  printf 'none()'
  has_programs systemd-analyze || skip "systemd-analyze" 'test(the_systemd_unit_is_valid)'
  [ "$(id -u)" = 0 ] || skip "root, to change a file's owner" 'test(a_file_or_link_of_another_user_is_ignored)'
  can_mount || skip "permission to mount a file system" 'test(relay_waits_while_the_disk_is_full)'

  if lacks_postgres_programs; then
    skip "a local PostgreSQL" 'test(/::needs_(own|private)_postgres/)'
  fi
  if is_given_without postgres postgres-client; then
    skip "psql or pg_dump" "$with_postgres_client"
  fi
  if is_given_without pooler pgbouncer; then
    skip "a local PgBouncer" 'test(/::needs_(own_pooler|private_postgres)/)'
  fi
  if is_given mysql && ! ci/servers/mysql installed; then
    skip "a local MySQL" 'test(::needs_own_mysql)'
  fi
  if is_given_without mariadb mariadb-server; then
    skip "a local MariaDB" 'test(::needs_own_mariadb)'
  fi
  if lacks_mysql_client; then
    skip "MariaDB's client programs" "$with_mysql_client | test(/::needs_own_(mysql|mariadb)/)"
  fi
  if is_given_without rabbitmq rabbitmq-server; then
    skip "a local RabbitMQ" 'test(::needs_own_rabbitmq)'
  fi
}

skip_python() { # DESCRIPTION NAME…
  echo "skipping the tests that need $1" >&2
  printf ' and not %s' "${@:2}"
}

# Prints an expression for pytest's -k that selects the other Python tests.
supported_python_tests() {
  printf 'test_'
  if lacks_postgres_programs; then
    skip_python "a local PostgreSQL" walkthrough_on_postgres psql_installs plain_files_do_the_same structure_sql
  fi
  if lacks_postgres_programs || is_given_without pooler pgbouncer; then
    skip_python "a local PostgreSQL and PgBouncer" test_servers.py
  fi
  if lacks_mysql_client; then
    skip_python "MariaDB's client programs" walkthrough_on_mysql structure_sql
  fi
}
