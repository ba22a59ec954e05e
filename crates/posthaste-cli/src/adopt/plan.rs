//! A validated adoption, and the SQL that carries it out.

use super::doubts;
use super::draft::{Backlog, Draft};
use super::expressions::Expressions;
use super::files::sql;
use super::health::{AdoptionHealth, has_routine};
use super::mapping::{Columns, Layout, Mapping};
use super::missed::Rows;
use super::obstacles::Obstacles;
use super::receipts::{Verdict, judge};
use super::registry::{Adoption, Skipped, VERSION, hash};
use super::removal::Removal;
use super::source::Source;
use super::statements::Statements;
use super::statuses::{CustomRows, overwriting_trigger};
use crate::database::Target;
use crate::database::dialect::{Dialect, owned};
use crate::database::session::Session;
use crate::failure::Failure;
use crate::output::counted;

pub(crate) struct Plan {
    /// The adopted table, for display.
    pub(crate) from: String,
    /// The outbox, for display.
    pub(crate) into: String,
    pub(crate) backlog: Backlog,
    /// The number of unsent rows.
    pub(crate) unsent: u64,
    /// How many of the unsent rows are dead letters.
    pub(crate) dead: u64,
    /// The number of forwarded rows whose marks are restored.
    pub(crate) lost_marks: u64,
    /// Whether the same triggers are already installed, and work.
    pub(crate) is_installed: bool,
    pub(crate) warnings: Vec<String>,
    /// When to stop the old relay.
    pub(crate) advice: &'static str,
    pub(super) adoption: Adoption,
    /// The query that counts the rows that stay behind, if the record of them must be renewed.
    pub(super) count_skipped: Option<String>,
    /// What may refuse to let the backlog be marked.
    pub(super) obstacle: Option<String>,
    /// What the unsent rows with a receipt are, if there are any.
    verdict: Option<Verdict>,
    earlier: Option<Adoption>,
    /// Whether the table had another name in the earlier adoption.
    is_renamed: bool,
    removal: Removal,
    dialect: Dialect,
    pub(super) sql: Statements,
    replaces_routine: bool,
}

impl Plan {
    /// Inspects the table and the outbox. Changes nothing.
    pub(crate) async fn new(
        session: &mut Session,
        target: &Target,
        from: &str,
        mapping: &Mapping,
        choice: Option<Backlog>,
        keep_rows: bool,
    ) -> Result<Self, Failure> {
        let dialect = session.dialect;
        let source = Source::inspect(session, target, from, mapping).await?;
        let expressions = Expressions { dialect, columns: &source.columns };

        let mut draft = Draft::load(session, &source.name).await?;
        let removal = Removal::find(session, &draft.adoption).await?;
        let obstacles = Obstacles::find(session, &source.name, &source.table, &source.columns).await?;

        draft.record_columns(&expressions, keep_rows);
        draft.record_leftovers(&obstacles, &source.table);
        let backlog = draft.choose_backlog(choice);
        let mut warnings = Vec::from_iter(draft.choose_id_prefix(session, &source.name, mapping));
        let verdict = judge(session, &mut draft, &expressions, &obstacles, choice, backlog).await?;
        warnings.extend(verdict.map(|it| it.warning().to_owned()));
        let Draft { mut adoption, earlier, state, is_renamed, .. } = draft;

        warnings.extend(source.check_safety(session, mapping, &obstacles, &adoption).await?);
        if adoption.sent_rows_at_start.is_none() && source.columns.status.is_some() {
            let rows = Rows::all(session, &adoption, &expressions);
            let sent = rows.count_sent_without_receipt(session).await?;
            if earlier.is_none() || !rows.has_custom_without_receipt(session).await? {
                adoption.sent_rows_at_start = Some(sent);
            }
        }
        let values = source.sql_values(session, &obstacles, &adoption, &mut warnings).await?;
        let recent = if mapping.has_go_outbox_status() { "NEW.status = 'pending'" } else { "TRUE" };

        let mut plan = Self {
            from: source.name.to_string(),
            into: session.own("").to_string(),
            backlog,
            unsent: 0,
            dead: 0,
            lost_marks: 0,
            is_installed: false,
            warnings,
            advice: advice(mapping.layout, adoption.marks_rows),
            // MySQL cannot replace a function while the trigger calls it.
            replaces_routine: dialect != Dialect::MySql || !has_routine(session, &adoption).await?,
            count_skipped: None,
            obstacle: obstacles.against_mark().cloned(),
            verdict,
            earlier,
            is_renamed,
            removal,
            adoption,
            dialect,
            sql: Statements::new(dialect, values, recent),
        };
        plan.examine_rows(session, &source, state, choice, mapping.layout).await?;
        Ok(plan)
    }

