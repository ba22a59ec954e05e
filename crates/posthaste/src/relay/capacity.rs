//! An amount of buffer space.

/// A number of rows and of payload bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Capacity {
    pub(crate) rows: usize,
    pub(crate) bytes: usize,
}
