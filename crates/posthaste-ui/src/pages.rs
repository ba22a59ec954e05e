//! The routes.

mod action;
mod activity;
mod dead;
mod message;
mod overview;
mod relays;
mod search;
mod timeline;

use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::Response;
use axum::routing::get;

use crate::context::{App, Context};
use crate::view::layout::Page;

const ASSETS: [(&str, &str, &str); 3] = [
    ("/assets/app.css", "text/css; charset=utf-8", include_str!("../assets/app.css")),
    ("/assets/app.js", "text/javascript; charset=utf-8", include_str!("../assets/app.js")),
    ("/assets/icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];

pub(crate) fn router(app: Arc<App>) -> Router {
    let mut router = Router::new()
        .route("/", get(overview::show))
        .route("/overview", get(overview::show))
        .route("/find", get(search::find))
        .route("/messages", get(search::show))
        .route("/messages/{id}", get(message::show))
        .route("/timeline", get(timeline::show))
        .route("/dead", get(dead::show))
        .route("/relays", get(relays::show))
        .route("/activity", get(activity::show))
        .route("/actions/{verb}", get(action::confirm).post(action::submit));
    for (path, content_type, content) in ASSETS {
        router = router.route(path, get(([(CONTENT_TYPE, content_type)], content)));
    }
    router.fallback(not_found).with_state(app)
}

async fn not_found(cx: Context) -> Response {
    Page::problem(StatusCode::NOT_FOUND, "Page not found", "There is no page at this address.").respond(&cx)
}
