# Sourced by the scripts that choose ports for servers.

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
