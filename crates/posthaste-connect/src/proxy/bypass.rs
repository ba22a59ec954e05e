//! The hosts that are reached without the proxy.

use std::net::IpAddr;

use crate::url::split_port;

/// The networks of cloud metadata services, including that of AWS on IPv6. Through a proxy, a request would reach the
/// metadata service of the proxy's host.
const LINK_LOCAL: &str = "169.254.0.0/16,fe80::/10,fd00:ec2::/32";

/// Link-local addresses, and the entries of `NO_PROXY`.
#[derive(Debug, Clone)]
pub(super) struct Bypass(Vec<Rule>);

#[derive(Debug, Clone)]
struct Rule {
    hosts: Hosts,
    port: Option<u16>,
}

#[derive(Debug, Clone)]
enum Hosts {
    All,
    /// An address and the length of its prefix.
    Network(IpAddr, u32),
    /// A domain and its subdomains.
    Domain(String),
}

impl Default for Bypass {
    fn default() -> Self {
        Self::parse("")
    }
}

impl Bypass {
    /// Skips malformed entries, because other programs share the variable and have their own syntax.
    pub(super) fn parse(list: &str) -> Self {
        let entries = LINK_LOCAL.split(',').chain(list.split(|c: char| c == ',' || c.is_whitespace()));
        Self(entries.filter(|entry| !entry.is_empty()).filter_map(Rule::parse).collect())
    }

    /// Resolves no name, so a name never matches an address.
    pub(super) fn matches(&self, host: &str, port: u16) -> bool {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let address = host.parse::<IpAddr>().ok();
        let mut rules = self.0.iter().filter(|rule| rule.port.is_none_or(|own| own == port));
        rules.any(|rule| match (&rule.hosts, address) {
            (Hosts::All, _) => true,
            (Hosts::Network(network, prefix), Some(address)) => {
                common_bits(*network, address) >= Some(*prefix)
            }
            (Hosts::Domain(domain), None) => {
                host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
            }
            _ => false,
        })
    }
}

impl Rule {
    fn parse(entry: &str) -> Option<Self> {
        if entry == "*" {
            return Some(Self { hosts: Hosts::All, port: None });
        }
        if let Some((network, prefix)) = entry.split_once('/') {
            return Some(Self {
                hosts: Hosts::Network(network.parse().ok()?, prefix.parse().ok()?),
                port: None,
            });
        }
        // An IPv6 address without brackets has no port.
        let (host, port) = split_port(entry.trim_start_matches('*')).unwrap_or((entry, None));
        let hosts = match host.parse::<IpAddr>() {
            Ok(address) => Hosts::Network(address, if address.is_ipv4() { 32 } else { 128 }),
            Err(_) => Hosts::Domain(host.trim_matches('.').to_ascii_lowercase()),
        };
        Some(Self { hosts, port })
    }
}

/// The length of the common prefix of two addresses of one family.
fn common_bits(left: IpAddr, right: IpAddr) -> Option<u32> {
    match (left, right) {
        (IpAddr::V4(left), IpAddr::V4(right)) => Some((left.to_bits() ^ right.to_bits()).leading_zeros()),
        (IpAddr::V6(left), IpAddr::V6(right)) => Some((left.to_bits() ^ right.to_bits()).leading_zeros()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_match_domains_networks_and_ports() {
        for (list, direct, proxied) in [
            ("", "169.254.1.1 fe80::1 fd00:ec2::1", "localhost 127.0.0.1 169.255.0.1 fd00::1"),
            ("*", "host 10.0.0.1 ::1", ""),
            ("Example.com", "example.com a.b.EXAMPLE.com.", "badexample.com example.com.org com"),
            (" .a.org, *.b.org c.org,,", "a.org x.a.org x.b.org c.org", "org xa.org"),
            ("a:80,b:81,[::1]:80,10.0.0.1:81", "a ::1", "b 10.0.0.1"),
            ("10.1.0.0/16,2001:db8::/32,::1,0.1", "10.1.2.3 2001:db8::1 ::1", "10.2.0.1 ::2 127.0.0.1"),
            ("0.0.0.0/0", "10.0.0.1", "::1 host"),
            ("10.0.0.0/99,a/b,<local>,.", "", "10.0.0.0 a host"),
        ] {
            let bypass = Bypass::parse(list);
            for (hosts, expected) in [(direct, true), (proxied, false)] {
                for host in hosts.split_whitespace() {
                    assert_eq!(bypass.matches(host, 80), expected, "{host} in {list}");
                }
            }
        }
    }
}
