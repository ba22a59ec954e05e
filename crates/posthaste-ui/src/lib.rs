//! The web dashboard of Posthaste, as an axum router.
