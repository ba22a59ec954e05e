//! The life of an outbox, from its installation to its removal. Each command runs as a role that has only the printed grants.

mod accounts;
mod ledger;
mod stages;
mod team;

use std::collections::BTreeSet;

use posthaste_test_macros::matrix;

use self::team::{Shape, Team};
use crate::no_server::help::listed_commands;
use crate::support::{Engine, bare_command, run};

type Stage = fn(&mut Team);

const STAGES: [(&str, Stage); 11] = [
    ("install", stages::install),
    ("develop", stages::develop),
    ("deliver", stages::deliver),
    ("partition", stages::partition),
    ("change", stages::change),
    ("roll back", stages::roll_back),
    ("move", stages::restore_elsewhere),
    ("repair", stages::repair),
    ("upgrade", stages::upgrade),
    ("age", stages::age),
    ("leave", stages::leave),
];

/// The commands that need no stage, each with the reason.
const EXEMPT: [(&str, &str); 6] = [
    ("adopt", "it needs the owner of the user's table; the tests in `adopt` forward through branches"),
    ("bench", "it uses tables of its own"),
    ("completions", "it takes no outbox"),
    ("demo", "it uses a database of its own"),
    ("help", "it takes no outbox"),
    ("init", "it does not connect; the tests in `init` use its file"),
];

/// Every command of the binary.
fn commands() -> BTreeSet<String> {
    let help = run(bare_command(&["--help"]), b"").succeeded();
    listed_commands(&help).into_iter().map(str::to_owned).collect()
}

fn live(engine: Engine, shape: Shape) {
    let mut team = Team::new(engine, shape);
    for (name, stage) in STAGES {
        eprintln!("stage: {name}");
        stage(&mut team);
        team.audit();
    }

    let mut covered = team.commands.take();
    covered.extend(EXEMPT.map(|(name, _)| name.to_owned()));
    assert_eq!(covered, commands(), "give each command a stage, or list it as exempt");
}

#[matrix(extended(mysql, mariadb), slow(sqlite, postgres))]
fn a_plain_outbox(engine: Engine) {
    live(engine, Shape::Plain);
}

#[matrix(postgres, slow(sqlite, mysql, mariadb))]
fn a_fanned_out_outbox(engine: Engine) {
    live(engine, Shape::FannedOut);
}

#[matrix(extended(sqlite), slow(postgres, mysql, mariadb))]
fn tenants_that_fan_out(engine: Engine) {
    live(engine, Shape::Tenants);
}
