# Sourced by ./test: the builds of the workspace. Cargo commands select one of them, because any other selection
# resolves other features, and compiles the dependencies again. ci/build/test-deps lets the builds share theirs.

# The crates that the default binary lacks.
optional_crates=(posthaste-aws posthaste-kafka posthaste-pubsub)

# Sets `build` to the Cargo arguments of a build:
#   default   the default binary with failpoints, and every library but the optional crates. The core has only the
#             driver adapters that the stores use.
#   full      also the optional crates, and the binary with every destination and traces. The core has the same
#             features, so the stores and their tests are not compiled again.
#   all       every feature. This changes the core, and therefore every crate of the workspace.
select_build() { # default|full|all
  case $1 in
    default) build=(--workspace "${optional_crates[@]/#/--exclude=}" --features posthaste-cli/failpoints) ;;
    full) build=(--workspace --features posthaste-cli/failpoints,posthaste-cli/full,posthaste-aws/default) ;;
    all) build=(--workspace --all-features) ;;
  esac
}