    /// Counts the rows that the table already has, and checks what would happen to them.
    async fn examine_rows(
        &mut self,
        session: &mut Session,
        source: &Source,
        state: Option<AdoptionHealth>,
        choice: Option<Backlog>,
        layout: Option<Layout>,
    ) -> Result<(), Failure> {
        let expressions = Expressions { dialect: self.dialect, columns: &source.columns };
        let is_undecided = choice.is_none() && !self.adoption.marks_rows;
        let is_working = !matches!(state, None | Some(AdoptionHealth::Broken(_)));

        let uncertain = self.spare_custom_statuses(session, &expressions, choice).await?;
        if self.adoption.last_id_at_import.is_none() {
            self.record_last_id(session, &source.columns).await?;
        }
        let is_repair = self.compare(session, state, &expressions, choice, uncertain.as_deref()).await?;
        self.survey(session, &source.columns, layout).await?;
        if self.backlog == Backlog::Import && self.unsent > 0 {
            self.record_last_id(session, &source.columns).await?;
        }

        if self.unsent > 0 && !is_repair {
            self.check_backlog(&expressions, is_working, is_undecided, layout)?;
        }
        if self.unsent > 1 && self.backlog == Backlog::Import {
            self.warnings
                .extend(doubts::order(session, &source.table, &expressions, self.sql.values()).await?);
        }
        Ok(())
    }

    /// Whether an earlier adoption has marked rows, to which the application may since have given a custom status.
    fn follows_marking(&self) -> bool {
        self.earlier.as_ref().is_some_and(|it| it.marks_rows && it.was_installed())
    }

    /// Leaves out the rows that may have got their custom status after they were sent. Returns the condition on them.
    async fn spare_custom_statuses(
        &mut self,
        session: &mut Session,
        row: &Expressions<'_>,
        choice: Option<Backlog>,
    ) -> Result<Option<String>, Failure> {
        let Some(earlier) = self.earlier.as_ref().filter(|_| self.follows_marking()) else { return Ok(None) };

        let custom = CustomRows::find(session, &self.adoption, earlier, row, self.verdict).await?;
        self.warnings.extend(custom.warnings(choice));
        if let Some(uncertain) = custom.uncertain.as_ref().filter(|_| choice.is_none()) {
            self.sql.restrict_import(&format!("NOT {uncertain}"));
        }
        Ok(custom.uncertain)
    }

    /// Records up to which key an import disturbs the order of the receipts.
    async fn record_last_id(&mut self, session: &mut Session, columns: &Columns) -> Result<(), Failure> {
        if columns.key.is_serial && columns.status.is_some() {
            let last = session.query(&self.sql.fill("SELECT max({key_name}) FROM {source}").concat()).await?;
            self.adoption.last_id_at_import = Some(last.concat().concat().parse().unwrap_or_default());
        }
        Ok(())
    }

    /// Decides what must change, given the state of the earlier adoption. Returns whether only the rows that the
    /// earlier adoption missed are imported.
    async fn compare(
        &mut self,
        session: &mut Session,
        state: Option<AdoptionHealth>,
        row: &Expressions<'_>,
        choice: Option<Backlog>,
        uncertain: Option<&str>,
    ) -> Result<bool, Failure> {
        let statements = [self.sql.fill(sql!(self.dialect, "drop_forward")), self.sql.triggers()].concat();
        self.adoption.fingerprint = hash(&statements.concat());

        let is_broken = matches!(state, Some(AdoptionHealth::Broken(_)));
        let is_repair = match self.earlier.clone().filter(|it| !is_broken && it.fingerprint != 0) {
            Some(earlier) => self.follow(session, &earlier, row, choice, uncertain).await?,
            None => false,
        };
        if !is_repair {
            self.settle_skipped(session, row, choice);
        }

        self.is_installed = matches!(state, Some(AdoptionHealth::Working | AdoptionHealth::Unverified(_)))
            && self.earlier.as_ref() == Some(&self.adoption)
            && overwriting_trigger(session, &self.adoption).await?.is_none();
        if !self.is_installed {
            self.warnings.extend(self.removal.warnings(&self.adoption.source(session)));
        }
        if let Some(AdoptionHealth::Duplicated(problem)) = state {
            self.warnings.push(format!("until this command replaces them, {problem}"));
        }
        Ok(is_repair)
    }

