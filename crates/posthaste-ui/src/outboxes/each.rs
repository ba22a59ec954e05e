//! Runs one request's work on every outbox.

use std::sync::Arc;
use std::time::Duration;

use posthaste::{Admin, Error};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::member::{Member, bounded};

const MAX_CONCURRENT: usize = 6;
/// Work that takes longer continues, but lets the next outbox begin.
const SLOW: Duration = Duration::from_secs(1);

/// Returns each outbox with its result, sorted by name. Dropping the future cancels the work.
pub(crate) async fn run<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send>(
    members: Vec<Arc<Member>>,
    work: impl Fn(&str, Arc<dyn Admin>) -> F + Clone + Send + Sync + 'static,
) -> Vec<(Arc<Member>, Result<T, Error>)> {
    let permits = Arc::new(Semaphore::new(MAX_CONCURRENT));
    let tasks = members.into_iter().map(|member| {
        let permits = permits.clone();
        let work = work.clone();
        async move {
            let permit = permits.acquire().await;
            let result = {
                let mut working =
                    Box::pin(async { work(member.name(), bounded(member.open()).await?).await });
                let early = timeout(SLOW, &mut working).await;
                drop(permit);
                match early {
                    Ok(result) => result,
                    Err(_elapsed) => working.await,
                }
            };
            (member, result)
        }
    });
    let mut results = tasks.collect::<JoinSet<_>>().join_all().await;
    results.sort_by(|a, b| a.0.name().cmp(b.0.name()));
    results
}
