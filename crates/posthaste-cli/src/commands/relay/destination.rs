//! Connects the configured destinations and routes to a relay.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select_all};
use posthaste::{DEFAULT_DESTINATION, Finding, RelayBuilder, Route};

use super::args::RelayArgs;
use crate::config::{Configuration, Destination, DestinationArgs, nearest};
use crate::destinations::{Client, Config, Kind, Null, is_stdout};
use crate::failure::Failure;
use crate::health::FaultCheck;

/// A relay's validated destinations and routes.
pub(crate) struct Plan {
    destinations: Vec<Planned>,
    /// Empty if everything goes to `--to`.
    routes: Vec<Route>,
}

struct Planned {
    name: String,
    kind: &'static Kind,
    args: DestinationArgs,
    /// Longer than the publisher's own timeout, whose error is more specific.
    relay_timeout: Duration,
    /// `None` if other relays serve it. Its secret files then need not exist here.
    config: Option<Box<dyn Config>>,
}

impl Plan {
    /// Validates the settings without connecting.
    pub(crate) fn new(settings: &RelayArgs, config: &Configuration) -> Result<Self, Failure> {
        let routing = &config.routing;
        if routing.unnamed.is_none() && config.has_to() {
            return Err(
                Failure::bad_input("relay.to and [destinations] are both set").hint("remove one of them")
            );
        }
        let all = routing.unnamed.iter().chain(&routing.destinations);
        let destinations =
            all.map(|destination| Planned::new(destination, settings)).collect::<Result<_, _>>()?;
        let plan = Self { destinations, routes: routing.relay_routes() };
        plan.check_serve(&settings.routing.serve)?;
        if plan.served().filter(|(planned, _)| is_stdout(planned.kind)).count() > 1 {
            return Err(Failure::bad_input("only one destination can be stdout"));
        }
        Ok(plan)
    }

    fn check_serve(&self, serve: &[String]) -> Result<(), Failure> {
        let names = || self.destinations.iter().map(|planned| planned.name.as_str());
        // An empty variable counts as not set.
        let is_unknown = |name: &&String| !name.is_empty() && !names().any(|known| known == *name);
        let Some(unknown) = serve.iter().find(is_unknown) else { return Ok(()) };
        let failure = Failure::bad_input(format!("relay.serve names {unknown}, which is not a destination"));
        let hint = "define it as [destinations.NAME] in the --config file, or omit --serve";
        let nearest = nearest(unknown, names().filter(|name| *name != DEFAULT_DESTINATION));
        Err(failure.hint(hint).suggest("destination", nearest))
    }

    fn served(&self) -> impl Iterator<Item = (&Planned, &dyn Config)> {
        self.destinations.iter().filter_map(|planned| Some((planned, planned.config.as_deref()?)))
    }

    /// The names of the destinations to which this relay publishes.
    pub(crate) fn names(&self) -> Vec<String> {
        self.served().map(|(planned, _)| planned.name.clone()).collect()
    }

    /// Settings of the served destinations that are accepted but not applied as specified.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = Finding> {
        self.served()
            .flat_map(|(planned, config)| config.warnings().into_iter().map(|found| planned.label(found)))
    }

    /// Checks each served destination without publishing or changing anything.
    pub(crate) async fn diagnose(&self) -> Vec<Finding> {
        let probes = join_all(self.served().map(|(planned, config)| planned.diagnose(config))).await;
        probes.into_iter().flatten().chain(self.warnings()).collect()
    }

    /// Configures a relay that is only validated, not run.
    pub(crate) fn attach_null_publishers(&self, builder: RelayBuilder, settings: &RelayArgs) -> RelayBuilder {
        self.attach(builder, settings, &mut std::iter::repeat(Arc::new(Null) as Arc<dyn Client>))
    }

    /// Starts the publishers and adds them to the relay.
    pub(super) fn start(
        &self,
        builder: RelayBuilder,
        settings: &RelayArgs,
    ) -> Result<(RelayBuilder, Served<'_>), Failure> {
        let clients = self.served().map(|(planned, config)| Ok((planned, config.start()?)));
        let clients = clients.collect::<Result<Vec<_>, Failure>>()?;
        let builder = self.attach(builder, settings, &mut clients.iter().map(|(_, client)| client.clone()));
        Ok((builder, Served(clients)))
    }

    /// `clients` yields one client per served destination, in order.
    fn attach(
        &self,
        mut builder: RelayBuilder,
        settings: &RelayArgs,
        clients: &mut dyn Iterator<Item = Arc<dyn Client>>,
    ) -> RelayBuilder {
        for planned in &self.destinations {
            builder = match planned.config.as_ref().and_then(|_| clients.next()) {
                Some(client) if self.routes.is_empty() => {
                    builder.publish_timeout(planned.relay_timeout).publisher(client)
                }
                Some(client) => builder.destination(planned.destination(client, settings)),
                None => builder.destination(posthaste::Destination::elsewhere(&planned.name)),
            };
        }
        self.routes.iter().cloned().fold(builder, RelayBuilder::route_by)
    }
}

