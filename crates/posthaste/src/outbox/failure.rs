//! What a driver reports.

use std::borrow::Cow;

use crate::error::{BoxError, Error};

/// A driver error with the code by which it is classified.
#[derive(Debug)]
pub struct DriverError {
    pub(super) code: ErrorCode,
    pub(super) said: String,
    pub(super) constraint: Option<String>,
    pub(super) cause: Cause,
}

#[derive(Debug)]
pub(super) enum Cause {
    Driver(BoxError),
    Ours(Error),
}

/// The error code of a database or driver.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorCode {
    /// An SQLSTATE: PostgreSQL, and MySQL where the driver does not give its number.
    SqlState(Cow<'static, str>),
    /// An error number of MySQL or MariaDB.
    MySql(u16),
    /// An extended result code of SQLite.
    Sqlite(i32),
    /// The connection broke, or is closed.
    Connection,
    /// The driver provides no code.
    Unknown,
}

impl DriverError {
    /// Wraps a driver error. `said` is the database's message.
    pub fn new(code: ErrorCode, said: impl Into<String>, source: impl Into<BoxError>) -> Self {
        Self { code, said: said.into(), constraint: None, cause: Cause::Driver(source.into()) }
    }

    /// Adds the name of the constraint that was violated.
    pub fn with_constraint(mut self, constraint: Option<impl Into<String>>) -> Self {
        self.constraint = constraint.map(Into::into);
        self
    }

    /// The code.
    pub fn code(&self) -> &ErrorCode {
        &self.code
    }

    /// Whether a row was refused by a unique index.
    pub(super) fn is_duplicate(&self) -> bool {
        match &self.code {
            ErrorCode::MySql(number) => *number == 1062,
            // Also what adapters of drivers that know no more say of a duplicate.
            ErrorCode::SqlState(state) => state == "23505",
            // PRIMARYKEY, UNIQUE
            ErrorCode::Sqlite(code) => matches!(code, 1555 | 2067),
            ErrorCode::Connection | ErrorCode::Unknown => false,
        }
    }

    /// As an error of the public interface, of a kind and with a text; one that was ours stays as it is.
    pub(super) fn into_error(self, describe: impl FnOnce(&Self) -> Error) -> Error {
        let error = describe(&self);
        match self.cause {
            Cause::Driver(source) => error.with_source(source),
            Cause::Ours(error) => error,
        }
    }
}

/// Passes an error of this crate through unchanged.
impl From<Error> for DriverError {
    fn from(error: Error) -> Self {
        Self { code: ErrorCode::Unknown, said: String::new(), constraint: None, cause: Cause::Ours(error) }
    }
}
