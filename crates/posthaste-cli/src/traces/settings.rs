//! The settings of the export. The SDK would ignore an invalid value silently, or quote it.

use std::ops::RangeInclusive;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use opentelemetry::KeyValue;
use opentelemetry_otlp::Protocol;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::Sampler;
use percent_encoding::percent_decode_str;
use posthaste_connect::{Tls, TlsOptions};
use reqwest::Url;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderName, HeaderValue};

use super::variables::Variable;
use crate::warnings;

/// The largest number that the specification requires a variable to hold.
const MAX_NUMBER: u32 = i32::MAX.unsigned_abs();
const PROTOCOLS: [(&str, Protocol); 3] =
    [("http/protobuf", Protocol::HttpBinary), ("http/json", Protocol::HttpJson), ("grpc", Protocol::Grpc)];

pub(super) struct Settings {
    pub(super) collector: Collector,
    pub(super) batches: Batches,
    pub(super) resource: Resource,
    pub(super) sampler: Sampler,
}

/// Where and how spans are sent.
#[derive(Debug, Clone)]
pub(super) struct Collector {
    /// The endpoint, without credentials.
    pub(super) url: Url,
    pub(super) protocol: Protocol,
    pub(super) headers: HeaderMap,
    pub(super) tls: Option<Tls>,
    pub(super) uses_gzip: bool,
    /// The timeout of one request.
    pub(super) timeout: Duration,
}

#[derive(Clone, Copy)]
pub(super) struct Batches {
    pub(super) max_queued: usize,
    pub(super) max_size: usize,
    /// How long a span waits for its batch to fill.
    pub(super) delay: Duration,
    /// The timeout of one batch, including its retries.
    pub(super) timeout: Duration,
}

impl Settings {
    /// Reads the `OTEL_*` variables. Fails if the collector cannot be addressed. Any other invalid value causes a
    /// warning, and the default applies.
    pub(super) fn from_environment() -> Result<Self, String> {
        let count = |name, default| number(Variable::get(name), 1..=MAX_NUMBER, default) as usize;
        // One batch of messages can produce more spans than the specification's default of 2,048.
        let max_queued = count("OTEL_BSP_MAX_QUEUE_SIZE", 16_384);
        let batches = Batches {
            max_queued,
            max_size: count("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", 512).min(max_queued),
            delay: milliseconds(Variable::get("OTEL_BSP_SCHEDULE_DELAY"), 0, 5_000),
            timeout: milliseconds(Variable::get("OTEL_BSP_EXPORT_TIMEOUT"), 1, 30_000),
        };
        Ok(Self {
            collector: Collector::from_environment()?,
            batches,
            resource: resource(),
            sampler: sampler(),
        })
    }
}

impl Collector {
    fn from_environment() -> Result<Self, String> {
        let protocol =
            Variable::otlp("PROTOCOL").map_or(Ok(Protocol::HttpBinary), |Variable { name, value }| {
                let known = PROTOCOLS.iter().find(|(known, _)| known.eq_ignore_ascii_case(&value));
                known
                    .map(|(_, protocol)| *protocol)
                    .ok_or(format!("{name} must be http/protobuf, http/json or grpc"))
            })?;
        let mut url = endpoint(protocol)?;
        let mut headers: HeaderMap = pairs(Variable::otlp("HEADERS"), |name, value| {
            Some((HeaderName::try_from(name).ok()?, secret_header(value)?))
        });
        if let Some(credentials) = take_credentials(&mut url) {
            headers.entry(AUTHORIZATION).or_insert(credentials);
        }
        let is_gzip = |value: &str| ["gzip", "none"].contains(&value).then_some(value == "gzip");
        Ok(Self {
            tls: (url.scheme() == "https").then(|| tls(protocol)).transpose()?,
            uses_gzip: Variable::otlp("COMPRESSION").and_then(|it| it.parse("gzip or none", is_gzip))
                == Some(true),
            timeout: milliseconds(Variable::otlp("TIMEOUT"), 1, 10_000),
            url,
            protocol,
            headers,
        })
    }

    /// The scheme, host and port. The rest of the URL may be a secret.
    pub(super) fn origin(&self) -> String {
        self.url.origin().ascii_serialization()
    }

    pub(super) fn protocol_name(&self) -> &'static str {
        PROTOCOLS.iter().find(|(_, protocol)| *protocol == self.protocol).map_or("", |(name, _)| name)
    }
}

fn endpoint(protocol: Protocol) -> Result<Url, String> {
    let is_grpc = protocol == Protocol::Grpc;
    let example = if is_grpc { "http://localhost:4317" } else { "http://localhost:4318" };
    let Variable { name, mut value } =
        Variable::otlp("ENDPOINT").unwrap_or(Variable { name: String::new(), value: example.to_owned() });
    if is_grpc && !value.contains("://") {
        let is_insecure = Variable::otlp("INSECURE").is_some_and(Variable::into_bool);
        value.insert_str(0, if is_insecure { "http://" } else { "https://" });
    }
    let url = Url::parse(&value).ok().filter(|url| ["http", "https"].contains(&url.scheme()));
    let mut url = url.ok_or(format!("{name} must be an HTTP or HTTPS URL, such as {example}"))?;
    // The endpoint for traces is used as it is.
    if !name.contains("_TRACES_") {
        url.set_path(&format!("{}/v1/traces", url.path().trim_end_matches('/')));
    }
    Ok(url)
}

