//! The runner of conformance tests.

use std::pin::Pin;
use std::time::Duration;

/// Runs a test on a new runtime, and panics if it exceeds the limit.
pub(crate) fn run(limit: Duration, behaviour: impl Future<Output = ()>) {
    run_boxed(limit, Box::pin(behaviour));
}

/// It is not generic, so that the runtime's code is not compiled again for each of a suite's hundreds of tests.
fn run_boxed(limit: Duration, behaviour: Pin<Box<dyn Future<Output = ()> + '_>>) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.unwrap_or_else(|error| panic!("no runtime for the test: {error}"));
    let in_time = runtime.block_on(async { tokio::time::timeout(limit, behaviour).await });
    assert!(in_time.is_ok(), "the test took longer than {limit:?}");
}

/// Spawns the tasks immediately. The returned future yields their outputs in the same order.
pub(crate) fn run_concurrently<T: Send + 'static>(
    tasks: impl IntoIterator<Item: Future<Output = T> + Send + 'static>,
) -> impl Future<Output = Vec<T>> {
    let tasks: Vec<_> = tasks.into_iter().map(tokio::spawn).collect();
    async {
        let mut outputs = Vec::new();
        for task in tasks {
            outputs.push(task.await.unwrap_or_else(|error| panic!("a task failed: {error}")));
        }
        outputs
    }
}

/// Checks that the `suite.rs` of a module lists every test in the module's files, except those `omitted`.
#[cfg(test)]
pub(crate) fn assert_complete(module: &str, omitted: &[&str]) {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(module);
    let suite = std::fs::read_to_string(folder.join("suite.rs")).unwrap();
    let named: Vec<_> = suite.lines().map(|line| line.trim().trim_end_matches(',')).collect();
    for file in folder.read_dir().unwrap() {
        let source = std::fs::read_to_string(file.unwrap().path()).unwrap();
        for behaviour in source.lines().filter_map(|line| line.strip_prefix("pub async fn ")) {
            let name = behaviour.split('(').next().unwrap_or_default();
            assert!(named.contains(&name) || omitted.contains(&name), "the suite omits {name}");
        }
    }
}