    /// Takes a working adoption of the table into account. Returns whether only the rows that it missed are imported.
    async fn follow(
        &mut self,
        session: &mut Session,
        earlier: &Adoption,
        row: &Expressions<'_>,
        choice: Option<Backlog>,
        uncertain: Option<&str>,
    ) -> Result<bool, Failure> {
        let dropped: Vec<_> =
            earlier.columns.iter().filter(|it| !self.adoption.columns.contains(it)).collect();
        if !dropped.is_empty()
            || earlier.fingerprint != self.adoption.fingerprint
                && earlier.version == VERSION
                && !self.is_renamed
        {
            let detail =
                if dropped.is_empty() { String::new() } else { format!(", and no longer use {dropped:?}") };
            self.warnings.push(format!("these options replace those of the earlier adoption{detail}"));
        }
        // Without a mark, a row whose receipt has expired looks unsent.
        let imports_all = match choice {
            Some(Backlog::Skip) => false,
            Some(Backlog::Import) => {
                self.adoption.marks_rows
                    || !earlier.imports_backlog
                    || earlier.skipped.is_some() && !self.adoption.forgets_rows()
            }
            None => self.adoption.marks_rows && !(self.adoption.forgets_rows() && earlier.imports_backlog),
        };
        if imports_all {
            return Ok(false);
        }
        self.backlog = Backlog::Skip;
        if !self.has_same_rows(earlier) {
            return Ok(false);
        }
        let missed = Rows::all(session, &self.adoption, row).missed(session, uncertain).await?;
        let Some(missed) = missed else { return Ok(false) };
        let count = missed.count + if choice.is_some() { missed.uncertain } else { 0 };
        if count == 0 {
            return Ok(false);
        }

        let verb = if count > missed.count { "may never have reached" } else { "never reached" };
        let problem = format!("{} {verb} the outbox", counted(count, "row"));
        match (missed.condition, choice) {
            (_, Some(Backlog::Skip)) => {
                self.warnings.push(format!("{problem}, and --no-backlog leaves them unpublished"));
                // This value differs from the earlier record, so the adoption is repeated and counts the skipped rows
                // again.
                let rows = count + earlier.skipped.map_or(0, |it| it.rows);
                self.adoption.skipped = Some(Skipped { rows, last_id: None });
            }
            (None, _) => self.warnings.push(format!(
                "{problem}, and nothing tells them from those that were skipped; pass --backlog or --no-backlog"
            )),
            (Some(condition), _) => {
                self.warnings.push(format!("{problem}; they follow the newer rows, possibly out of order"));
                let is_missed = format!("{} AND {condition}", self.sql.fill("{is_traceable}").concat());
                self.sql.restrict_import(&is_missed);
                self.backlog = Backlog::Import;
            }
        }
        Ok(self.backlog == Backlog::Import)
    }

    /// Whether what an earlier adoption has recorded about the unsent rows still holds.
    fn has_same_rows(&self, earlier: &Adoption) -> bool {
        let this = &self.adoption;
        // A further sent value invalidates only a count of the skipped rows.
        let adds_values = !earlier.sent_values.is_empty()
            && earlier.sent_values.iter().all(|value| this.sent_values.contains(value))
            && earlier.skipped.is_none_or(|it| it.rows == 0 || it.last_id.is_some());
        let has_same_values = adds_values || earlier.sent_values == this.sent_values;

        (earlier.marks_rows, earlier.columns.last()) == (this.marks_rows, this.columns.last())
            && (earlier.version == 0 || earlier.sent_column == this.sent_column && has_same_values)
    }

    /// Decides which unsent rows `doctor` expects from now on. Missed rows become expected only by the user's choice.
    fn settle_skipped(&mut self, session: &Session, row: &Expressions<'_>, choice: Option<Backlog>) {
        let is_known = self
            .earlier
            .as_ref()
            .is_some_and(|it| self.has_same_rows(it) && (it.skipped.is_some() || it.imports_backlog));
        if self.backlog == Backlog::Import {
            self.adoption.skipped = None;
        } else if !is_known || choice == Some(Backlog::Skip) {
            self.count_skipped = Some(Rows::all(session, &self.adoption, row).skipped());
        }
    }

