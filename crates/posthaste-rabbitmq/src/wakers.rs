//! Numbered wakers that tell a task which of its futures to poll. Polling all of them each time would cost more than the
//! rest of a publish.

use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Wake, Waker};

use futures_util::task::AtomicWaker;

/// The wakers of one task.
#[derive(Default)]
pub(crate) struct WakerSet(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The numbers of the woken wakers, in wakeup order.
    woken: Mutex<Vec<u64>>,
    task: AtomicWaker,
}

struct NumberedWaker {
    number: u64,
    shared: Arc<Shared>,
}

impl WakerSet {
    /// Creates a waker that records `number` when it is woken.
    pub(crate) fn waker(&self, number: u64) -> Waker {
        Arc::new(NumberedWaker { number, shared: self.0.clone() }).into()
    }

    /// Records a wakeup without waking the task, which must already be running.
    pub(crate) fn mark_woken(&self, number: u64) {
        self.0.add(number);
    }

    /// Registers the task for the next wakeup. It must then call [`take_woken`](Self::take_woken) until that returns `None`.
    pub(crate) fn register(&self, cx: &Context<'_>) {
        self.0.task.register(cx.waker());
    }

    /// Takes the numbers woken since the last call, if any.
    pub(crate) fn take_woken(&self) -> Option<Vec<u64>> {
        let woken = std::mem::take(&mut *self.0.woken.lock().unwrap_or_else(PoisonError::into_inner));
        (!woken.is_empty()).then_some(woken)
    }
}

impl Shared {
    /// Records a wakeup, and returns the number of unhandled ones.
    fn add(&self, number: u64) -> usize {
        let mut woken = self.woken.lock().unwrap_or_else(PoisonError::into_inner);
        woken.push(number);
        woken.len()
    }
}

impl Wake for NumberedWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // Only the first unhandled wakeup needs to wake the task.
        if self.shared.add(self.number) == 1 {
            self.shared.task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn task_is_woken_once_and_sees_wakeups_in_order() {
        let (wakers, task) = (WakerSet::default(), Arc::new(Task::default()));
        let waker = task.clone().into();
        let (one, two) = (wakers.waker(1), wakers.waker(2));
        for times in 1..=2 {
            wakers.register(&Context::from_waker(&waker));
            assert_eq!(wakers.take_woken(), None);
            two.wake_by_ref();
            one.wake_by_ref();
            assert_eq!(task.0.load(Ordering::Relaxed), times);
            assert_eq!(wakers.take_woken(), Some(vec![2, 1]));
        }
    }
}
