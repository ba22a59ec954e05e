//! Finds new rows for `posthaste tail`.
//!
//! `cursor.rs` tracks the positions at which rows can still appear, and `scanner.rs` reads them. A viewer cannot list
//! open transactions, but sees their rows at READ UNCOMMITTED.

mod cursor;
mod scanner;

pub(crate) use self::cursor::start;

const OPERATION: &str = "reading new messages";
/// Times are microseconds since 1970.
const SECOND: i64 = 1_000_000;
