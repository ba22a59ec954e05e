//! Connects the configured destinations and routes to a relay.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{join_all, select_all};
use posthaste::{DEFAULT_DESTINATION, Finding, MemoryStore, Publisher, Relay, RelayBuilder};

use super::args::RelayArgs;
use crate::config::{Configuration, Destination, DestinationArgs, Routes, nearest};
use crate::database::Database;
use crate::destinations::{Client, Config, Kind, Null, is_stdout};
use crate::failure::Failure;
use crate::health::FaultCheck;
use crate::outboxes::Outboxes;
use crate::traces::{Address, Traces};

/// A relay's validated destinations and routes.
pub(crate) struct Plan {
    destinations: Vec<Planned>,
    /// Empty if everything goes to `--to`.
    routes: Routes,
    /// Off until `relay` starts the export.
    pub(super) traces: Traces,
}

struct Planned {
    name: String,
    kind: &'static Kind,
    args: DestinationArgs,
    address: Address,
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
        let plan = Self { destinations, routes: routing.routes.clone(), traces: Traces::default() };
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

    /// The names of the destinations to which this relay publishes the messages of an outbox.
    pub(super) fn names(&self, outbox: &str) -> Result<Vec<String>, Failure> {
        let names: Vec<_> = self
            .served()
            .map(|(planned, _)| &planned.name)
            .filter(|name| self.routes.may_reach(outbox, name))
            .cloned()
            .collect();
        if !names.is_empty() {
            return Ok(names);
        }
        Err(Failure::bad_input(format!(
            "no route leads from the outbox {outbox} to a destination that this relay serves"
        ))
        .hint("add a [[routes]] table that matches it"))
    }

    /// Checks that every named outbox has a route.
    pub(crate) fn check_routes(&self, outboxes: &Outboxes) -> Result<(), Failure> {
        outboxes.names().iter().try_for_each(|name| self.check_route(name))
    }

    /// Checks that an outbox has a route, even if other relays serve its destination.
    pub(crate) fn check_route(&self, outbox: &str) -> Result<(), Failure> {
        if self.is_served_elsewhere(outbox) { Ok(()) } else { self.names(outbox).map(drop) }
    }

    /// Whether other relays serve every destination to which an outbox has a route.
    pub(super) fn is_served_elsewhere(&self, outbox: &str) -> bool {
        self.names(outbox).is_err() && !self.routes.of(outbox).is_empty()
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

    /// Validates the settings of the relay and of each served destination, by building a relay that is not run.
    pub(crate) fn validate(&self, settings: &RelayArgs) -> Result<(), Failure> {
        let served = Served {
            plan: self,
            clients: self.served().map(|(planned, _)| (planned, Arc::new(Null) as _)).collect(),
        };
        let builder = settings.configure(Relay::builder(Arc::new(MemoryStore::new(1))));
        served.attach(builder, settings, self.routes.of_any_outbox(), |_| true).build()?;
        Ok(())
    }

    /// Starts the publishers.
    pub(super) fn start(&self) -> Result<Served<'_>, Failure> {
        let clients = self.served().map(|(planned, config)| Ok((planned, config.start()?)));
        Ok(Served { plan: self, clients: clients.collect::<Result<_, Failure>>()? })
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
        let address = Address::new(&name, kind, to, &destination.sources);
        Ok(Self { name, kind, args, address, relay_timeout, config })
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

    fn destination(&self, client: Arc<dyn Publisher>, settings: &RelayArgs) -> posthaste::Destination {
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
pub(super) struct Served<'a> {
    plan: &'a Plan,
    clients: Vec<(&'a Planned, Arc<dyn Client>)>,
}

impl Served<'_> {
    /// Configures the relay of an outbox.
    pub(super) fn relay(&self, outbox: &str, database: &Database, settings: &RelayArgs) -> RelayBuilder {
        let builder = settings.configure(Relay::builder(database.store.clone())).outbox(outbox);
        #[cfg(feature = "failpoints")]
        let builder = with_test_maintenance_interval(builder);
        let routes = &self.plan.routes;
        self.attach(builder, settings, routes.of(outbox), |name| routes.may_reach(outbox, name))
    }

    fn attach(
        &self,
        mut builder: RelayBuilder,
        settings: &RelayArgs,
        routes: Vec<posthaste::Route>,
        is_used: impl Fn(&str) -> bool,
    ) -> RelayBuilder {
        for planned in self.plan.destinations.iter().filter(|planned| is_used(&planned.name)) {
            let client = self.clients.iter().find(|(served, _)| served.name == planned.name);
            builder = match client.map(|(_, client)| self.plan.traces.wrap(client.clone(), &planned.address))
            {
                Some(client) if planned.name == DEFAULT_DESTINATION => {
                    builder.publish_timeout(planned.relay_timeout).publisher(client)
                }
                Some(client) => builder.destination(planned.destination(client, settings)),
                None => builder.destination(posthaste::Destination::elsewhere(&planned.name)),
            };
        }
        routes.into_iter().fold(builder, RelayBuilder::route_by)
    }

    /// Waits until every destination is reachable, or one is known not to be.
    pub(super) async fn check(&self) -> Result<(), Failure> {
        for (Planned { name, kind, .. }, client) in &self.clients {
            client.probe().await.map_err(|error| {
                let text = format!("destination {name} ({}) cannot be reached: {error}", kind.name);
                Failure::failed(text).hint("without --fail-fast the relay waits for it")
            })?;
        }
        Ok(())
    }

    pub(super) fn expect_many_outboxes(&self) {
        self.clients.iter().for_each(|(_, client)| client.expect_many_outboxes());
    }

    /// The health check of each destination.
    pub(super) fn fault_checks(&self) -> Vec<(String, FaultCheck)> {
        let clients = self.clients.iter().cloned();
        clients
            .map(|(planned, client)| (planned.name.clone(), Box::new(move || client.fault()) as FaultCheck))
            .collect()
    }

    /// Completes with the reason once a destination has failed permanently.
    pub(super) async fn terminated(&self) -> String {
        select_all(self.clients.iter().map(|(_, client)| client.terminated())).await.0
    }

    pub(super) fn check_not_terminated(&self) -> Result<(), Failure> {
        self.terminated().now_or_never().map_or(Ok(()), |reason| {
            Err(Failure::failed(reason)
                .hint("unwritten messages are still in the table, and no attempt was counted"))
        })
    }

    pub(super) async fn close(&self) {
        join_all(self.clients.iter().map(|(_, client)| client.close())).await;
    }
}

/// Lets crash tests shorten the maintenance interval.
#[cfg(feature = "failpoints")]
fn with_test_maintenance_interval(builder: RelayBuilder) -> RelayBuilder {
    let interval = std::env::var("POSTHASTE_TEST_UPKEEP_EVERY")
        .ok()
        .and_then(|text| crate::durations::parse(&text).ok());
    interval.into_iter().fold(builder, RelayBuilder::upkeep_every)
}
