//! Sends spans to the collector, with the same TLS as the destinations.

use std::error::Error;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use hyper_util::rt::TokioIo;
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use opentelemetry_otlp::{
    Compression, Protocol, SpanExporter, WithExportConfig, WithHttpConfig, WithTonicConfig,
};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkError;
use opentelemetry_sdk::trace::{SpanData, SpanExporter as _};
use posthaste::async_trait;
use posthaste_connect::{Tls, install_default_provider};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Uri};

use super::settings::Collector;

pub(super) struct Transport {
    exporter: SpanExporter,
    /// `None` with gRPC.
    http: Option<Arc<Http>>,
}

impl Transport {
    /// Creates the exporter without connecting.
    pub(super) fn new(collector: &Collector, resource: &Resource) -> Result<Self, String> {
        // The libraries' errors quote the URL.
        let invalid = || "the OTLP endpoint is not a valid URL".to_owned();
        let gzip = collector.uses_gzip.then_some(Compression::Gzip).into_iter();
        let (exporter, http) = if collector.protocol == Protocol::Grpc {
            let builder = SpanExporter::builder()
                .with_tonic()
                .with_channel(channel(collector).ok_or_else(invalid)?)
                .with_metadata(MetadataMap::from_headers(collector.headers.clone()))
                .with_timeout(collector.timeout);
            (gzip.fold(builder, WithTonicConfig::with_compression).build(), None)
        } else {
            let http = Arc::new(Http { collector: collector.clone(), state: Mutex::default() });
            let builder = SpanExporter::builder()
                .with_http()
                .with_shared_http_client(http.clone())
                .with_endpoint(collector.url.as_str())
                .with_protocol(collector.protocol)
                .with_timeout(collector.timeout);
            (gzip.fold(builder, WithHttpConfig::with_compression).build(), Some(http))
        };
        let mut exporter = exporter.map_err(|_| invalid())?;
        exporter.set_resource(resource);
        Ok(Self { exporter, http })
    }

    /// Sends a batch, and retries transient failures. The error contains neither the URL nor the response's text.
    pub(super) async fn send(&self, spans: Vec<SpanData>) -> Result<(), String> {
        self.exporter.export(spans).await.map_err(|error| {
            let cause = self.http.as_ref().and_then(|http| http.state().error.take());
            cause.unwrap_or_else(|| match error {
                OTelSdkError::InternalFailure(text) => text,
                error => error.to_string(),
            })
        })
    }
}

#[derive(Debug)]
struct Http {
    collector: Collector,
    state: Mutex<HttpState>,
}

#[derive(Debug, Default)]
struct HttpState {
    /// Replaced after a network error, which reloads the TLS files.
    client: Option<reqwest::Client>,
    /// Why the last request got no response. The exporter reports only "network error".
    error: Option<String>,
}

impl Http {
    fn state(&self) -> MutexGuard<'_, HttpState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn new_client(&self) -> reqwest::Result<reqwest::Client> {
        let Collector { headers, tls, timeout, .. } = &self.collector;
        let builder = reqwest::Client::builder()
            .default_headers(headers.clone())
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy()
            .timeout(*timeout);
        if let Some(tls) = tls {
            return builder.tls_backend_preconfigured(Arc::unwrap_or_clone(tls.config())).build();
        }
        // reqwest always sets up TLS. Plain HTTP must work on a system without root certificates.
        install_default_provider();
        builder.tls_certs_only([]).build()
    }
}

#[async_trait]
impl HttpClient for Http {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let client = std::mem::take(&mut *self.state()).client;
        let client = client.map_or_else(|| self.new_client(), Ok)?;
        let result = client.send_bytes(request).await;
        match &result {
            Ok(_) => self.state().client = Some(client),
            Err(error) => {
                // The outermost error quotes the URL.
                let causes = std::iter::successors(error.source(), |cause| Error::source(*cause));
                self.state().error = causes.last().map(ToString::to_string);
            }
        }
        result
    }
}

fn channel(collector: &Collector) -> Option<Channel> {
    let Collector { url, tls, timeout, .. } = collector.clone();
    let host = url.host_str()?;
    let port = url.port_or_known_default()?;
    // With an `https` address, tonic would expect to do the handshake itself.
    let endpoint = Channel::from_shared(format!("http://{host}:{port}")).ok()?;
    let endpoint =
        endpoint.origin(collector.origin().parse().ok()?).connect_timeout(timeout).timeout(timeout);
    let host = host.trim_matches(['[', ']']).to_owned();
    let connector = tower::service_fn(move |_: Uri| connect(host.clone(), port, tls.clone()));
    Some(endpoint.connect_with_connector_lazy(connector))
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

async fn connect(host: String, port: u16, tls: Option<Tls>) -> io::Result<TokioIo<Box<dyn Stream>>> {
    let stream = TcpStream::connect((host.as_str(), port)).await?;
    stream.set_nodelay(true)?;
    let stream: Box<dyn Stream> = match tls {
        Some(tls) => Box::new(tls.connector().connect(tls.server_name(&host)?, stream).await?),
        None => Box::new(stream),
    };
    Ok(TokioIo::new(stream))
}
