//! An OTLP receiver that serves gRPC, protobuf and JSON on one port.

use std::net::Ipv4Addr;
use std::process::Command;
use std::sync::{Arc, Mutex};

use axum::body::Bytes;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::routing::post;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::{KeyValue, any_value};
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use tokio::runtime::Runtime;
use tonic::codec::CompressionEncoding;
use tonic::service::Routes;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Server, ServerTlsConfig};

use crate::support::run;

#[derive(Debug, Clone)]
pub(super) struct Export {
    /// Empty with gRPC.
    pub(super) uri: String,
    pub(super) headers: HeaderMap,
    pub(super) request: ExportTraceServiceRequest,
}

#[derive(Clone, Default)]
struct Exports(Arc<Mutex<Vec<Export>>>);

pub(super) struct Collector {
    pub(super) address: String,
    exports: Exports,
    _runtime: Runtime,
}

impl Collector {
    pub(super) fn new() -> Self {
        Self::start(Server::builder())
    }

    pub(super) fn with_tls(tls: ServerTlsConfig) -> Self {
        posthaste_connect::install_default_provider();
        Self::start(Server::builder().tls_config(tls).unwrap())
    }

    /// A path that contains `refuse` is answered with 401 and an echo of the request's headers.
    fn start(server: Server) -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let _context = runtime.enter();
        let exports = Exports::default();
        let grpc = TraceServiceServer::new(exports.clone()).accept_compressed(CompressionEncoding::Gzip);
        let received = exports.clone();
        let http = post(move |uri: Uri, headers: HeaderMap, body: Bytes| async move {
            if uri.path().contains("refuse") {
                return (StatusCode::UNAUTHORIZED, format!("{headers:?}"));
            }
            let request = decode(&headers, &body);
            received.0.lock().unwrap().push(Export { uri: uri.to_string(), headers, request });
            (StatusCode::OK, String::new())
        });
        let routes = Routes::from(Routes::new(grpc).into_axum_router().fallback(http));
        let incoming = TcpIncoming::bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let address = incoming.local_addr().unwrap().to_string();
        runtime.spawn(server.accept_http1(true).add_routes(routes).serve_with_incoming(incoming));
        Self { address, exports, _runtime: runtime }
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(super) fn exports(&self) -> Vec<Export> {
        self.exports.0.lock().unwrap().clone()
    }

    /// The spans, by start time.
    pub(super) fn spans(&self) -> Vec<Span> {
        let resources = self.exports().into_iter().flat_map(|export| export.request.resource_spans);
        let mut spans: Vec<_> = resources.flat_map(|it| it.scope_spans).flat_map(|it| it.spans).collect();
        spans.sort_by_key(|span| span.start_time_unix_nano);
        spans
    }
}

fn decode(headers: &HeaderMap, body: &[u8]) -> ExportTraceServiceRequest {
    match (headers["content-type"].to_str().unwrap(), headers.contains_key("content-encoding")) {
        ("application/x-protobuf", false) => Message::decode(body).unwrap(),
        ("application/json", false) => serde_json::from_slice(body).unwrap(),
        ("application/json", true) => {
            serde_json::from_str(&run(Command::new("gunzip"), body).succeeded()).unwrap()
        }
        other => panic!("unsupported encoding: {other:?}"),
    }
}

#[async_trait::async_trait]
impl TraceService for Exports {
    async fn export(
        &self,
        request: tonic::Request<ExportTraceServiceRequest>,
    ) -> tonic::Result<tonic::Response<ExportTraceServiceResponse>> {
        let (metadata, _, request) = request.into_parts();
        self.0.lock().unwrap().push(Export { uri: String::new(), headers: metadata.into_headers(), request });
        Ok(ExportTraceServiceResponse::default().into())
    }
}

/// An attribute as text, or an empty string if it is missing.
pub(super) fn attribute(attributes: &[KeyValue], key: &str) -> String {
    match attributes.iter().find(|it| it.key == key).and_then(|it| it.value.clone()?.value) {
        Some(any_value::Value::StringValue(text)) => text,
        Some(any_value::Value::IntValue(number)) => number.to_string(),
        Some(other) => panic!("{key} is {other:?}"),
        None => String::new(),
    }
}
