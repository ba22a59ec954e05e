//! Who of many that wait for something has news. Looking at all of them each time would cost more than the rest of a publish.

use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Wake, Waker};

use futures_util::task::AtomicWaker;

/// The bells that one task answers.
#[derive(Default)]
pub(crate) struct Bells(Arc<Board>);

#[derive(Default)]
struct Board {
    /// The numbers of those that rang, in the order in which they did.
    rung: Mutex<Vec<u64>>,
    task: AtomicWaker,
}

struct Bell {
    number: u64,
    board: Arc<Board>,
}

impl Bells {
    /// A bell of this number. It rings when it is woken.
    pub(crate) fn hang(&self, number: u64) -> Waker {
        Arc::new(Bell { number, board: self.0.clone() }).into()
    }

    /// As if the bell of this number had rung, but the task is awake already.
    pub(crate) fn note(&self, number: u64) {
        self.0.add(number);
    }

    /// The task is woken from now on when a bell rings. It has to see to those that rang until there are none.
    pub(crate) fn listen(&self, cx: &Context<'_>) {
        self.0.task.register(cx.waker());
    }

    /// Those that rang since the last time, if any.
    pub(crate) fn rung(&self) -> Option<Vec<u64>> {
        let rung = std::mem::take(&mut *self.0.rung.lock().unwrap_or_else(PoisonError::into_inner));
        (!rung.is_empty()).then_some(rung)
    }
}

impl Board {
    /// Gives how many have rung.
    fn add(&self, number: u64) -> usize {
        let mut rung = self.rung.lock().unwrap_or_else(PoisonError::into_inner);
        rung.push(number);
        rung.len()
    }
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // When the others rang, the task was woken already.
        if self.board.add(self.number) == 1 {
            self.board.task.wake();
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
    fn the_task_is_woken_once_and_finds_all_that_rang_in_their_order() {
        let (bells, task) = (Bells::default(), Arc::new(Task::default()));
        let waker = task.clone().into();
        let (one, two) = (bells.hang(1), bells.hang(2));
        for times in 1..=2 {
            bells.listen(&Context::from_waker(&waker));
            assert_eq!(bells.rung(), None);
            two.wake_by_ref();
            one.wake_by_ref();
            assert_eq!(task.0.load(Ordering::Relaxed), times);
            assert_eq!(bells.rung(), Some(vec![2, 1]));
        }
    }
}
