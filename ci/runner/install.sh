# Sourced by ./test: installs missing requirements as root, and tells other users how to install them.

. ci/runner/requirements.sh

apt_install=(apt-get install -y --no-install-recommends)

can_install() { [ "$(id -u)" = 0 ] && has_programs apt-get; }

# Parts run side by side, and apt fails instead of waiting for another process.
with_apt_lock() { flock --close ci/runner/install.sh "$@"; }

install_packages() { # PACKAGE…
  {
    with_apt_lock apt-get -qq update &&
      DEBIAN_FRONTEND=noninteractive with_apt_lock "${apt_install[@]}" -qq "$@"
  } >&2 </dev/null
}

# Replaces each shared server with its requirements.
expand_servers() { # NEED…
  local need
  for need in "$@"; do
    if [ -z "${url_variables[$need]:-}" ]; then
      echo "$need"
    elif ! is_given "$need"; then
      printf '%s\n' ${server_requirements[$need]}
      [ "$need" != pooler ] || expand_servers postgres
    fi
  done
}

# Prints "REQUIREMENT REMEDY" for each missing requirement.
find_missing() { # NEED…
  local requirement remedy
  for requirement in $(expand_servers "$@" | sort -u); do
    remedy=$(remedy_for "$requirement")
    [ -z "$remedy" ] || echo "$requirement $remedy"
  done
}

packages_for() { # MISSING
  sed -n 's/^[^ ]* packages //p' <<<"$1" | tr ' ' '\n' | sort -u | paste -sd ' '
}

print_install_command() { # PACKAGES
  if ! has_programs apt-get; then
    printf "\nInstall your system's equivalents of these Debian packages: %s\n" "$1"
    return
  fi

  printf '\nThis command installs the missing packages:\n\n'
  if has_programs sudo; then
    echo "  sudo apt-get update && sudo ${apt_install[*]} $1"
  else
    echo "  su -c 'apt-get update && ${apt_install[*]} $1'"
  fi
}

print_url_variables() { # NEED…
  local server variables=()
  for server in "${!url_variables[@]}"; do
    if [[ " $* " != *" $server "* ]] || [ -z "$(find_missing "$server")" ]; then continue; fi
    variables+=("${url_variables[$server]}")
    # A given pooler cannot be in front of a server that ./test starts.
    if [ "$server" = pooler ] && ! is_given postgres; then variables+=("${url_variables[postgres]}"); fi
  done
  [ ${#variables[@]} -gt 0 ] || return 0

  printf '\nA running server needs no installation. To use yours, read "Your own servers" in docs/contributing/running-tests.md, and set:\n'
  printf '  %s\n' "${variables[@]}" | sort -u
}

# Says what is missing and how to get it. Fails if anything is missing.
report_missing() { # HEADING NEED…
  local missing packages
  missing=$(find_missing "${@:2}")
  [ -n "$missing" ] || return 0

  echo "$1"
  sed 's/^/  /; s/ packages .*//; s/ advice /: /' <<<"$missing"
  packages=$(packages_for "$missing")
  [ -z "$packages" ] || print_install_command "$packages"
  print_url_variables "${@:2}"
  return 1
} >&2

# Exits unless every need is met or can be installed. A need is a shared server or a requirement.
require() { # NEED…
  local missing packages
  missing=$(find_missing "$@")
  [ -n "$missing" ] || return 0

  packages=$(packages_for "$missing")
  if [ -n "$packages" ] && can_install; then
    echo "installing $packages" >&2
    # The report below describes a failure.
    retry_download install_packages $packages || true
  fi
  report_missing "The tests need these, which are missing:" "$@" || exit 1
}
