//! A webhook receiver on its own thread.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use axum::body::Bytes;
use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::routing::post;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use serde_json::value::RawValue;
use tokio::net::TcpSocket;
use tokio::sync::oneshot;

#[derive(Debug, Clone)]
pub struct Request {
    pub uri: String,
    pub headers: BTreeMap<String, String>,
    pub body: Bytes,
}

/// An element of a batch.
#[derive(Debug)]
pub struct Event {
    /// Every member but `data`.
    pub attributes: Value,
    pub headers: BTreeMap<String, String>,
    pub payload: Option<Vec<u8>>,
}

impl Request {
    /// Empty unless the request is a batch.
    pub fn events(&self) -> Vec<Event> {
        if self.headers.get("content-type").is_none_or(|it| it != "application/cloudevents-batch+json") {
            return Vec::new();
        }
        let decode = |event: &RawValue| {
            // `data` is last. A parser would drop the whitespace around it.
            let members = event.get().strip_suffix('}').unwrap();
            let (members, json) =
                members.split_once(",\"data\":").map_or((members, None), |(a, b)| (a, Some(b)));
            let attributes: Value = serde_json::from_str(&format!("{members}}}")).unwrap();
            let headers = serde_json::from_str(attributes["outboxheaders"].as_str().unwrap_or("{}")).unwrap();
            let bytes = attributes["data_base64"].as_str().map(|text| STANDARD.decode(text).unwrap());
            Event { attributes, headers, payload: json.map(Into::into).or(bytes) }
        };
        serde_json::from_slice::<Vec<&RawValue>>(&self.body).unwrap().into_iter().map(decode).collect()
    }
}

struct Refusal {
    status: StatusCode,
    headers: HeaderMap,
    count: usize,
}

/// One lock covers all of it, so a test that sees a request counted also finds it stored or refused.
#[derive(Default)]
struct State {
    requests: Vec<Request>,
    refusals: BTreeMap<String, Refusal>,
    received: usize,
    max_body: Option<usize>,
}

impl State {
    fn answer(&mut self, uri: &Uri, map: &HeaderMap, body: Bytes) -> (StatusCode, HeaderMap) {
        self.received += 1;
        if self.max_body.is_some_and(|max| body.len() > max) {
            return (StatusCode::PAYLOAD_TOO_LARGE, HeaderMap::new());
        }
        if let Some(status) = map.get("reply-status") {
            return (StatusCode::from_bytes(status.as_bytes()).unwrap(), HeaderMap::new());
        }
        if let Some(refusal) = self.refusals.get_mut(uri.path()) {
            refusal.count += 1;
            return (refusal.status, refusal.headers.clone());
        }
        let text = |name| map.get_all(name).iter().map(|value| str::from_utf8(value.as_bytes()).unwrap());
        let headers =
            map.keys().map(|name| (name.to_string(), text(name).collect::<Vec<_>>().join(", "))).collect();
        let request = Request { uri: uri.to_string(), headers, body };
        if let Some(status) = request.events().iter().find_map(|event| event.headers.get("reply-status")) {
            return (status.parse().unwrap(), HeaderMap::new());
        }
        self.requests.push(request);
        (StatusCode::NO_CONTENT, HeaderMap::new())
    }
}

/// Stores each POST and answers 204, unless a message's `reply-status` header asks for a refusal or its path has one.
pub struct Receiver {
    pub address: SocketAddr,
    state: Arc<Mutex<State>>,
    server: Mutex<Option<(oneshot::Sender<()>, JoinHandle<()>)>>,
}

impl Receiver {
    pub fn new() -> Self {
        let address = (Ipv4Addr::LOCALHOST, posthaste_testkit::reserve_port()).into();
        let receiver = Self { address, state: Arc::default(), server: Mutex::default() };
        receiver.start();
        receiver
    }

    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    pub fn requests(&self) -> Vec<Request> {
        self.state.lock().unwrap().requests.clone()
    }

    /// The number of requests, including refused ones.
    pub fn received(&self) -> usize {
        self.state.lock().unwrap().received
    }

    /// Answers larger requests with 413.
    pub fn limit_bodies(&self, bytes: usize) {
        self.state.lock().unwrap().max_body = Some(bytes);
    }

    /// Answers all requests for a path with this status and `Retry-After`.
    pub fn refuse(&self, path: &str, status: u16, retry_after: Option<u32>) {
        let headers = retry_after.into_iter().map(|seconds| (RETRY_AFTER, seconds.into())).collect();
        let refusal = Refusal { status: StatusCode::from_u16(status).unwrap(), headers, count: 0 };
        self.state.lock().unwrap().refusals.insert(path.to_owned(), refusal);
    }

    /// The number of requests that the path has refused.
    pub fn refused(&self, path: &str) -> usize {
        self.state.lock().unwrap().refusals[path].count
    }

    pub fn accept(&self, path: &str) {
        self.state.lock().unwrap().refusals.remove(path);
    }

    pub fn start(&self) {
        let state = self.state.clone();
        let handler = move |uri: Uri, map: HeaderMap, body: Bytes| async move {
            state.lock().unwrap().answer(&uri, &map, body)
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(self.address).unwrap();
        let listener = {
            let _context = runtime.enter();
            socket.listen(1024).unwrap()
        };
        runtime.spawn(axum::serve(listener, post(handler)).into_future());
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::spawn(move || runtime.block_on(stopped).unwrap_or_default());
        *self.server.lock().unwrap() = Some((stop, thread));
    }

    /// Drops the listener and all connections, in the middle of their requests.
    pub fn kill(&self) {
        let (stop, thread) = self.server.lock().unwrap().take().unwrap();
        stop.send(()).unwrap();
        thread.join().unwrap();
    }
}