/// Moves the user name and password out of a URL, into a value for `Authorization`.
fn take_credentials(url: &mut Url) -> Option<HeaderValue> {
    let credentials = format!("{}:{}", url.username(), url.password().unwrap_or_default());
    if credentials == ":" {
        return None;
    }
    url.set_password(None).and_then(|()| url.set_username("")).ok()?;
    secret_header(&format!("Basic {}", STANDARD.encode(percent_decode_str(&credentials).collect::<Vec<_>>())))
}

fn secret_header(value: &str) -> Option<HeaderValue> {
    // `HeaderValue::from_str` would refuse text that is not ASCII.
    let mut value = HeaderValue::from_bytes(value.as_bytes()).ok()?;
    value.set_sensitive(true);
    Some(value)
}

fn tls(protocol: Protocol) -> Result<Tls, String> {
    let path = |setting| Variable::otlp(setting).map(|variable| variable.value.into());
    let mut options = TlsOptions::default();
    options.ca_file = path("CERTIFICATE");
    options.cert_file = path("CLIENT_CERTIFICATE");
    options.key_file = path("CLIENT_KEY");
    if protocol == Protocol::Grpc {
        options.alpn = vec![b"h2".to_vec()];
    }
    Tls::new(options).map_err(|error| {
        format!("{error}; check OTEL_EXPORTER_OTLP_CERTIFICATE, and the client certificate and key if they are set")
    })
}

fn resource() -> Resource {
    let attributes: Vec<_> = pairs(Variable::get("OTEL_RESOURCE_ATTRIBUTES"), |name, value| {
        Some(KeyValue::new(name.to_owned(), value.to_owned()))
    });
    let service = Variable::get("OTEL_SERVICE_NAME").map(|name| KeyValue::new("service.name", name.value));
    Resource::builder_empty()
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_service_name("posthaste")
        .with_attributes(attributes)
        .with_attributes(service)
        .build()
}

fn sampler() -> Sampler {
    let ratio = || {
        let parse = |value: &str| value.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
        Variable::get("OTEL_TRACES_SAMPLER_ARG").and_then(|it| it.parse("a number from 0 to 1", parse))
    };
    let parse = |value: &str| {
        let root = value.strip_prefix("parentbased_");
        let sampler = match root.unwrap_or(value) {
            "always_on" => Sampler::AlwaysOn,
            "always_off" => Sampler::AlwaysOff,
            "traceidratio" => Sampler::TraceIdRatioBased(ratio().unwrap_or(1.0)),
            _ => return None,
        };
        Some(if root.is_some() { Sampler::ParentBased(Box::new(sampler)) } else { sampler })
    };
    let expected = "always_on, always_off or traceidratio, with or without the prefix parentbased_";
    let chosen = Variable::get("OTEL_TRACES_SAMPLER").and_then(|it| it.parse(expected, parse));
    chosen.unwrap_or_else(|| Sampler::ParentBased(Box::new(Sampler::AlwaysOn)))
}

fn number(variable: Option<Variable>, range: RangeInclusive<u32>, default: u32) -> u32 {
    let expected = format!("a number without a unit, from {} to {}", range.start(), range.end());
    let parse = |value: &str| value.parse().ok().filter(|number| range.contains(number));
    variable.and_then(|it| it.parse(&expected, parse)).unwrap_or(default)
}

fn milliseconds(variable: Option<Variable>, min: u32, default: u32) -> Duration {
    Duration::from_millis(number(variable, min..=MAX_NUMBER, default).into())
}

/// Parses `name=value,name=value`, with percent-encoded values. Skips an invalid entry with a warning.
fn pairs<T, C: FromIterator<T>>(variable: Option<Variable>, convert: impl Fn(&str, &str) -> Option<T>) -> C {
    let (variable, list) = variable.map_or_default(|it| (it.name, it.value));
    let parse = |entry: &str| {
        let (name, value) = entry.split_once('=').filter(|(name, _)| !name.trim().is_empty())?;
        convert(name.trim(), &percent_decode_str(value.trim()).decode_utf8().ok()?)
    };
    let entries = list.split(',').zip(1..).filter(|(entry, _)| !entry.trim().is_empty());
    let parsed = entries.filter_map(|(entry, position)| {
        let parsed = parse(entry);
        if parsed.is_none() {
            warnings::add(format!(
                "entry {position} of {variable} is ignored: it must be a valid NAME=VALUE"
            ));
        }
        parsed
    });
    parsed.collect()
}
