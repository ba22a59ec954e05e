//! Reads the body of a response, so that its connection can be reused and an error can quote it.

use std::time::Duration;

use reqwest::Response;
use tokio::time::timeout;

const MAX_BYTES: usize = 64 * 1024;
const TIMEOUT: Duration = Duration::from_millis(250);
const EXCERPT_BYTES: usize = 300;

/// Returns the beginning of the body as one line of text, if it is `wanted` and not blank. The status alone decides the
/// outcome, so a slow or broken body only prevents the reuse of the connection.
pub(crate) async fn read(mut response: Response, wanted: bool) -> Option<String> {
    if response.content_length() == Some(0) {
        return None;
    }

    let mut kept = Vec::new();
    let mut bytes = 0;
    let read = async {
        while bytes <= MAX_BYTES
            && let Ok(Some(chunk)) = response.chunk().await
        {
            bytes += chunk.len();
            if wanted {
                kept.extend(chunk.iter().take(EXCERPT_BYTES - kept.len()));
            }
        }
    };
    let _ = timeout(TIMEOUT, read).await;
    let text = String::from_utf8_lossy(&kept);
    let words: Vec<_> =
        text.split(|c: char| c.is_whitespace() || c.is_control()).filter(|it| !it.is_empty()).collect();
    let line = words.join(" ");
    let ellipsis = if bytes > kept.len() { "…" } else { "" };
    (!line.is_empty()).then(|| format!("{}{ellipsis}", &line[..line.floor_char_boundary(EXCERPT_BYTES)]))
}
