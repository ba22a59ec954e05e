//! The SDK's HTTP client. Unlike its default, it uses ring, and only the proxy that the destination names.

use std::error::Error;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use aws_smithy_http_client::proxy::ProxyConfig;
use aws_smithy_http_client::tls::Provider;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::{Builder, Connector};
use aws_smithy_runtime_api::client::connection::CaptureSmithyConnection;
use aws_smithy_runtime_api::client::dns::{DnsFuture, ResolveDns, ResolveDnsError};
use aws_smithy_runtime_api::client::http::{
    HttpClient, HttpConnector, HttpConnectorFuture, HttpConnectorSettings, SharedHttpClient,
    SharedHttpConnector, http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;
use aws_smithy_runtime_api::client::result::ConnectorError;
use posthaste_connect::addresses::AddressOrder;
use posthaste_connect::cloud::IDLE_TIMEOUT;
use posthaste_connect::{Proxy, ProxyServer};

const TLS: Provider = Provider::Rustls(CryptoMode::Ring);
/// Every request to the instance metadata service has one of them.
const METADATA_HEADERS: [&str; 2] = ["x-aws-ec2-metadata-token", "x-aws-ec2-metadata-token-ttl-seconds"];

pub(crate) fn client(
    proxy: &Proxy,
    order: &AddressOrder,
    connect_timeout: Duration,
) -> Result<SharedHttpClient, String> {
    let resolver = Resolver(order.clone());
    let direct = Builder::new()
        .pool_idle_timeout(IDLE_TIMEOUT)
        .tls_provider(TLS)
        .build_with_resolver(resolver.clone());
    let mut connectors = Vec::new();
    for server in proxy.servers() {
        let config =
            ProxyConfig::all(server.url().expose()).map_err(|_| format!("invalid proxy address {server}"))?;
        let connector = Connector::builder()
            .connector_settings(HttpConnectorSettings::builder().connect_timeout(connect_timeout).build())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .proxy_config(config)
            .tls_provider(TLS);
        connectors.push((server.clone(), connector.build_with_resolver(resolver.clone())));
    }
    // The SDK allows plain HTTP for container credentials only on loopback and link-local addresses.
    let container_url =
        std::env::var("AWS_CONTAINER_CREDENTIALS_FULL_URI").ok().filter(|url| url.starts_with("http://"));
    let proxies = Arc::new(Proxies { proxy: proxy.clone(), connectors, container_url });
    Ok(http_client_fn(move |settings, components| {
        let direct = direct.http_connector(settings, components);
        SharedHttpConnector::new(Router { direct, proxies: proxies.clone(), order: resolver.0.clone() })
    }))
}

/// Gives the client the addresses of a name, with those last that have been silent.
#[derive(Debug, Clone)]
struct Resolver(AddressOrder);

impl ResolveDns for Resolver {
    fn resolve_dns<'a>(&'a self, name: &'a str) -> DnsFuture<'a> {
        DnsFuture::new(async {
            let addresses = self.0.resolve(name).await.map_err(ResolveDnsError::new)?;
            Ok(addresses.iter().map(SocketAddr::ip).collect())
        })
    }
}

struct Proxies {
    proxy: Proxy,
    connectors: Vec<(ProxyServer, Connector)>,
    container_url: Option<String>,
}

impl Proxies {
    fn choose(&self, request: &HttpRequest) -> Result<Option<&(ProxyServer, Connector)>, posthaste::Error> {
        // The addresses of metadata services can be configured, so they are not always link-local.
        let is_metadata = METADATA_HEADERS.iter().any(|name| request.headers().contains_key(name))
            || request.method() == "GET"
                && self.container_url.as_ref().is_some_and(|url| request.uri().starts_with(url));
        let server = if is_metadata { None } else { self.proxy.server_for(request.uri())? };
        Ok(self.connectors.iter().find(|(known, _)| Some(known) == server))
    }
}

/// Sends each request directly or through its proxy.
struct Router {
    direct: SharedHttpConnector,
    proxies: Arc<Proxies>,
    order: AddressOrder,
}

impl HttpConnector for Router {
    fn call(&self, mut request: HttpRequest) -> HttpConnectorFuture {
        // The SDK may capture the connection too, to close it after an error.
        let connection = request.extension::<CaptureSmithyConnection>().cloned().unwrap_or_default();
        request.add_extension(connection.clone());

        let response = self.route(request);
        let order = self.order.clone();
        HttpConnectorFuture::new(async move {
            order
                .request(
                    response,
                    |_| connection.get()?.remote_addr(),
                    |error| error.is_timeout() || error.is_io(),
                )
                .await
        })
    }
}

impl Router {
    fn route(&self, request: HttpRequest) -> HttpConnectorFuture {
        let failure = |reason| ConnectorError::io(Box::new(ProxyFailure(reason)));
        let (server, connector) = match self.proxies.choose(&request) {
            Ok(Some(chosen)) => chosen,
            Ok(None) => return self.direct.call(request),
            Err(error) => return HttpConnectorFuture::ready(Err(failure(error.to_string()))),
        };
        let is_forwarded = request.uri().starts_with("http:");
        let server = server.clone();
        let response = connector.call(request);
        HttpConnectorFuture::new(async move {
            let response = response.await.map_err(|error| failure(server.describe_error(&error)))?;
            match server.describe_status(response.status().as_u16()) {
                Some(reason) if is_forwarded => Err(failure(reason)),
                _ => Ok(response),
            }
        })
    }
}

impl fmt::Debug for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Router").field(&self.proxies.proxy).finish()
    }
}

/// Why a request did not get through a proxy. It contains no secret.
#[derive(Debug)]
pub(crate) struct ProxyFailure(String);

impl ProxyFailure {
    /// The reason, if this is among the causes of an error.
    pub(crate) fn find<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a str> {
        let mut causes = std::iter::successors(Some(error), |&error| error.source());
        causes.find_map(|cause| cause.downcast_ref::<Self>()).map(|failure| failure.0.as_str())
    }
}

impl fmt::Display for ProxyFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for ProxyFailure {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_metadata_service_on_any_address_is_reached_directly() {
        let proxy: Proxy = "proxy.invalid:1".parse().unwrap();
        let connector = |server: &ProxyServer| (server.clone(), Connector::builder().build_http());
        let proxies =
            Proxies { connectors: proxy.servers().map(connector).collect(), proxy, container_url: None };
        for (header, is_proxied) in
            [("accept", true), (METADATA_HEADERS[0], false), (METADATA_HEADERS[1], false)]
        {
            let mut request = HttpRequest::get("http://metadata.invalid/latest").unwrap();
            request.headers_mut().insert(header, "1");
            assert_eq!(proxies.choose(&request).unwrap().is_some(), is_proxied, "{header}");
        }
    }
}
