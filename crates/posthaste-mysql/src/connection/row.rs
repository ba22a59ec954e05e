//! Reads the columns of a result by name.

use mysql_async::Row;
use posthaste::{Error, ErrorKind};

use crate::error::Failure;

/// The error for a missing row or result set.
pub(crate) fn missing_result() -> Failure {
    Failure::Mapped(Error::new(ErrorKind::Database, "the database returned no row"))
}

pub(crate) fn get<T: mysql_async::prelude::FromValue>(row: &Row, column: &str) -> Result<T, Failure> {
    let value = row.get_opt::<T, _>(column);
    value.and_then(Result::ok).ok_or_else(|| {
        let text = format!("the database returned a missing or unreadable {column}");
        Failure::Mapped(Error::new(ErrorKind::Database, text))
    })
}

pub(crate) fn get_uuid(row: &Row, column: &str) -> Result<uuid::Uuid, Failure> {
    let bytes: Vec<u8> = get(row, column)?;
    uuid::Uuid::from_slice(&bytes).map_err(|source| {
        let text = format!("the database returned a {column} that is not a UUID");
        Failure::Mapped(Error::new(ErrorKind::Database, text).with_source(source))
    })
}

/// The value of a column in the first row.
pub(crate) fn first<T: mysql_async::prelude::FromValue>(rows: &[Row], column: &str) -> Result<T, Failure> {
    get(rows.first().ok_or_else(missing_result)?, column)
}
