//! What the driver reports, as [`Error`]: by error number, never by text.

use mysql_async::{DriverError, Error as Driver, IoError};
use posthaste::dialect::{mysql_breaks_connection, mysql_error};
use posthaste::driver::DriverError as Reported;
use posthaste::{Error, ErrorKind};

/// Why a step did not succeed.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The driver or the server reported an error.
    Driver(Driver),
    /// It took longer than it may.
    TimedOut,
    /// It is an error of this crate already.
    Mapped(Error),
}

impl From<Driver> for Failure {
    fn from(error: Driver) -> Self {
        Self::Driver(error)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Mapped(error)
    }
}

impl Failure {
    /// As an error of the public interface. `doing` says what failed, as in "settling"; `grants` which rights that
    /// needs.
    pub(crate) fn into_error(self, operation: &str, grants: &str) -> Error {
        match self {
            Self::Driver(error) => map(operation, grants, error),
            Self::TimedOut => {
                let text = format!("{operation}: the database did not answer in time");
                Error::new(ErrorKind::Unavailable, text)
            }
            Self::Mapped(error) => error,
        }
    }

    /// Whether a connection on which this happened should not be used any more.
    pub(crate) fn is_fatal(&self) -> bool {
        match self {
            Self::Mapped(_) => false,
            Self::Driver(Driver::Server(error)) => {
                mysql_breaks_connection(error.code) || error.code == STATEMENT_BINLOG
            }
            Self::TimedOut | Self::Driver(_) => true,
        }
    }

    /// Whether the server has stopped being a primary.
    pub(crate) fn is_read_only(&self) -> bool {
        matches!(self.code(), Some(1290 | 1792 | 1836))
            || matches!(self, Self::Mapped(error) if error.kind() == ErrorKind::ReadOnly)
    }

    /// Whether MariaDB refused to update a row because a JSON column, which the update does not touch, is invalid. A
    /// producer can store such a row with `check_constraint_checks` off. The implicit constraint has the column's name.
    pub(crate) fn is_invalid_stored_json(&self) -> bool {
        matches!(self, Self::Driver(Driver::Server(error))
            if error.code == 4025 && [".payload`", ".headers`"].iter().any(|name| error.message.contains(name)))
    }

    /// The number of the server's error.
    pub(crate) fn code(&self) -> Option<u16> {
        match self {
            Self::Driver(Driver::Server(error)) => Some(error.code),
            _ => None,
        }
    }
}

/// The prefix with which a statement is repeated after [`Failure::is_invalid_stored_json`].
pub(crate) const WITHOUT_CHECKS: &str = "SET STATEMENT check_constraint_checks = 0 FOR ";

/// A session keeps its `binlog_format`, so only a new connection picks up the fix.
const STATEMENT_BINLOG: u16 = 1665;
pub(crate) const DEADLOCK: u16 = 1213;
/// Maximum number of attempts at a transaction that ends in a deadlock.
pub(crate) const MAX_ATTEMPTS: usize = 4;
/// What the fence fails with.
pub(crate) const OUT_OF_RANGE: u16 = 1690;
/// A lock that is not waited for: 3572 on MySQL, 1205 on MariaDB.
pub(crate) const LOCK_NOT_AVAILABLE: [u16; 2] = [3572, 1205];

/// Maps an error of the driver. What the driver itself says of TLS is told apart here, all else by the core.
fn map(operation: &str, grants: &str, source: Driver) -> Error {
    let (kind, text) = match &source {
        Driver::Io(IoError::Io(error)) => {
            (ErrorKind::Unavailable, format!("the server cannot be reached ({error})"))
        }
        Driver::Io(IoError::Tls(error)) => {
            (ErrorKind::Unavailable, format!("an encrypted connection could not be established ({error})"))
        }
        Driver::Driver(DriverError::NoClientSslFlagFromServer) => {
            (ErrorKind::InvalidInput, "the server offers no TLS, which ssl-mode requires".to_owned())
        }
        // A trigger chooses its error number, so that says nothing about the server.
        Driver::Server(error) if error.state.starts_with("45") => {
            let refused = mysql_error(operation, grants, source.into());
            return Error::new(ErrorKind::Database, refused.to_string());
        }
        _ => return mysql_error(operation, grants, Reported::from(source).without_server_text()),
    };
    Error::new(kind, format!("{operation}: {text}")).with_source(source)
}