    /// Counts the backlog, and looks for signs of a mistake.
    async fn survey(
        &mut self,
        session: &mut Session,
        columns: &Columns,
        layout: Option<Layout>,
    ) -> Result<(), Failure> {
        let counts =
            "SELECT count(*), count(CASE WHEN {state} = -1 THEN 1 END) FROM {source} AS NEW WHERE {backlog}";
        let counts = session.query(&self.sql.fill(counts).concat()).await?.concat();
        [self.unsent, self.dead] = [0, 1].map(|index| counts[index].parse().unwrap_or_default());
        if let Some(lost_marks) = self.lost_marks_query("count(*)") {
            self.lost_marks = session.count(&lost_marks).await?;
        }

        let sent = self.sql.fill("SELECT 1 FROM {source} AS NEW WHERE {state} = 1 LIMIT 1").concat();
        let has_worked =
            self.follows_marking() && self.earlier.as_ref().is_some_and(|it| self.has_same_rows(it));
        if let Some(status) =
            columns.status.as_ref().filter(|_| self.unsent > 0 && layout.is_none() && !has_worked)
            && session.count(&sent).await? == 0
        {
            let column = self.dialect.quote(&status.column.name);
            let sql =
                self.sql.fill_with("SELECT DISTINCT {column} FROM {source} LIMIT 10", &[("column", &column)]);
            let found = session.query(&sql.concat()).await?.concat();
            let problem = format!("no row has the status in --sent-value; the statuses are {found:?}");
            let is_meant = |found: &String| {
                status.sent.iter().any(|it| it.eq_ignore_ascii_case(&self.dialect.literal(found)))
            };
            if found.iter().any(is_meant) {
                return Err(Failure::bad_input(problem).hint("match its upper and lower case"));
            }
            self.warnings.push(format!("{problem}, so all rows count as unsent"));
        }
        let leased = "SELECT count(*) FROM {source} AS NEW WHERE status = 'pending' AND lease_until > CURRENT_TIMESTAMP";
        if layout == Some(Layout::GoOutbox)
            && session.count(&self.sql.fill(leased).concat()).await.is_ok_and(|it| it > 0)
        {
            self.warnings.push(
                "a go-outbox relay holds leases; if it still runs, it can publish those rows too".to_owned(),
            );
        }
        if !columns.key.is_key && !self.adoption.keeps_rows {
            let name = &columns.key.name;
            self.warnings.push(format!(
                "old rows are deleted by {name:?}, which is not the primary key; it needs an index"
            ));
        }
        Ok(())
    }

    /// Refuses or warns about a backlog that cannot be handled safely. `is_undecided` means that neither the options
    /// nor the table show which rows were sent.
    fn check_backlog(
        &mut self,
        expressions: &Expressions<'_>,
        is_working: bool,
        is_undecided: bool,
        layout: Option<Layout>,
    ) -> Result<(), Failure> {
        match (is_undecided, layout, &self.earlier) {
            (true, None, None) => {
                return Err(Failure::bad_input(format!(
                    "{} has rows, and nothing tells whether they were sent",
                    self.from
                ))
                .hint(
                    "pass --status-column or --sent-at-column, --backlog to import all rows, or --no-backlog",
                ));
            }
            (true, _, Some(_)) if !is_working => {
                self.warnings.push(
                    "rows that were written without the trigger are imported only with --backlog".to_owned(),
                );
            }
            _ => {}
        }
        if self.backlog == Backlog::Skip {
            if self.adoption.marks_rows && self.count_skipped.is_none() {
                let warning = "unsent rows without a receipt may have been forwarded, so they are imported only with --backlog";
                self.warnings.push(warning.to_owned());
            }
            return Ok(());
        }
        if expressions.order().is_none() && expressions.columns.aggregate_id.is_some() {
            return Err(Failure::bad_input(format!("nothing tells the order of the rows in {}", self.from))
                .hint("pass --order-column, or --no-backlog"));
        }
        let is_loss_new =
            self.adoption.loses_marks && self.earlier.as_ref().is_some_and(|it| !it.loses_marks);
        if (is_loss_new || self.earlier.is_some() && self.adoption.may_stay_unmarked)
            && self.adoption.rows_outlive_receipts()
        {
            let warning = "an unsent row that is older than keep_idempotency_keys may have been published; to skip \
                           such rows, mark them as sent first";
            self.warnings.push(warning.to_owned());
        }
        if is_working {
            self.warnings
                .push("the table is already forwarded, so its backlog follows the newer rows".to_owned());
        }
        Ok(())
    }

    /// The statement that updates the record of an adoption whose triggers stay, if the record has changed.
    pub(super) fn update_record(&self, session: &Session) -> Option<String> {
        (self.earlier.as_ref() != Some(&self.adoption)).then(|| self.adoption.save(session))
    }

