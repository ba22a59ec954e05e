# Sourced by ./test and ci/api/check: the two builds of the workspace. Every Cargo command of a run selects one of them, because
# any other selection resolves other features, and compiles the dependencies again. ci/test-deps lets the two share theirs.

# The crates that the default binary lacks.
optional_crates=(posthaste-aws posthaste-kafka posthaste-pubsub)

# Sets `build` to the Cargo arguments of a build:
#   default   the default binary with failpoints, and every library but the optional crates. The core has only the
#             driver adapters that the stores use.
#   full      everything
select_build() { # default|full
  build=(--workspace --all-features)
  [ "$1" = default ] || return 0
  build=(--workspace "${optional_crates[@]/#/--exclude=}" --features posthaste-cli/failpoints)
}
