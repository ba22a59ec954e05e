//! Clean-up that runs after a test's runtime has ended.

use std::cell::RefCell;
use std::pin::Pin;

type Cleanup = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Runs its futures when the thread ends.
struct Teardown(Vec<Cleanup>);

thread_local! {
    static TEARDOWN: RefCell<Teardown> = const { RefCell::new(Teardown(Vec::new())) };
}

/// Runs `cleanup` when the calling thread ends, which for a test is after its runtime has closed all connections.
///
/// A `Drop` that waits for the server blocks the test's runtime. The runtime then cannot close a connection that holds
/// a lock which the clean-up needs, and the test's other connections reach their idle timeouts.
pub fn after_test(cleanup: impl Future<Output = ()> + Send + 'static) {
    TEARDOWN.with_borrow_mut(|teardown| teardown.0.push(Box::pin(cleanup)));
}

impl Drop for Teardown {
    fn drop(&mut self) {
        for cleanup in self.0.drain(..) {
            // Tokio's thread-local state of this thread may be gone already, and a panic here would abort the process.
            let thread = std::thread::spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
                runtime.expect("the clean-up needs a runtime").block_on(cleanup);
            });
            // The thread has printed its panic.
            let _ = thread.join();
        }
    }
}
