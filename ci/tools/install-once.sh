# Sourced by the scripts that install tools.

# Runs `COMMAND DIRECTORY` unless it has already succeeded for the version description on stdin, and prints the directory.
# Checkouts that set POSTHASTE_TEST_TOOLS to the same directory share their installations.
install_once() { # NAME COMMAND
  local directory
  directory=$(realpath -m "${POSTHASTE_TEST_TOOLS:-${CARGO_TARGET_DIR:-target}/tools}/$1-$(sha256sum | cut -c1-12)")
  mkdir -p "${directory%/*}"
  {
    flock 3
    if [ ! -f "$directory/.complete" ]; then
      rm -rf "$directory"
      mkdir "$directory"
      "$2" "$directory" >&2 || return
      touch "$directory/.complete"
    fi
  } 3>"$directory.lock"
  echo "$directory"
}
