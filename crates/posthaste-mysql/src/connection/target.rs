//! Interprets a MySQL URL or Go DSN.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use mysql_async::{Opts, OptsBuilder, SslOpts};
use posthaste::Error;
use posthaste_connect::{ConnectionString, Engine, Host, Parameters, Tls, choose, invalid, pool};
use tokio_rustls::TlsConnector;

use crate::connection::ssl::{self, SslMode};

/// Parameters that tune another client's pool, statement cache or type mapping, or that the store sets itself. None of
/// them selects a server or protects a connection.
const IGNORED: &str = "
    charset collation encoding characterEncoding characterSetResults connectionCollation useUnicode binary_prefix
    parseTime loc timeTruncate time_zone serverTimezone connectionTimeZone forceConnectionTimeZoneToSession
    preserveInstants useLegacyDatetimeCode useJDBCCompliantTimezoneShift zeroDateTimeBehavior dateStrings
    sql_mode autocommit transaction_isolation tx_isolation wait_timeout readTimeout writeTimeout socket_timeout
    interpolateParams multiStatements multipleStatements allowMultiQueries clientFoundRows useAffectedRows
    columnsWithAlias checkConnLiveness rejectReadOnly maxAllowedPacket connectionAttributes program_name
    compress compression useCompression connection_limit pool pool_size pool_min pool_max pool_timeout pool_recycle
    max_connection_lifetime max_idle_connection_lifetime waitForConnections queueLimit reconnect autoReconnect
    maxReconnects failOverReadOnly statement_cache_size statement_cache_capacity stmt_cache_size cachePrepStmts
    prepStmtCacheSize prepStmtCacheSqlLimit useServerPrepStmts rewriteBatchedStatements useLocalSessionState
    cacheResultSetMetadata cacheServerConfiguration elideSetAutoCommits maintainTimeStats useCursorFetch
    defaultFetchSize tinyInt1isBit nullCatalogMeansCurrent createDatabaseIfNotExist supportBigNumbers
    bigNumberStrings decimalNumbers tcpKeepAlive tcpNoDelay prefer_socket serverVersion permitMysqlScheme";

/// A database to connect to, with the credentials that its files held when it was parsed. It does not implement `Debug`,
/// because the driver's settings hold the password.
pub(crate) struct Target {
    /// The driver's settings, without TLS and the database.
    pub(crate) opts: Opts,
    pub(crate) database: String,
    pub(crate) mode: SslMode,
    pub(crate) tls: Tls,
    /// `None` if only the tunnel can apply the TLS settings.
    pub(super) driver_tls: Option<SslOpts>,
    #[cfg_attr(not(unix), allow(dead_code, reason = "only the tunnel uses it"))]
    pub(super) tls_connector: TlsConnector,
    /// Set once the tunnel has succeeded where the driver's own TLS failed.
    pub(crate) needs_tunnel: AtomicBool,
    /// The URL's connect timeout. It replaces the store's, and does not count against an operation's time limit.
    pub(crate) connect_timeout: Option<Duration>,
    /// The `binlog_row_image` of the store's sessions, unless it is the server's.
    pub(super) row_image: Option<&'static str>,
}

impl Target {
    pub(crate) fn parse(url: &str, has_password_provider: bool) -> Result<Self, Error> {
        Self::interpret(url, has_password_provider)
            .map_err(|error| invalid(format!("the database URL cannot be used: {error}")))
    }

    fn interpret(url: &str, has_password_provider: bool) -> Result<Self, Error> {
        let ConnectionString { hosts, mut parameters, .. } = ConnectionString::parse(url, Engine::MySql)?;
        for (alias, name) in [
            ("username", "user"),
            ("unix_socket", "socket"),
            ("socketPath", "socket"),
            ("localSocket", "socket"),
        ] {
            parameters.alias(alias, name);
        }
        let [database] = <[String; 1]>::try_from(parameters.take_all("dbname"))
            .map_err(|_| invalid("it names no database, or several; write mysql://user@host/database"))?;

        let address = address(&mut parameters, &hosts)?;
        let host = address.ip_or_hostname();
        let is_socket = address.socket().is_some();
        let is_local =
            is_socket || host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let (mode, tls) = ssl::configure(&mut parameters, is_local, has_password_provider)?;
        let is_private = is_socket || mode >= SslMode::Required;
        let cleartext = ssl::allows_cleartext_password(&mut parameters, is_private)?;

        let builder = OptsBuilder::from_opts(address)
            .user(parameters.take("user"))
            .pass(parameters.take("password").or_else(|| std::env::var("MYSQL_PWD").ok()))
            .enable_cleartext_plugin(cleartext)
            // By default the driver would switch from the given address to a Unix socket.
            .prefer_socket(false)
            .tcp_keepalive(Some(Duration::from_secs(30)))
            .tcp_nodelay(true)
            // A settle counts the rows that it matches, whether or not it changes them.
            .client_found_rows(true)
            // A stored row can be larger than the server's current limit, which applies only to what it receives.
            .max_allowed_packet(Some(1 << 30));

        let connect_timeout = connect_timeout(&mut parameters)?;
        let row_image = row_image(&mut parameters)?;
        parameters.finish(IGNORED)?;
        Ok(Self {
            opts: builder.into(),
            database,
            mode,
            driver_tls: ssl::for_driver(tls.options())?.filter(|_| !is_socket),
            tls_connector: tls.connector(),
            tls,
            needs_tunnel: AtomicBool::new(false),
            connect_timeout,
            row_image,
        })
    }

