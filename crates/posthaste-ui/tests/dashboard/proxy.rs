//! The base path and the health path.

use std::net::SocketAddr;

use axum::Extension;
use axum::extract::ConnectInfo;
use posthaste::{ErrorKind, MemoryStore, State};
use posthaste_ui::{BasePath, Dashboard, Outboxes};

use crate::support::{count, crawl, dashboard, failing, get, post, resolve, send, store_with};

#[test]
fn base_paths_are_normalized_or_refused() {
    for (text, path) in [
        ("outbox", "/outbox/"),
        (" /outbox/ ", "/outbox/"),
        ("/a/B.c_~-", "/a/B.c_~-/"),
        ("/", "/"),
        ("", "/"),
    ] {
        assert_eq!(text.parse::<BasePath>().unwrap().to_string(), path);
    }
    for (text, cause) in [
        ("https://example.test/outbox", "without scheme or host"),
        ("//example.test", "`//`"),
        ("/a//b", "`//`"),
        ("/a/../b", "`..`"),
        (".", "`.`"),
        ("/a b", "' '"),
        ("/a?b", "'?'"),
        ("/a%2Fb", "'%'"),
        ("/{a}", "'{'"),
        ("/:a", "':'"),
        ("/a\nb", r"'\n'"),
        ("healthz/", "health path"),
        (&"a".repeat(255), "255 bytes"),
    ] {
        let error = text.parse::<BasePath>().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.to_string().contains(cause), "{text}: {error}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_link_and_redirect_stays_below_the_base_path() {
    for base in ["/outbox", "/a/b", "/messages", "/healthz/a"] {
        let store = store_with([failing("refused").aggregate("order", 7)]).await;
        let router = dashboard(&store).base_path(base.parse().unwrap()).router().unwrap();
        for start in [base.to_owned(), format!("{base}/")] {
            let visited = crawl(&router, &start, base).await;
            for path in ["assets/app.js", "timeline?aggregate=order/7", "actions/discard?state=dead"] {
                assert!(visited.contains(&format!("{base}/{path}")), "{path} is not in {visited:?}");
            }
        }
        let form = format!("{base}/actions/discard?state=dead&confirmed=1");
        let reply = post(&router, &form).await;
        let location = reply.assert(303, &[]).headers["location"].to_str().unwrap();
        assert_eq!(resolve(&form, location), format!("{base}/activity"));
        assert_eq!(count(&store, State::Dead), 0);
        for outside in ["/", "/dead", "/assets/app.js", &format!("{base}x")] {
            get(&router, outside).await.assert(404, &[&format!("at {base}/")]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_origin_is_compared_with_the_host_that_a_proxy_passes_on() {
    let builder = dashboard(&store_with([]).await).external_auth().allow_host("ops.test");
    let router = builder.base_path("outbox".parse().unwrap()).router().unwrap();
    for (host, origin, status) in [
        ("ops.test", "https://ops.test", 303),
        ("ops.test:8080", "http://ops.test:8080", 303),
        ("ops.test:80", "http://ops.test", 303),
        ("ops.test:443", "https://ops.test", 303),
        ("ops.test:443", "http://ops.test", 403),
        ("ops.test", "http://ops.test:8080", 403),
        ("ops.test", "https://other.test", 403),
    ] {
        let headers = [("host", host), ("origin", origin), ("x-forwarded-for", "192.0.2.1")];
        send(&router, "POST", "/outbox/actions/pause?destination=default", &headers)
            .await
            .assert(status, &[]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_health_path_is_open_to_probes_and_opens_nothing_else() {
    let single = || dashboard(&MemoryStore::new(1));
    let probe = [("host", "192.0.2.7:9187")];
    for base in ["", "/outbox"] {
        for (builder, refusal) in [
            (single(), 403),
            (single().basic_auth("ops", "secret"), 401),
            (Dashboard::many(Outboxes::new()).basic_auth("ops", "secret"), 401),
        ] {
            let router = builder.base_path(base.parse().unwrap()).router().unwrap();
            let router = router.layer(Extension(ConnectInfo(SocketAddr::from(([192, 0, 2, 1], 1)))));
            for path in ["/healthz", &format!("{base}/healthz"), "/healthz?probe=1"] {
                let reply = send(&router, "GET", path, &probe).await;
                assert_eq!((reply.status, reply.body.as_str()), (200, "ok\n"));
                assert_eq!(reply.headers["cache-control"], "no-store");
                assert_eq!(send(&router, "HEAD", path, &probe).await.assert(200, &[]).body, "");
                send(&router, "POST", path, &probe).await.assert(405, &[]);
            }
            for path in
                ["/", "/healthz/", "/healthz/../dead", "/healthzx", "/dead?/healthz", "/messages/healthz"]
            {
                for path in [path, &format!("{base}{path}")] {
                    send(&router, "GET", path, &probe).await.assert(refusal, &[]);
                }
            }
        }
    }
}
