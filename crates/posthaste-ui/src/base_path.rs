//! The path prefix under which the dashboard is served.

use std::fmt;
use std::str::FromStr;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use posthaste::Error;

use crate::query::invalid_input;

const MAX_BYTES: usize = 255;
const HEALTH_PATH: &str = "/healthz";

/// A path prefix such as `/outbox`. The default is the root.
///
/// It parses with or without leading and trailing slashes, and displays with both.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BasePath(String);

impl BasePath {
    /// Moves the pages below the prefix.
    pub(crate) fn mount(&self, pages: Router) -> Router {
        if self.0.is_empty() {
            return pages;
        }
        // Not a redirect, which would loop behind a proxy that removes the prefix.
        let elsewhere = (StatusCode::NOT_FOUND, format!("The dashboard is at {self}\n"));
        Router::new().nest_service(&self.0, pages).fallback(elsewhere)
    }

    /// Adds the health path, at the root and below the prefix.
    pub(crate) fn with_health(&self, router: Router) -> Router {
        let router = router.route(HEALTH_PATH, get("ok\n"));
        if self.0.is_empty() {
            router
        } else {
            router.route(&format!("{}{HEALTH_PATH}", self.0), get("ok\n"))
        }
    }
}

impl FromStr for BasePath {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let path = text.trim().trim_end_matches('/');
        if path.is_empty() {
            return Ok(Self::default());
        }
        let path = format!("/{}", path.strip_prefix('/').unwrap_or(path));
        let is_allowed = |character: char| character.is_ascii_alphanumeric() || "/-._~".contains(character);
        let problem = if path.len() > MAX_BYTES {
            format!("must not be longer than {MAX_BYTES} bytes")
        } else if path.contains("://") {
            "must be a path such as /outbox, without scheme or host".to_owned()
        } else if let Some(character) = path.chars().find(|character| !is_allowed(*character)) {
            format!("must not contain {character:?}; use ASCII letters, digits and / - . _ ~")
        } else if path.split('/').skip(1).any(|segment| matches!(segment, "" | "." | "..")) {
            "must not contain `//`, or `.` or `..` as a segment".to_owned()
        } else if path == HEALTH_PATH {
            format!("must not be {HEALTH_PATH}, which is the health path")
        } else {
            return Ok(Self(path));
        };
        Err(invalid_input(format!("the base path {problem}")))
    }
}

impl fmt::Display for BasePath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/", self.0)
    }
}
