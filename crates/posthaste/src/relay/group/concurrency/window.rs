//! The limit that failures set. It doubles in a round trip, but approaches the capacity of a busy receiver with care.

/// The first limit of an adaptive target.
pub(super) const INITIAL_LIMIT: usize = 8;
/// The fewest and the most successes before a busy receiver gets a higher load again.
const MIN_REST: usize = 16;
const MAX_REST: usize = 64;
/// A small window takes long for those, so it rests for no more than this many in each slot.
const REST_PER_SLOT: usize = 16;

#[derive(Debug)]
pub(super) struct Window {
    size: usize,
    max: usize,
    /// The requests that a busy receiver held when it refused further ones, until it has held clearly more.
    capacity: Option<usize>,
    /// The successes until it grows again, and that number after the latest cut.
    rest: usize,
    latest_rest: usize,
}

impl Window {
    pub(super) fn new(size: usize, max: usize) -> Self {
        Self { size: size.min(max), max, capacity: None, rest: 0, latest_rest: 0 }
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// Grows after a success. `load` includes the accepted request.
    pub(super) fn accepted(&mut self, load: usize, may_be_busy: bool) {
        if self
            .capacity
            .take_if(|capacity| !may_be_busy || load > *capacity + (*capacity / 4).max(2))
            .is_some()
        {
            self.latest_rest /= 4;
        }
        match self.capacity {
            Some(_) if self.rest > 0 => self.rest -= 1,
            Some(_) => self.raise(load + 1),
            None => self.raise((load * 2).max(INITIAL_LIMIT)),
        }
    }

    /// Falls to the requests that the receiver holds. Unless it `is_busy`, it may only have refused bad messages.
    pub(super) fn refused(&mut self, held: usize, is_busy: bool) {
        self.lower(held);
        if is_busy && (self.rest == 0 || self.capacity.is_none()) {
            self.latest_rest = (self.latest_rest * 2).clamp(MIN_REST, MAX_REST);
            self.rest = self.latest_rest.min(self.size * REST_PER_SLOT);
        }
        self.capacity = is_busy.then_some(self.size);
    }

    pub(super) fn raise(&mut self, size: usize) {
        self.size = self.size.max(size).min(self.max);
    }

    pub(super) fn lower(&mut self, size: usize) {
        self.size = self.size.min(size).max(1);
    }
}
