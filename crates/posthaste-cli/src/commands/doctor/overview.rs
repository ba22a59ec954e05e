//! `posthaste doctor` for many outboxes. The destinations are checked once, and identical findings are merged.

use std::cmp::Reverse;
use std::io;

use posthaste::{Finding, Severity};
use serde_json::{Value, json};

use super::{
    Args, count, database, destinations, finding_json, reconcile, redact_finding, summary, table, totals,
};
use crate::commands::CommandFuture;
use crate::commands::relay::Plan;
use crate::config::Configuration;
use crate::failure::Failure;
use crate::outboxes::batch::{self, Batch, Missing, advice};
use crate::outboxes::{Outbox, Outboxes};
use crate::output::{Output, name_list};

/// A longer list of names is abbreviated where possible.
const MAX_LISTED: usize = 5;

struct Report {
    /// The findings of each outbox, with the unhealthy ones first.
    outboxes: Vec<(String, Vec<Finding>)>,
    /// The findings that are about no single outbox.
    shared: Vec<Finding>,
}

pub(crate) fn run_many<'a>(
    outboxes: &'a Outboxes,
    args: &'a Args,
    config: &'a Configuration,
) -> CommandFuture<'a> {
    Box::pin(async move {
        let outboxes = outboxes.with(args.settings.database_settings());
        let plan = Plan::new(&args.settings, config);
        let work = async |outbox: &Outbox| {
            let mut findings = database(&outbox.target, args).await;
            if let Ok(Err(failure)) = plan.as_ref().map(|plan| plan.check_route(&outbox.name)) {
                findings.push(Finding::error("routes", failure.text(), failure.hint_or("add a route")));
            }
            Ok(findings)
        };
        let (batch, destinations) =
            tokio::join!(batch::run(&outboxes, config, Missing::Report, work), destinations(&plan, config));
        let report = Report::new(batch, destinations, config);
        let printed = report.print(args.json, config);
        if count(report.findings(), Severity::Error) > 0 { Err(Failure::silent()) } else { Ok(printed?) }
    })
}

impl Report {
    fn new(
        batch: Result<Batch<Vec<Finding>>, Failure>,
        destinations: Vec<Finding>,
        config: &Configuration,
    ) -> Self {
        let error = |check, failure: Failure| {
            Finding::error(check, failure.text(), failure.hint_or("check the database and its URL"))
        };
        let (mut outboxes, mut shared) = (Vec::new(), Vec::new());
        match batch {
            Ok(batch) => {
                let fix = advice("run `posthaste migrate`", &[], config);
                shared.extend(batch.missing_text().map(|text| Finding::warning("outboxes", text, fix)));
                for outcome in batch.outcomes {
                    let findings =
                        outcome.result.unwrap_or_else(|failure| vec![error("connection", failure)]);
                    outboxes.push((outcome.name, findings));
                }
            }
            Err(failure) => shared.push(error("outboxes", failure)),
        }
        shared.extend(reconcile(destinations, outboxes.iter().flat_map(|(_, findings)| findings)));
        outboxes.iter_mut().flat_map(|(_, findings)| findings).chain(&mut shared).for_each(redact_finding);
        outboxes.sort_by_key(|(_, findings)| {
            Reverse((count(findings, Severity::Error), count(findings, Severity::Warning)))
        });
        Self { outboxes, shared }
    }

    fn findings(&self) -> impl Iterator<Item = &Finding> + Clone {
        self.outboxes.iter().flat_map(|(_, findings)| findings).chain(&self.shared)
    }

    fn print(&self, json: bool, config: &Configuration) -> io::Result<()> {
        let mut output = Output::new();
        if json {
            output.json(&self.json(config))?;
        } else {
            output.table(&table(&self.merged(config)))?;
            let noun = if self.outboxes.len() == 1 { "outbox" } else { "outboxes" };
            output.line(format_args!("\n{} {noun}: {}", self.outboxes.len(), summary(self.findings())))?;
        }
        output.finish()
    }

    fn json(&self, config: &Configuration) -> Value {
        let entry = |outbox: Option<&str>, finding: &Finding| {
            let mut entry = finding_json(finding);
            entry["outbox"] = json!(outbox);
            if let (Some(name), Some(fix)) = (outbox, &finding.fix) {
                entry["fix"] = json!(advice(fix, &[name], config));
            }
            entry
        };
        let (mut outboxes, mut findings) = (Vec::new(), Vec::new());
        for (name, own) in &self.outboxes {
            let mut outbox = totals(own.iter());
            outbox["name"] = json!(name);
            outboxes.push(outbox);
            findings.extend(own.iter().map(|finding| entry(Some(name), finding)));
        }
        findings.extend(self.shared.iter().map(|finding| entry(None, finding)));
        let mut report = totals(self.findings());
        (report["outboxes"], report["findings"]) = (outboxes.into(), findings.into());
        report
    }

    /// One finding for each distinct problem and for each passed check, with the most severe first.
    fn merged(&self, config: &Configuration) -> Vec<Finding> {
        let mut groups: Vec<(&Finding, Vec<&str>)> = Vec::new();
        for (name, findings) in &self.outboxes {
            for finding in findings {
                let is_same = |other: &Finding| match finding.severity {
                    Severity::Ok => other.severity == Severity::Ok && other.check == finding.check,
                    _ => other == finding,
                };
                match groups.iter_mut().find(|(other, _)| is_same(other)) {
                    Some((_, names)) if names.last() == Some(&name.as_str()) => {}
                    Some((_, names)) => names.push(name),
                    None => groups.push((finding, vec![name])),
                }
            }
        }
        let merge = |(finding, names): (&Finding, Vec<&str>)| {
            let subject = self.subject(finding.severity, &names);
            let mut merged = finding.clone();
            // The messages of passed checks describe one outbox each.
            let has_message = finding.severity != Severity::Ok || names.len() == 1;
            merged.message = if has_message {
                format!("{subject}: {}", advice(&finding.message, &names, config))
            } else {
                subject
            };
            merged.fix = finding.fix.as_deref().map(|fix| advice(fix, &names, config));
            merged
        };
        let mut merged: Vec<_> = groups.into_iter().map(merge).chain(self.shared.iter().cloned()).collect();
        merged.sort_by_key(|finding| Reverse(finding.severity));
        merged
    }

    /// Describes the outboxes that share a finding. Those with a problem can always be identified from it.
    fn subject(&self, severity: Severity, names: &[&str]) -> String {
        let total = self.outboxes.len();
        match severity {
            Severity::Error => names.join(", "),
            _ if names.len() <= MAX_LISTED => names.join(", "),
            _ if names.len() == total => format!("all {total} outboxes"),
            Severity::Ok => format!("{} of {total} outboxes", names.len()),
            _ if total - names.len() <= MAX_LISTED => {
                let all = self.outboxes.iter().map(|(name, _)| name.as_str());
                let others: Vec<_> = all.filter(|name| !names.contains(name)).collect();
                format!("all outboxes except {}", others.join(", "))
            }
            Severity::Warning => names.join(", "),
            _ => name_list(names, MAX_LISTED),
        }
    }
}
