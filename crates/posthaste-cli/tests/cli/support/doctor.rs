//! Runs `doctor`, and applies its advice.

use serde_json::Value;

use super::Fixture;

pub(crate) struct Report(pub(crate) Vec<Value>);

/// Runs `doctor`, and checks its exit code and that every problem has a fix.
pub(crate) fn doctor(fixture: &Fixture, options: &str) -> Report {
    let result = fixture.run_line(&format!("doctor --json {options}"));
    let report: Value = serde_json::from_str(&result.stdout).unwrap_or_else(|_| panic!("{result:?}"));
    let findings = report["findings"].as_array().unwrap();
    assert!(findings.iter().all(|it| it["fix"].is_null() == (it["severity"] == "ok")), "{report}");
    let has_errors = findings.iter().any(|it| it["severity"] == "error");
    assert_eq!((result.code, report["ok"].as_bool()), (has_errors.into(), Some(!has_errors)), "{report}");
    Report(findings.clone())
}

impl Report {
    pub(crate) fn find(&self, check: &str, severity: &str) -> Option<&Value> {
        self.0.iter().find(|it| it["check"] == check && it["severity"] == severity)
    }

    /// Asserts that there is such a finding, and returns its message and fix.
    #[track_caller]
    pub(crate) fn expect(&self, check: &str, severity: &str) -> String {
        let Some(found) = self.find(check, severity) else {
            panic!("no {severity} for {check} in {:#?}", self.0)
        };
        format!("{}; {}", found["message"].as_str().unwrap(), found["fix"].as_str().unwrap_or_default())
    }
}

/// Asserts a finding, applies its fix, and asserts that the check then passes.
#[track_caller]
pub(crate) fn fix(db: &Fixture, options: &str, check: &str, severity: &str) {
    let finding = doctor(db, options).expect(check, severity);
    let fix = suggested_fix(&finding);
    match fix.strip_prefix("posthaste ") {
        Some(command) => drop(db.run_line(command).succeeded()),
        None => db.sql(fix),
    }
    doctor(db, options).expect(check, "ok");
}

/// The first statement that an error quotes in backticks.
pub(crate) fn suggested_fix(text: &str) -> &str {
    text.split('`').nth(1).unwrap_or_else(|| panic!("no fix in {text}"))
}
