//! The jobs of one outbox.

use std::sync::Arc;

use crate::lease::Leaser;
use crate::maintenance::Maintenance;
use crate::ops::{DeadLetters, Destinations, Diagnostics, Inspector, Repair, Search, Statistics};
use crate::read::Reader;
use crate::schema::Schema;
use crate::settle::Settler;
use crate::table::Table;

pub(super) struct Jobs {
    pub(super) table: Arc<Table>,
    pub(super) schema: Schema,
    pub(super) leaser: Leaser,
    pub(super) reader: Reader,
    pub(super) settler: Settler,
    pub(super) maintenance: Arc<Maintenance>,
    pub(super) inspector: Arc<Inspector>,
    pub(super) statistics: Statistics,
    pub(super) search: Search,
    pub(super) dead_letters: Arc<DeadLetters>,
    pub(super) repair: Repair,
    pub(super) destinations: Destinations,
    pub(super) diagnostics: Diagnostics,
}

impl Jobs {
    pub(super) fn new(table: Arc<Table>) -> Self {
        let inspector = Arc::new(Inspector::new(table.clone()));
        let dead_letters = Arc::new(DeadLetters::new(table.clone(), inspector.clone()));
        Self {
            schema: Schema::new(table.clone()),
            leaser: Leaser::new(table.clone()),
            reader: Reader::new(table.clone()),
            settler: Settler::new(table.clone()),
            maintenance: Arc::new(Maintenance::new(table.clone())),
            statistics: Statistics::new(table.clone(), inspector.clone()),
            search: Search::new(table.clone(), inspector.clone()),
            repair: Repair::new(table.clone(), inspector.clone(), dead_letters.clone()),
            destinations: Destinations::new(table.clone()),
            diagnostics: Diagnostics::new(table.clone()),
            table,
            inspector,
            dead_letters,
        }
    }
}
