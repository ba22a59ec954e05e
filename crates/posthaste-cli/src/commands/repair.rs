//! `posthaste cancel`, `retry`, `replay`, `redrive` and `discard`: select messages, confirm, and change them.

pub(super) mod batches;
pub(crate) mod help;
mod options;
pub(super) mod report;

use std::num::NonZeroUsize;

use indicatif::ProgressBar;
use posthaste::ops::{Action, Filter, Operations, Plan, Repair};

pub(super) use self::options::Options;
use self::report::Report;
use super::CommandFuture;
use super::filter::FilterArgs;
use super::message;
use crate::confirm;
use crate::database::{Database, Target};
use crate::failure::{Failure, note, warn};
use crate::numbers::at_least_one;
use crate::output::messages;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Select every message to which the command applies
    #[arg(long, conflicts_with = super::filter::FILTER)]
    all: bool,

    /// Change at most this many messages, the oldest that match
    #[arg(long, value_name = "N", value_parser = at_least_one, allow_hyphen_values = true)]
    limit: Option<NonZeroUsize>,

    #[command(flatten)]
    options: Options,

    #[command(flatten)]
    filter: FilterArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DiscardArgs {
    /// Select every dead message; the same as --all
    #[arg(long, conflicts_with = super::filter::FILTER)]
    all_dead: bool,

    #[command(flatten)]
    repair: Args,
}

impl From<DiscardArgs> for Args {
    fn from(DiscardArgs { all_dead, repair }: DiscardArgs) -> Self {
        Self { all: repair.all || all_dead, ..repair }
    }
}

pub(crate) fn run(target: &Target, action: Action, args: Args) -> CommandFuture<'_> {
    Box::pin(async move {
        let mut repair = Repair::new(action, Filter::from(args.filter));
        if repair.filter.is_empty() && !args.all {
            let hint = "give ids, a filter such as --aggregate or --event-type, or --all";
            return Err(Failure::bad_input("no messages are selected").hint(hint));
        }
        repair.limit = args.limit.map(NonZeroUsize::get);
        execute(&target.open().await?, &repair, &args.options).await
    })
}

pub(super) async fn execute(database: &Database, repair: &Repair, options: &Options) -> Result<(), Failure> {
    let mut plan = select(database, repair).await?;
    plan.skipped().iter().for_each(|skipped| note(&format!("{} {}", skipped.id, skipped.reason)));
    plan.warnings().iter().for_each(|warning| warn(warning));
    let report = Report::planned(repair, &plan);
    if options.dry_run {
        if confirm::is_interactive() && !options.json {
            preview(&plan);
        }
        report.print(options)?;
    } else {
        if repair.filter.ids.is_empty() && plan.total() > 0 && options.needs_confirmation() {
            ask(repair.action, &plan)?;
        }
        batches::run(&mut plan, report, options).await?;
        // Messages that wait for a failing target are ready in the table, so no filter selects them.
        if repair.action == Action::Retry {
            super::pause::end_backoff(&*database.admin).await;
        }
    }
    if plan.skipped().is_empty() { Ok(()) } else { Err(Failure::silent()) }
}

async fn select(database: &Database, repair: &Repair) -> Result<Plan, Failure> {
    // The spinner is drawn only on a terminal.
    let spinner = ProgressBar::new_spinner();
    let progress = |found| {
        spinner.set_message(format!("searching: {found} found"));
        spinner.tick();
    };
    let plan = Operations::new(database.admin.clone()).plan(repair, progress).await;
    spinner.finish_and_clear();
    Ok(plan?)
}

fn preview(plan: &Plan) {
    if !plan.sample().is_empty() {
        note(&message::table(plan.sample()).render(false));
    }
    if let more @ 1.. = plan.total() - plan.sample().len() as u64 {
        note(&format!("and {more} more"));
    }
}

fn ask(action: Action, plan: &Plan) -> Result<(), Failure> {
    preview(plan);
    let caution =
        if matches!(action, Action::Discard | Action::Purge) { " and cannot be undone" } else { "" };
    if confirm::ask(&format!("This will {} {}{caution}. Continue?", action.as_str(), messages(plan.total())))
    {
        return Ok(());
    }
    Err(Failure::failed("not confirmed; nothing was changed").hint("pass --yes to skip the question"))
}
