//! RabbitMQ's standard URI parameters for TLS, authentication and connection tuning.

use std::path::PathBuf;

use lapin::uri::{AMQPQueryString, AMQPScheme, SASLMechanism};
use posthaste::Error;
use posthaste_connect::{Tls, TlsOptions, Verification, choose, invalid};

use crate::uri::number;

/// The parameters that [`Transport::set`] accepts, for error messages.
pub(crate) const PARAMETERS: &str =
    "certfile, keyfile, verify, server_name_indication, auth_mechanism, channel_max, frame_max";
/// Channels besides those for publishing: one to isolate suspect messages, and one for declarations.
const EXTRA_CHANNELS: u16 = 2;
/// The smallest frame size that AMQP allows.
const MIN_FRAME_BYTES: u32 = 4096;

#[derive(Debug, Clone, Default)]
pub(crate) struct Transport {
    pub(crate) tls: TlsOptions,
    pub(crate) query: AMQPQueryString,
    /// Whether `verify=verify_peer` was given explicitly.
    verify_peer: bool,
}

impl Transport {
    /// Applies a URI parameter. Returns false if it is not one of these.
    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<bool, Error> {
        match name {
            "certfile" => self.tls.cert_file = Some(value.into()),
            "keyfile" => self.tls.key_file = Some(value.into()),
            "verify" => {
                self.tls.set_verify(value)?;
                self.verify_peer = self.tls.verification == Verification::Full;
            }
            "server_name_indication" => self.tls.set_server_name_indication(value)?,
            // A TLS client always requires the server's certificate.
            "fail_if_no_peer_cert" => choose(name, value, &[("true", ()), ("false", ())])?,
            "auth_mechanism" => {
                let mechanisms = [
                    ("plain", SASLMechanism::Plain),
                    ("amqplain", SASLMechanism::AMQPlain),
                    ("external", SASLMechanism::External),
                    ("anonymous", SASLMechanism::Anonymous),
                ];
                self.query.auth_mechanism.get_or_insert(choose(name, value, &mechanisms)?);
            }
            "channel_max" => match number(name, value)? {
                1..=EXTRA_CHANNELS => {
                    return Err(invalid(format!("channel_max must be 0 or above {EXTRA_CHANNELS}")));
                }
                max => self.query.channel_max = Some(max),
            },
            "frame_max" => match number(name, value)? {
                1..MIN_FRAME_BYTES => {
                    return Err(invalid(format!("frame_max must be 0 or at least {MIN_FRAME_BYTES}")));
                }
                max => self.query.frame_max = Some(max),
            },
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// How many publishing channels `channel_max` allows.
    pub(crate) fn max_channels(&self) -> u16 {
        self.query.channel_max.and_then(|max| max.checked_sub(EXTRA_CHANNELS)).unwrap_or(u16::MAX)
    }

    /// Loads the TLS files for `amqps://`, and refuses TLS settings for `amqp://`.
    pub(crate) fn load_tls(
        &self,
        scheme: &AMQPScheme,
        ca_file: Option<PathBuf>,
    ) -> Result<Option<Tls>, Error> {
        let mut options = self.tls.clone();
        options.ca_file = ca_file;
        if *scheme == AMQPScheme::AMQPS {
            return Tls::new(options).map(Some);
        }
        let settings = [
            ("a CA file (cacertfile)", options.ca_file.is_some()),
            ("a certfile", options.cert_file.is_some()),
            ("a keyfile", options.key_file.is_some()),
            ("a server_name_indication", options.server_name.is_some()),
            ("verify=verify_peer", self.verify_peer),
        ];
        match settings.iter().find(|(_, is_set)| *is_set) {
            Some((name, _)) => {
                Err(invalid(format!("{name} requires TLS, but the RabbitMQ URL is amqp://; use amqps://")))
            }
            None => Ok(None),
        }
    }
}