impl Planned {
    fn new(destination: &Destination, settings: &RelayArgs) -> Result<Self, Failure> {
        let (name, args, serve) =
            (destination.name.clone(), destination.args.clone(), &settings.routing.serve);
        let to = args.to.as_ref().unwrap_or(&settings.to);
        let timeout = args.publish_timeout.unwrap_or(settings.limits.publish_timeout);
        let is_served = serve.iter().all(String::is_empty) || serve.contains(&name);
        let kind = destination.kind(to)?;
        let config = is_served.then(|| destination.configure(to, timeout)).transpose()?;
        let relay_timeout = timeout.saturating_mul(2).min(posthaste::MAX_DELAY).max(timeout);
        Ok(Self { name, kind, args, relay_timeout, config })
    }

    async fn diagnose(&self, config: &dyn Config) -> Vec<Finding> {
        let check = "destination";
        let result = tokio::time::timeout(self.relay_timeout, config.probe()).await;
        match result.unwrap_or_else(|_| Err(Failure::failed("timed out"))) {
            Ok(findings) => {
                let available =
                    Finding::ok(check, format!("{} ({}) is available", self.name, self.kind.name));
                std::iter::once(available)
                    .chain(findings.into_iter().map(|found| self.label(found)))
                    .collect()
            }
            Err(failure) => {
                let fix = "correct that on the server or in the destination's settings; if it is a connection error, check that the destination is running, and its address, credentials and TLS settings";
                vec![self.label(Finding::error(check, failure.text(), failure.hint_or(fix)))]
            }
        }
    }

    fn label(&self, mut finding: Finding) -> Finding {
        finding.message = format!("{} ({}): {}", self.name, self.kind.name, finding.message);
        finding
    }

    fn destination(&self, client: Arc<dyn Client>, settings: &RelayArgs) -> posthaste::Destination {
        let args = &self.args;
        let mut destination =
            posthaste::Destination::new(&self.name, client).publish_timeout(self.relay_timeout);
        if let Some(records) = args.max_in_flight {
            destination = destination.max_in_flight(records.get());
        }
        if let Some(records) = args.rate_limit {
            destination = destination.rate_limit(records.get(), Duration::from_secs(1));
        }
        if let Some(is_fixed) = args.fixed_concurrency {
            destination = destination.fixed_concurrency(is_fixed);
        }
        if let Some(period) = args.grace_period {
            destination = destination.grace_period(period);
        }
        if args.has_retry_policy() {
            destination = destination.retry(settings.retry(args));
        }
        destination
    }
}

/// The running publishers. There is at least one.
pub(super) struct Served<'a>(Vec<(&'a Planned, Arc<dyn Client>)>);

impl Served<'_> {
    /// Waits until every destination is reachable, or one is known not to be.
    pub(super) async fn check(&self) -> Result<(), Failure> {
        for (Planned { name, kind, .. }, client) in &self.0 {
            client.probe().await.map_err(|error| {
                let text = format!("destination {name} ({}) cannot be reached: {error}", kind.name);
                Failure::failed(text).hint("without --fail-fast the relay waits for it")
            })?;
        }
        Ok(())
    }

    /// The health check of each destination.
    pub(super) fn fault_checks(&self) -> Vec<(String, FaultCheck)> {
        let clients = self.0.iter().cloned();
        clients
            .map(|(planned, client)| (planned.name.clone(), Box::new(move || client.fault()) as FaultCheck))
            .collect()
    }

    /// Completes with the reason once a destination has failed permanently.
    pub(super) async fn terminated(&self) -> String {
        select_all(self.0.iter().map(|(_, client)| client.terminated())).await.0
    }

    pub(super) async fn close(&self) {
        join_all(self.0.iter().map(|(_, client)| client.close())).await;
    }
}