    /// Records the adoption, and creates everything but the triggers on the adopted table.
    pub(super) fn prepare(&self, session: &Session) -> Vec<String> {
        let dialect = self.dialect;
        let mut unfinished = self.adoption.clone();
        unfinished.fingerprint = 0;
        unfinished.is_repeated = self.earlier.as_ref().is_some_and(Adoption::was_installed);
        unfinished.version = self.earlier.as_ref().map_or(VERSION, |earlier| earlier.version);
        let mut statements = self.sql.create_registry();
        if self.replaces_routine {
            statements.extend(self.sql.fill(sql!(dialect, "enqueue")));
        }
        statements.extend(self.removal.drop_pruning());
        let can_restore_marks = !self.sql.fill("{is_reset}").is_empty();
        if self.adoption.has_prune_trigger(can_restore_marks) {
            let template = if dialect == Dialect::Sqlite && self.adoption.keeps_rows {
                include_str!("sqlite/keep_mark.sql")
            } else {
                sql!(dialect, "prune")
            };
            statements.extend([self.sql.fill(template), self.sql.revoke("{prune}")].concat());
        }
        let was_counted = self.earlier.as_ref().is_some_and(|it| it.sent_rows_at_start.is_some());
        if !was_counted && self.adoption.keeps_rows && self.adoption.sent_rows_at_start.is_some() {
            let is_repeated = self.earlier.is_some().to_string();
            statements
                .extend(self.sql.fill_with(sql!(dialect, "first_receipt"), &[("is_repeated", &is_repeated)]));
        }
        statements.push(unfinished.save(session));
        statements
    }

    /// Whether the import changes the rows of the adopted table.
    pub(crate) fn marks_rows(&self) -> bool {
        self.adoption.marks_rows
    }

    /// The query for the keys of the forwarded rows whose marks must be restored, if there are any.
    pub(super) fn list_lost_marks(&self) -> Option<String> {
        self.lost_marks_query("{key_literal}")
    }

    fn lost_marks_query(&self, result: &str) -> Option<String> {
        let query = format!("SELECT {result} FROM {{source}} AS NEW WHERE {{is_reset}} AND {{has_receipt}}");
        (self.verdict == Some(Verdict::LostMarks)).then(|| self.sql.fill(&query).concat())
    }

    /// Waits for open transactions on the adopted table, and keeps new ones out.
    pub(super) fn lock(&self, session: &Session, removal: &Removal) -> Vec<String> {
        let others = removal.other_tables(&self.adoption.source(session));
        let others: String = others.into_iter().map(|table| removal.write_lock(table) + ", ").collect();
        let template = match self.dialect {
            // Dropping a trigger needs this lock. Taking it later could deadlock with a producer that has read the table.
            Dialect::Postgres if self.earlier.is_some() => "LOCK TABLE {source} IN ACCESS EXCLUSIVE MODE",
            Dialect::Postgres => "LOCK TABLE {source} IN SHARE ROW EXCLUSIVE MODE",
            Dialect::MySql => {
                "LOCK TABLES {others}{source} WRITE, {source} AS NEW WRITE, {outbox} WRITE, {keys} WRITE, {registry} WRITE"
            }
            Dialect::Sqlite => "",
        };
        self.sql.fill_with(template, &[("others", &others)])
    }

    /// A script that does everything. Unlike the command, it imports the whole backlog while it holds the lock.
    pub(crate) async fn script(&self, session: &mut Session) -> Result<String, Failure> {
        let dialect = self.dialect;
        let may_have_custom_statuses =
            self.follows_marking() && self.adoption.marks_rows && self.adoption.expects_unmarked_rows();
        let import = match self.backlog {
            Backlog::Import if may_have_custom_statuses => self.sql.import_all_by_keys(session).await?,
            Backlog::Import => self.sql.import_all(),
            Backlog::Skip => Vec::new(),
        };

        let statements = [
            owned(dialect.settings()),
            session.select_database(),
            dialect.begin(),
            self.prepare(session),
            self.lock(session, &self.removal),
            import,
            self.removal.drop_forwarding(),
            self.sql.triggers(),
            vec![self.adoption.save(session)],
            dialect.end("COMMIT"),
        ];
        Ok(dialect.script(&statements.concat()))
    }
}

fn advice(layout: Option<Layout>, marks_rows: bool) -> &'static str {
    if marks_rows {
        "The old relay must stay stopped from the start of the import. Forwarded rows are marked as sent, so it would not publish them."
    } else if layout == Some(Layout::Debezium) {
        "Stop the connector once it has published the rows from before the adoption, and then start the relay. \
         Until it stops, the connector also publishes forwarded rows, with the same id."
    } else {
        "Stop the old relay before the adoption. Forwarded rows cannot be marked as sent, so it would publish them too."
    }
}
