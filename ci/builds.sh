# Sourced by ./test and ci/api/check: the two builds of the workspace. Every Cargo command of a run selects one of them, because
# any other selection resolves other features, and compiles the dependencies again.

# The crates that the default binary lacks.
optional_crates=(posthaste-aws posthaste-kafka posthaste-pubsub)

# Sets `build` to the Cargo arguments of a build:
#   default   the default binary with failpoints, and every library but the optional crates
#   full      everything
select_build() { # default|full
  build=(--workspace --all-features)
  [ "$1" = default ] || return 0
  # The core has all its driver adapters in both builds. Otherwise the full build would recompile every crate that uses it.
  local adapters
  adapters=$(cargo tree --package posthaste --all-features --edges normal --depth 0 --format '{f}')
  build=(--workspace "${optional_crates[@]/#/--exclude=}" --features "posthaste-cli/failpoints,posthaste/${adapters//,/,posthaste/}")
}
