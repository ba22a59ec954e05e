//! Who of many that wait for something has news. Looking at all of them each time would cost more than the rest of a publish.

use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Wake, Waker};

use futures_util::task::AtomicWaker;

/// The bells that one task answers.
#[derive(Default)]
pub(crate) struct WakerSet(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The numbers of those that rang, in the order in which they did.
    woken: Mutex<Vec<u64>>,
    task: AtomicWaker,
}

struct NumberedWaker {
    number: u64,
    shared: Arc<Shared>,
}

impl WakerSet {
    /// A bell of this number. It rings when it is woken.
    pub(crate) fn waker(&self, number: u64) -> Waker {
        Arc::new(NumberedWaker { number, shared: self.0.clone() }).into()
    }

    /// As if the bell of this number had rung, but the task is awake already.
    pub(crate) fn mark_woken(&self, number: u64) {
        self.0.add(number);
    }

    /// The task is woken from now on when a bell rings. It has to see to those that rang until there are none.
    pub(crate) fn register(&self, cx: &Context<'_>) {
        self.0.task.register(cx.waker());
    }

    /// Those that rang since the last time, if any.
    pub(crate) fn take_woken(&self) -> Option<Vec<u64>> {
        let woken = std::mem::take(&mut *self.0.woken.lock().unwrap_or_else(PoisonError::into_inner));
        (!woken.is_empty()).then_some(woken)
    }
}

impl Shared {
    /// Gives how many have rung.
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
        // When the others rang, the task was woken already.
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
