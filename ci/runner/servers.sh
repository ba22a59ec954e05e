# Sourced by ./test: the lifetime of the shared servers. They last for one run, or from ./test up to ./test down.
# ci/servers/shared starts each of them when it is first needed.

# A link to the directory of ./test up.
kept_servers=.test-servers
default_servers=(postgres pooler mysql mariadb rabbitmq)
scratch=''

# Prints a new directory for data and temporary files. It is in memory if there is room: tests create and drop thousands of
# tables, and on a disk each of those statements waits for fsync.
create_directory() { # PREFIX [PARENT]
  local parent=/var/tmp free_kib directory
  free_kib=$(df -Pk /dev/shm 2>/dev/null | awk 'NR == 2 { print $4 }') || true
  if [ "${free_kib:-0}" -gt 6000000 ] && ! grep -q ' /dev/shm .*noexec' /proc/mounts; then parent=/dev/shm; fi

  directory=$(mktemp -d "${2:-$parent}/$1.XXXX") || return
  chmod 755 "$directory"
  echo "$directory"
}

remove_directory() { # DIRECTORY
  POSTHASTE_TEST_SERVERS=$1 ci/servers/shared stop
  rm -rf "$1"
}

# A run holds its lock until it ends, so a free lock marks the remains of a killed run.
remove_abandoned_directories() {
  local old
  for old in {/dev/shm,/var/tmp}/posthaste-run.*; do
    if [ -O "$old/tmp" ] && flock -n "$old/lock" true; then remove_directory "$old" || true; fi
  done
}

# Creates the directory of this run. The servers go there too, unless ./test up keeps them.
need_scratch() { # [PARENT]
  [ -z "$scratch" ] || return 0
  remove_abandoned_directories

  scratch=$(create_directory posthaste-run "$@")
  exec 8>"$scratch/lock"
  flock 8
  mkdir -m 1777 "$scratch/tmp"

  export TMPDIR=$scratch/tmp POSTHASTE_TEST_SERVERS=$scratch
  [ ! -O $kept_servers ] || POSTHASTE_TEST_SERVERS=$(realpath $kept_servers)
}

# Stops the servers of this run, and leaves those of ./test up.
stop_servers() {
  [ -n "$scratch" ] || return 0
  remove_directory "$scratch" || true
  unset TMPDIR POSTHASTE_TEST_SERVERS
  scratch=''
}

# Starts every server for tests that nextest does not run. Sets `server_urls` to the VARIABLE=URL pairs.
need_servers() {
  step "servers"
  need_scratch
  ci/servers/shared start "${default_servers[@]}" >"$scratch/urls"
  mapfile -t server_urls <"$scratch/urls"
}

check_servers() { # SERVER…
  local server
  for server in "$@"; do
    [ -n "${url_variables[$server]:-}" ] || { echo "unknown server: $server (known: ${!url_variables[*]})" >&2; exit 2; }
  done
}

servers_up() { # [SERVER…]
  [ $# -gt 0 ] || set -- "${default_servers[@]}"
  check_servers "$@"
  require kill flock "$@"

  if [ ! -O $kept_servers ]; then
    local directory
    directory=$(create_directory posthaste-up)
    ln -sfT "$directory" $kept_servers
  fi

  ci/servers/shared start "$@" | sed -E "s/'/'\\\\''/g; s/^([^=]*)=(.*)/export \1='\2'/"
  echo "The servers run until ./test down." >&2
}

servers_down() {
  [ $# = 0 ] || { echo "./test down stops all servers, and takes no arguments" >&2; exit 2; }
  if [ -O $kept_servers ]; then
    remove_directory "$(realpath $kept_servers)"
    echo "The servers are stopped, and their data is deleted."
  else
    echo "No servers are up."
  fi
  rm -f $kept_servers
}

# Installs a server version from conda-forge, where other users can run it, and prints the directory of its programs.
install_server() { # SERVER VERSION
  local package=$1-server prefix
  [ "$1" != postgres ] || package=postgresql
  prefix=/var/tmp/posthaste-servers-$(id -u)/$package-$2
  mkdir -p "${prefix%/*}"
  [ -O "${prefix%/*}" ] || { echo "${prefix%/*} belongs to another user" >&2; return 1; }
  if [ ! -f "$prefix/.complete" ]; then
    rm -rf "$prefix"
    retry_download micromamba create -q -y -p "$prefix" --override-channels -c conda-forge "$package=$2" >&2 || return
    touch "$prefix/.complete"
  fi
  echo "$prefix/bin"
}
