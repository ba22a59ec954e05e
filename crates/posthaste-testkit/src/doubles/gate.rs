//! A gate that blocks publishes until a test opens it.

use std::sync::Arc;

use tokio::sync::watch;

/// Blocks tasks until it is opened. Clones share the same gate.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() {
/// use posthaste_testkit::Gate;
///
/// let gate = Gate::closed();
/// let waiting = tokio::spawn({
///     let gate = gate.clone();
///     async move { gate.pass().await }
/// });
/// gate.until_waiting(1).await;
/// gate.open();
/// waiting.await.expect("it passed");
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Gate(Arc<watch::Sender<State>>);

#[derive(Debug, Clone, Copy, Default)]
struct State {
    open: bool,
    /// The number of tasks that may still pass the closed gate.
    tickets: usize,
    waiting: usize,
}

impl Gate {
    /// Creates a closed gate.
    pub fn closed() -> Self {
        Self(Arc::new(watch::Sender::new(State::default())))
    }

    /// Opens the gate for current and future waiters.
    pub fn open(&self) {
        self.0.send_modify(|state| state.open = true);
    }

    /// Closes the gate.
    pub fn close(&self) {
        self.0.send_modify(|state| (state.open, state.tickets) = (false, 0));
    }

    /// Admits `count` current or future waiters.
    pub fn let_through(&self, count: usize) {
        self.0.send_modify(|state| state.tickets += count);
    }

    /// The number of waiting tasks.
    pub fn waiting(&self) -> usize {
        self.0.borrow().waiting
    }

    /// Waits until at least `count` tasks are waiting.
    pub async fn until_waiting(&self, count: usize) {
        // The gate holds the sender, so the channel does not close.
        let _ = self.0.subscribe().wait_for(|state| state.waiting >= count).await;
    }

    /// Waits until the gate admits the caller.
    pub async fn pass(&self) {
        let mut changes = self.0.subscribe();
        self.0.send_modify(|state| state.waiting += 1);
        let _waiting = Waiting(self);
        loop {
            let _ = changes.wait_for(|state| state.open || state.tickets > 0).await;
            if self.take_ticket() {
                return;
            }
        }
    }

    fn take_ticket(&self) -> bool {
        let mut may_pass = false;
        self.0.send_if_modified(|state| {
            may_pass = state.open || state.tickets > 0;
            let takes_ticket = !state.open && state.tickets > 0;
            state.tickets -= usize::from(takes_ticket);
            takes_ticket
        });
        may_pass
    }
}

/// Counts a waiter until it is dropped, including by cancellation.
struct Waiting<'a>(&'a Gate);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.0.send_modify(|state| state.waiting -= 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spawn_waiter(gate: Gate) -> tokio::task::JoinHandle<()> {
        tokio::spawn(async move { gate.pass().await })
    }

    #[tokio::test]
    async fn closed_gate_admits_the_given_number_of_waiters() {
        let gate = Gate::closed();
        let tasks: Vec<_> = (0..5).map(|_| spawn_waiter(gate.clone())).collect();
        gate.until_waiting(5).await;
        gate.let_through(2);
        while gate.waiting() > 3 {
            tokio::task::yield_now().await;
        }
        assert_eq!(tasks.iter().filter(|task| task.is_finished()).count(), 2);
        gate.open();
        for task in tasks {
            task.await.unwrap();
        }
        assert_eq!(gate.waiting(), 0);
    }

    #[tokio::test]
    async fn cancelled_waiter_is_no_longer_counted() {
        let gate = Gate::closed();
        let task = spawn_waiter(gate.clone());
        gate.until_waiting(1).await;
        task.abort();
        assert!(task.await.unwrap_err().is_cancelled());
        assert_eq!(gate.waiting(), 0);
    }

    #[tokio::test]
    async fn a_gate_can_be_closed_again() {
        let gate = Gate::closed();
        gate.open();
        gate.pass().await;
        gate.close();
        let passing = gate.pass();
        tokio::select! {
            biased;
            () = passing => panic!("the gate is closed"),
            () = tokio::task::yield_now() => {}
        }
    }
}
