//! Translates the parameters of other PostgreSQL drivers to libpq's.

use posthaste::Error;
use posthaste_connect::{ConnectionString, Host, Parameters};

/// Parameters that tune another client's pool, statement cache or type mapping, or that the store sets itself. None of
/// them selects a server or protects a connection.
pub(super) const IGNORED: &str = "
    client_encoding charset encoding timezone datestyle extra_float_digits sslcompression krbsrvname gsslib
    tcp_user_timeout keepalives_idle keepalives_interval keepalives_count keepalives_retries
    statement_timeout lock_timeout idle_in_transaction_session_timeout query_timeout command_timeout timeout
    pgbouncer connection_limit pool_timeout socket_timeout statement_cache_size max_connection_lifetime
    max_idle_connection_lifetime supa uselibpqcompat pool pool_size pool_mode prepared_statements advisory_locks
    checkout_timeout reaping_frequency idle_timeout conn_max_age serverVersion async_fallback
    statement_cache_capacity statement_cache_mode description_cache_capacity default_query_exec_mode
    prefer_simple_protocol binary_parameters prepared_statement_cache_size pool_max_conns pool_min_conns
    pool_min_idle_conns pool_max_conn_lifetime pool_max_conn_lifetime_jitter pool_max_conn_idle_time
    pool_health_check_period prepareThreshold preparedStatementCacheQueries preparedStatementCacheSizeMiB
    preferQueryMode reWriteBatchedInserts stringtype defaultRowFetchSize binaryTransfer autosave cleanupSavepoints
    tcpKeepAlive tcpNoDelay loginTimeout cancelSignalTimeout hostRecheckSeconds assumeMinServerVersion loggerLevel
    loggerFile logServerErrorDetail logUnclosedConnections useUnicode characterEncoding";

pub(super) fn to_libpq(url: ConnectionString) -> Result<Parameters, Error> {
    let mut parameters = url.parameters;
    for (alias, name) in [
        ("username", "user"),
        ("database", "dbname"),
        ("search_path", "currentSchema"),
        ("ssl-ca", "sslrootcert"),
    ] {
        parameters.alias(alias, name);
    }

    hosts(&mut parameters, &url.hosts);
    if let Some(schema) = parameters.take("currentSchema").and_then(|path| first_schema(&path)) {
        parameters.set_default("schema", schema);
    }

    let server_types = [
        ("any", "any"),
        ("primary", "read-write"),
        ("master", "read-write"),
        ("secondary", "read-only"),
        ("preferPrimary", "prefer-primary"),
        ("preferSecondary", "prefer-standby"),
    ];
    if let Some(attrs) = parameters.take_choice("targetServerType", &server_types)? {
        parameters.set_default("target_session_attrs", attrs);
    }

    ssl(&mut parameters, url.is_jdbc)?;
    Ok(parameters)
}

/// Produces the `host` and `port` lists. Parameters override the URL's authority, and repeated ones add up.
fn hosts(parameters: &mut Parameters, authority: &[Host]) {
    let mut names = parameters.take_all("host");
    let mut ports = parameters.take_all("port");
    for name in &mut names {
        // SQLAlchemy writes `host=name:port`.
        if let Some((host, port)) = name.split_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()) {
            ports.push(port.to_owned());
            name.truncate(host.len());
        }
    }

    if names.is_empty() {
        names.extend(authority.iter().map(|host| host.name.clone()));
    }
    if ports.is_empty() {
        ports.extend(authority.iter().map(|host| host.port.map_or_default(|port| port.to_string())));
    }

    for (name, list) in [("host", names), ("port", ports), ("hostaddr", parameters.take_all("hostaddr"))] {
        let list = list.join(",");
        if !list.is_empty() {
            parameters.push(name, list);
        }
    }
}

/// The first named schema of a search path. The server folds unquoted names to lower case.
pub(crate) fn first_schema(path: &str) -> Option<String> {
    let mut quoted = false;
    let entries = path.split(|c| {
        quoted ^= c == '"';
        c == ',' && !quoted
    });
    let mut names = entries.map(str::trim).map(|entry| {
        let inner = entry.strip_prefix('"').and_then(|entry| entry.strip_suffix('"'));
        match inner {
            Some(name) => name.replace("\"\"", "\""),
            None => entry.to_ascii_lowercase(),
        }
    });
    names.find(|name| name != "$user")
}

fn ssl(parameters: &mut Parameters, is_jdbc: bool) -> Result<(), Error> {
    let factories =
        [("org.postgresql.ssl.LibPQFactory", true), ("org.postgresql.ssl.NonValidatingFactory", false)];
    let verifies = parameters.take_choice("sslfactory", &factories)?.unwrap_or(is_jdbc);
    if let Some(value) = parameters.take_all("ssl").pop() {
        let mode = match value.to_ascii_lowercase().as_str() {
            "true" | "1" | "" if verifies => "verify-full",
            "true" | "1" | "" => "require",
            "false" | "0" if is_jdbc => "prefer",
            "false" | "0" => "disable",
            // asyncpg takes a mode here.
            _ => &value,
        };
        if mode == "require" && matches!(parameters.get("sslmode"), Some("disable" | "allow" | "prefer")) {
            return Err(posthaste_connect::invalid(
                "ssl asks for TLS, but sslmode does not; remove one of them",
            ));
        }
        parameters.set_default("sslmode", mode);
    }

    if parameters.take_bool("requiressl")? == Some(true) {
        parameters.set_default("sslmode", "require");
    }

    // Only Prisma has `sslaccept`. In its URLs, `sslcert` is the CA file.
    let choices = [("strict", true), ("accept_invalid_certs", false)];
    if let Some(strict) = parameters.take_choice("sslaccept", &choices)? {
        if parameters.get("sslkey").is_none() {
            parameters.alias("sslcert", "sslrootcert");
        }
        if strict {
            parameters.push("sslmode", "verify-full");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schema_is_first_entry_of_search_path() {
        for (path, schema) in [("Billing,public", "billing"), (r#""$user", "A,""b",c"#, r#"A,"b"#)] {
            assert_eq!(first_schema(path).as_deref(), Some(schema));
        }
    }
}
