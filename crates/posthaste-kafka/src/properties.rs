//! The librdkafka configuration.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::path::Path;
use std::time::Duration;

use posthaste::Error;
use posthaste_connect::{Parameters, Secret, TlsOptions, decode_text, files, invalid, watch_file};
use rdkafka::ClientConfig;

const DEFAULTS: [(&str, &str); 7] = [
    ("acks", "all"),
    ("enable.idempotence", "true"),
    ("client.id", "posthaste"),
    // The Java client's partitioner. librdkafka defaults to CRC32.
    ("partitioner", "murmur2_random"),
    // A key has one record in flight, so lingering would limit its rate.
    ("linger.ms", "0"),
    ("reconnect.backoff.max.ms", "1000"),
    // With unlimited retries, an error such as NOT_ENOUGH_REPLICAS is reported late, and only as a timeout.
    ("retries", "3"),
];

/// Properties are applied in no fixed order, so each must have one name.
const ALIASES: [(&str, &str); 6] = [
    ("message.send.max.retries", "retries"),
    ("request.required.acks", "acks"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("delivery.timeout.ms", "message.timeout.ms"),
    ("metadata.broker.list", "bootstrap.servers"),
    ("sasl.mechanisms", "sasl.mechanism"),
];

/// Properties that name a PEM file, and those that take its content instead.
const PEM_FILES: [(&str, &str); 3] = [
    ("ssl.ca.location", "ssl.ca.pem"),
    ("ssl.certificate.location", "ssl.certificate.pem"),
    ("ssl.key.location", "ssl.key.pem"),
];

const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

/// The properties that follow from the user's settings.
#[derive(Debug, Clone, Default)]
pub(crate) struct Properties {
    values: BTreeMap<String, Secret>,
    message_timeout_ms: Option<NonZeroU32>,
}

impl Properties {
    pub(crate) fn take_from(parameters: &mut Parameters, scheme_has_tls: bool) -> Result<Self, Error> {
        let mut properties = Self::default();
        parameters.alias("max_message_bytes", "message.max.bytes");
        let is_property =
            |name: &str| name.contains('.') || matches!(name, "acks" | "partitioner" | "retries");
        for (name, value) in parameters.take_matching(is_property) {
            properties.pass_through(name.strip_prefix("properties.").unwrap_or(&name), value)?;
        }
        let protocol =
            properties.values.get("security.protocol").map(|value| value.expose().to_ascii_lowercase());
        let has_ca = parameters.get("ca_file").is_some() || properties.values.contains_key("ssl.ca.location");
        let uses_tls = parameters.take_bool("tls")?.unwrap_or(has_ca)
            || scheme_has_tls
            || protocol.as_ref().is_some_and(|protocol| protocol.ends_with("ssl"));
        properties.take_tls(parameters, uses_tls)?;
        if files::is_recording() {
            properties.record_files()?;
        }
        let required = match (properties.take_sasl(parameters)?, uses_tls) {
            (false, false) => "plaintext",
            (false, true) => "ssl",
            (true, false) => "sasl_plaintext",
            (true, true) => "sasl_ssl",
        };
        if protocol.is_some_and(|protocol| protocol != required) {
            return Err(invalid(format!(
                "security.protocol conflicts with the TLS settings and credentials, which imply {required}"
            )));
        }
        properties.set("security.protocol", Some(required));
        Ok(properties)
    }

    fn pass_through(&mut self, mut name: &str, value: String) -> Result<(), Error> {
        // librdkafka also accepts topic properties with this prefix.
        while let Some(rest) =
            name.strip_prefix("topic.").filter(|rest| !rest.starts_with("metadata.") && *rest != "blacklist")
        {
            name = rest;
        }
        let name = ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, name)| name);
        let refuse = |rule| Err(invalid(format!("Kafka property {name} {rule}")));
        let is_any = |allowed: [&str; 2]| allowed.iter().any(|allowed| allowed.eq_ignore_ascii_case(&value));
        match name {
            "acks" if !is_any(["all", "-1"]) => {
                return refuse("must be all, or confirmed messages could be lost");
            }
            "enable.idempotence" if !is_any(["true", "1"]) => return refuse("must be true"),
            "partitioner" if value == "random" => {
                return refuse("must not be random, which breaks the order per key");
            }
            "transactional.id" | "delivery.report.only.error" => return refuse("is not supported"),
            "bootstrap.servers" => return refuse("is not supported; list the brokers in the URL"),
            "message.timeout.ms" => match value.parse() {
                Ok(millis) => self.message_timeout_ms = Some(millis),
                Err(_) => return refuse("must be a positive integer"),
            },
            _ => self.set(name, Some(value)),
        }
        Ok(())
    }

    fn take_tls(&mut self, parameters: &mut Parameters, uses_tls: bool) -> Result<(), Error> {
        let tls = TlsOptions::take_from(parameters, uses_tls)?.unwrap_or_default();
        for (name, path) in [
            ("ssl.ca.location", tls.ca_file.as_ref()),
            ("ssl.certificate.location", tls.cert_file.as_ref()),
            ("ssl.key.location", tls.key_file.as_ref().or(tls.cert_file.as_ref())),
        ] {
            let Some(path) = path else { continue };
            // OpenSSL's error does not name the file.
            path.metadata()
                .map_err(|error| invalid(format!("{} cannot be read: {error}", path.display())))?;
            self.set(name, Some(path.to_string_lossy()));
        }
        Ok(())
    }

    /// Has the files watched. librdkafka reads them whenever a producer is created, when they may be half-written, so it
    /// gets their contents where it accepts that.
    fn record_files(&mut self) -> Result<(), Error> {
        for (location, pem) in PEM_FILES {
            let Some(path) = self.values.get(location).map(Secret::expose) else { continue };
            // librdkafka reports an unreadable file. The CA can also be a directory, or `probe`.
            let bytes = files::read(Path::new(path), files::MAX_BYTES).unwrap_or_default();
            let text = decode_text(&bytes).unwrap_or_default();
            let blocks = text.matches("-----BEGIN ").count();
            if blocks
                != text
                    .lines()
                    .filter(|line| line.contains("-----END ") && line.trim().ends_with("-----"))
                    .count()
            {
                return Err(invalid(format!("{path} is truncated")));
            }
            let needs_file = ["BEGIN TRUSTED", "BEGIN X509 CRL", "\0"].iter().any(|part| text.contains(part));
            if blocks > 0 && !needs_file && bytes.len() <= files::MAX_BYTES && !self.values.contains_key(pem)
            {
                self.values.remove(location);
                self.set(pem, Some(text));
            }
        }
        let is_file = |name: &str| matches!(name.rsplit('.').next(), Some("location" | "file" | "keytab"));
        self.values.iter().filter(|(name, _)| is_file(name)).for_each(|(_, path)| watch_file(path.expose()));
        Ok(())
    }

    /// Returns whether SASL is used.
    fn take_sasl(&mut self, parameters: &mut Parameters) -> Result<bool, Error> {
        self.set("sasl.username", parameters.take("user"));
        self.set("sasl.password", parameters.take_secret("password")?);
        let mechanism = parameters.take_choice("sasl_mechanism", &MECHANISMS.map(|name| (name, name)))?;
        self.set("sasl.mechanism", mechanism);
        let uses_sasl = self.values.keys().any(|name| name.starts_with("sasl."));
        if uses_sasl {
            self.values.entry("sasl.mechanism".into()).or_insert_with(|| "PLAIN".into());
        }
        Ok(uses_sasl)
    }

    fn set(&mut self, name: &str, value: Option<impl Into<Secret>>) {
        self.values.extend(value.map(|value| (name.to_owned(), value.into())));
    }

    /// Whether a key's partition is its murmur2 hash.
    pub(crate) fn uses_murmur2(&self) -> bool {
        self.values.get("partitioner").is_none_or(|name| name.expose().starts_with("murmur2"))
    }

    /// The whole configuration except for the brokers.
    pub(crate) fn client_config(&self, publish_timeout: Duration) -> ClientConfig {
        let millis = publish_timeout.as_millis().clamp(10, 900_000);
        let mut config = ClientConfig::new();
        for (name, value) in DEFAULTS {
            config.set(name, value);
        }
        if self.values.contains_key("reconnect.backoff.ms") {
            // It may exceed the maximum in `DEFAULTS`.
            config.remove("reconnect.backoff.max.ms");
        }
        // A missing topic must be reported before the timeout, or it would look like an outage.
        config.set("topic.metadata.propagation.max.ms", (millis / 4).to_string());
        // A record cannot be withdrawn, so it must expire before the relay sends it again.
        let expiry = self.message_timeout_ms.map_or(u128::MAX, |millis| millis.get().into());
        config.set("message.timeout.ms", expiry.min(millis * 9 / 10).to_string());
        for (name, value) in &self.values {
            config.set(name, value.expose());
        }
        config
    }
}