    /// Whether the connections of both are interchangeable, apart from their default database.
    pub(crate) fn connects_like(&self, other: &Self) -> bool {
        pool::Target::has_same_login(self, other)
            && self.row_image == other.row_image
            && self.opts.pass() == other.opts.pass()
            && self.opts.enable_cleartext_plugin() == other.opts.enable_cleartext_plugin()
            && self.mode == other.mode
            && self.tls.options() == other.tls.options()
    }
}

impl pool::Target for Target {
    fn files(&self) -> Vec<&Path> {
        let tls = self.tls.options();
        [&tls.ca_file, &tls.crl_file, &tls.cert_file, &tls.key_file]
            .into_iter()
            .flatten()
            .map(PathBuf::as_path)
            .collect()
    }

    /// Guards against a partly written URL file: a truncated URL can be valid, but lacks its last parameters.
    fn refuses(&self, new: &Self) -> Option<&'static str> {
        if self.database != new.database {
            return Some("it names another database");
        }
        let is_weaker = self.mode >= SslMode::Required && new.mode < self.mode;
        is_weaker.then_some("it has weaker TLS settings")
    }

    fn has_same_login(&self, other: &Self) -> bool {
        self.opts.user() == other.opts.user()
            && self.opts.ip_or_hostname() == other.opts.ip_or_hostname()
            && self.opts.tcp_port() == other.opts.tcp_port()
            && self.opts.socket() == other.opts.socket()
    }
}

fn address(parameters: &mut Parameters, hosts: &[Host]) -> Result<Opts, Error> {
    if hosts.len() > 1 {
        return Err(invalid(
            "it lists several hosts; name the primary, or a proxy or DNS name that follows it",
        ));
    }
    let Host { mut name, port, .. } = hosts.first().cloned().unwrap_or_default();
    if name.starts_with('/') {
        parameters.set_default("socket", std::mem::take(&mut name));
    }
    // Prisma allows parentheses around the path.
    let socket = parameters.take("socket").map(|path| {
        path.strip_prefix('(').and_then(|path| path.strip_suffix(')')).unwrap_or(&path).to_owned()
    });
    if name.is_empty() && socket.is_none() {
        return Err(invalid("it names no host; write mysql://user@host/database, or add ?socket=PATH"));
    }
    let name = if name.is_empty() { "localhost" } else { &name };
    Ok(OptsBuilder::default().ip_or_hostname(name).tcp_port(port.unwrap_or(3306)).socket(socket).into())
}

/// Takes `binlog_row_image`. Its value may be quoted, as that of a session variable in a Go DSN is.
fn row_image(parameters: &mut Parameters) -> Result<Option<&'static str>, Error> {
    const NAME: &str = "binlog_row_image";
    let images = ["MINIMAL", "NOBLOB", "FULL"].map(|image| (image, image));
    let Some(value) = parameters.take(NAME) else { return Ok(None) };
    choose(NAME, value.trim_matches('\''), &images).map(Some)
}

