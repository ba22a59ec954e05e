//! Released signatures that `ci/api/released.txt` has only by name, because rustdoc omits the hidden modules that define them.

use std::fmt::Debug;
use std::future::ready;
use std::path::PathBuf;
use std::time::Duration;

use posthaste::BoxError;

const _: fn(PathBuf) = posthaste_connect::watch_file;
const _: fn(&'static str) = posthaste_connect::watch_file;

#[expect(dead_code, reason = "it only has to compile")]
fn password_provider() -> impl Clone + Eq + Debug + Send + Sync + Unpin {
    let provider = posthaste_postgres::PasswordProvider::new(|| ready(Ok::<_, BoxError>(String::new())));
    posthaste_mysql::PasswordProvider::timeout(provider, Duration::ZERO)
}
