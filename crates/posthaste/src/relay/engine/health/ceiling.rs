//! The size of the batches that a destination can handle. Without it, one that is too slow for full batches, or refuses
//! them, would fail every batch and receive every message twice.

const MAX_ACCEPTS_TO_GROW: u32 = 1_024;

#[derive(Debug)]
pub(super) struct Ceiling {
    limit: usize,
    /// The size of the batch that last lowered the limit.
    refused: usize,
    /// The largest request that was accepted since the last failure.
    largest: usize,
    /// The limit doubles after `needed` full batches. That number doubles whenever the limit is lowered.
    accepts: u32,
    needed: u32,
}

impl Default for Ceiling {
    fn default() -> Self {
        Self { limit: usize::MAX, refused: 0, largest: 0, accepts: 0, needed: 4 }
    }
}

impl Ceiling {
    pub(super) fn limit(&self) -> usize {
        self.limit
    }

    pub(super) fn accepted(&mut self, size: usize) {
        self.largest = self.largest.max(size);
        self.accepts += u32::from(size >= self.limit);
        if size >= self.refused {
            *self = Self { largest: self.largest, ..Self::default() };
        } else if self.accepts >= self.needed {
            (self.limit, self.accepts) = (self.limit.saturating_mul(2), 0);
        }
    }

    /// The size is not the cause if a single message fails, or if as many were just accepted.
    pub(super) fn failed(&mut self, size: usize) {
        if size == 1 {
            *self = Self::default();
        } else if std::mem::take(&mut self.largest) < size && size.div_ceil(2) < self.limit {
            (self.limit, self.refused) = (size.div_ceil(2), size);
            (self.accepts, self.needed) = (0, (self.needed * 2).min(MAX_ACCEPTS_TO_GROW));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_falls_only_for_unexplained_failures_and_is_tested_ever_less_often() {
        let mut ceiling = Ceiling::default();
        // Requests of one size that are accepted, the size of one that then fails, and the limit.
        for (accepted, size, failed, expected) in [
            (1, 100, Some(100), usize::MAX),
            (2, 50, Some(100), 50),
            (7, 50, None, 50),
            (1, 50, None, 100),
            (0, 0, Some(100), 50),
            (15, 50, None, 50),
            (1, 50, None, 100),
            (1, 100, None, usize::MAX),
            (0, 0, Some(200), 100),
            (0, 0, Some(1), usize::MAX),
        ] {
            (0..accepted).for_each(|_| ceiling.accepted(size));
            failed.into_iter().for_each(|size| ceiling.failed(size));
            assert_eq!(ceiling.limit(), expected, "{accepted} of {size}, then {failed:?}");
        }
    }
}