/// `connect_timeout` in seconds, JDBC's `connectTimeout` in milliseconds, or Go's `timeout` with a unit.
fn connect_timeout(parameters: &mut Parameters) -> Result<Option<Duration>, Error> {
    const MAX: Duration = Duration::from_hours(24);
    let unit = Duration::from_millis(if parameters.has_spelling("connectTimeout") { 1 } else { 1000 });
    let counted = parameters.take_integer::<u32>("connect_timeout")?.map(|count| unit * count);

    let with_unit = match parameters.take("timeout") {
        // Without a unit, `timeout` is another driver's query timeout.
        Some(text) if text.parse::<u64>().is_err() => {
            let duration = posthaste::internal::text::parse_duration(&text);
            Some(duration.ok_or_else(|| invalid("timeout must be a duration such as 10s"))?)
        }
        _ => None,
    };

    let requested = counted.or(with_unit).filter(|timeout| !timeout.is_zero());
    Ok(requested.map(|timeout| timeout.min(MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> Result<Target, Error> {
        Target::parse(url, false)
    }

    #[test]
    fn a_password_provider_requires_tls_except_for_local_servers() {
        for (url, mode) in [
            ("mysql://h/d", SslMode::Required),
            ("mysql://h/d?ssl-mode=PREFERRED", SslMode::Preferred),
            ("mysql://localhost/d", SslMode::OnDemand),
            ("mysql://h/d?socket=%2Ftmp%2Fs", SslMode::OnDemand),
        ] {
            assert_eq!(Target::parse(url, true).unwrap().mode, mode, "{url}");
        }
    }

    #[test]
    fn url_components_are_parsed() {
        let target = parse("mariadb://us%40er:p%3Ass@db.example:3311/shop?ssl-mode=REQUIRED").unwrap();
        assert_eq!(target.database, "shop");
        assert_eq!(target.opts.user(), Some("us@er"));
        assert_eq!(target.opts.pass(), Some("p:ss"));
        assert_eq!((target.opts.ip_or_hostname(), target.opts.tcp_port()), ("db.example", 3311));
        assert_eq!(target.mode, SslMode::Required);
        assert_eq!(parse("mysql://h/d").unwrap().mode, SslMode::Preferred);
        assert_eq!(parse("mysql://[::1]/d").unwrap().mode, SslMode::OnDemand);
        let socket = parse("mysql://h/d?socket=%2Ftmp%2Fs").unwrap();
        assert_eq!(socket.opts.socket(), Some("/tmp/s"));
    }

    #[test]
    fn connect_timeouts_have_the_unit_of_their_driver() {
        for parameter in ["connect_timeout=90", "connectTimeout=90000", "timeout=1m30s"] {
            let target = parse(&format!("mysql://h/d?{parameter}")).unwrap();
            assert_eq!(target.connect_timeout, Some(Duration::from_secs(90)), "{parameter}");
        }
    }

    #[test]
    fn only_a_known_row_image_is_accepted() {
        let with_image = |value| parse(&format!("mysql://h/d?binlog_row_image={value}"));
        for value in ["MINIMAL", "minimal", "%27MINIMAL%27"] {
            assert_eq!(with_image(value).unwrap().row_image, Some("MINIMAL"), "{value}");
        }
        let error = with_image("MINIMAL%27%3BDO%201").err().unwrap().to_string();
        assert!(error.contains("binlog_row_image") && error.contains("NOBLOB"), "{error}");
        assert!(!with_image("MINIMAL").unwrap().connects_like(&parse("mysql://h/d").unwrap()));
    }

    #[test]
    fn errors_omit_the_password() {
        for url in [
            "postgres://u:secret@h/d",
            "mysql://u:secret@h",
            "mysql://u:secret@h:x/d",
            "mysql://u:secret@h/d?ssl-mode=sure",
            "mysql://u:secret@h/d?ssl-mode=verify_ca&ssl-ca=/no/such/file",
            "mysql://u:secret@h/d?sslmode=require",
            "mysql://u:secret@h/d?socket=%zz",
        ] {
            let error = parse(url).err().unwrap();
            assert_eq!(error.kind(), posthaste::ErrorKind::InvalidInput, "{url}");
            assert!(!format!("{error:?} {error}").contains("secret"), "{error:?}");
        }
    }

    #[test]
    fn no_damaged_url_panics_or_shows_its_password() {
        let valid = [
            "mysql://ann:Geh3im@db.example:3311/shop?ssl-mode=REQUIRED",
            "mariadb://us%40er:Geh3im@[::1]/d?socket=%2Ftmp%2Fs&ssl-mode=verify_ca&ssl-ca=/no/such/file",
        ];
        // A mutation may have moved the password to the position of an option name, which errors may quote.
        let is_in_userinfo = |url: &str| {
            url.matches("Geh3im").count() == 1
                && url.split('?').next().is_some_and(|authority| authority.contains(":Geh3im@"))
        };
        posthaste_testkit::damaged_text(&valid, |url| {
            if let Err(error) = parse(url) {
                assert!(!is_in_userinfo(url) || !format!("{error:?} {error}").contains("Geh3im"), "{error}");
            }
        });
    }

    #[test]
    fn neither_options_nor_stores_show_their_password() {
        let options = crate::MySqlOptions::new("mysql://ann:Geh3im@127.0.0.1:1/d");
        let store = crate::MySqlStore::new(options.clone()).unwrap();
        let output = format!("{options:?} {store:?} {:?}", store.outbox());
        assert!(!output.contains("Geh3im"), "{output}");
    }
}
