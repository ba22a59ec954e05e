//! Parses the TOML file into entries with byte offsets. Errors give a line and column, and never quote a value.

use std::path::Path;
use std::{fs, io};

use posthaste_connect::{read_text, read_text_file};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::nearest::nearest;
use crate::failure::Failure;

const MAX_BYTES: usize = 1024 * 1024;

/// The name and contents of a configuration file.
#[derive(Debug)]
pub(crate) struct File {
    pub(super) name: String,
    /// Whether it was found in the working directory, as opposed to being named.
    pub(super) is_implicit: bool,
    text: String,
}

/// A value with its key.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    /// The names of the enclosing tables, followed by the key.
    pub(crate) path: Vec<String>,
    pub(crate) value: Value,
    /// The byte offset of the key.
    pub(crate) key_offset: usize,
    /// The byte offset of the value.
    pub(crate) value_offset: usize,
}

/// A TOML value of a supported type.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    Text(String),
    Number(String),
    Bool(bool),
    List(Vec<String>),
}

impl Value {
    /// The value in command-line syntax.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Text(text) | Self::Number(text) => text.clone(),
            Self::Bool(value) => value.to_string(),
            Self::List(items) => items.join(","),
        }
    }
}

impl Entry {
    /// The dotted path.
    pub(crate) fn name(&self) -> String {
        self.path.join(".")
    }
}

impl File {
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        Self::new(path.display().to_string(), false, read_text_file(path, MAX_BYTES))
    }

    /// Reads the file of the working directory from the handle whose permissions were checked.
    pub(super) fn read_implicit(name: &str, handle: fs::File) -> Result<Self, Failure> {
        Self::new(name.to_owned(), true, read_text(handle, MAX_BYTES))
    }

    fn new(name: String, is_implicit: bool, text: io::Result<String>) -> Result<Self, Failure> {
        let text = text.map_err(|error| {
            Failure::bad_input(format!("the configuration {name} cannot be read: {error}"))
        })?;
        Ok(Self { name, is_implicit, text })
    }

    #[cfg(test)]
    pub(crate) fn from_text(text: &str) -> Self {
        Self { name: "posthaste.toml".to_owned(), is_implicit: false, text: text.to_owned() }
    }

    /// All entries, in file order.
    pub(crate) fn entries(&self) -> Result<Vec<Entry>, Failure> {
        let table = DeTable::parse(&self.text).map_err(|error| {
            let offset = error.span().map_or(0, |span| span.start);
            self.error_at(offset, error.message())
        })?;
        let mut entries = Vec::new();
        self.collect_entries(&mut Vec::new(), table.get_ref(), &mut entries)?;
        entries.sort_by_key(|entry| entry.key_offset);
        Ok(entries)
    }

    fn collect_entries(
        &self,
        path: &mut Vec<String>,
        table: &DeTable<'_>,
        entries: &mut Vec<Entry>,
    ) -> Result<(), Failure> {
        for (key, value) in table {
            path.push(key.get_ref().to_string());
            let key_offset = key.span().start;
            match value.get_ref() {
                DeValue::Table(table) if *path == ["routes"] && is_unordered(table) => {
                    let text = "routes must be an array of tables, because their order matters";
                    return Err(self.error_at(key_offset, text).hint("start each route with [[routes]]"));
                }
                // An outbox may take all its settings from variables and defaults. An empty value counts as unset.
                DeValue::Table(table) if table.is_empty() && path.len() == 2 && path[0] == "outboxes" => {
                    let path = [&path[..], &["table".to_owned()]].concat();
                    let value = Value::Text(String::new());
                    entries.push(Entry { path, value, key_offset, value_offset: key_offset });
                }
                DeValue::Array(_) if *path == ["outboxes"] => {
                    return Err(self.error_at(key_offset, "outboxes must be a table of named outboxes").hint(
                        "write one [outboxes.NAME] table per outbox, or patterns as `outboxes` in [database]",
                    ));
                }
                DeValue::Table(table) => self.collect_entries(path, table, entries)?,
                DeValue::Array(array)
                    if array.iter().any(|item| matches!(item.get_ref(), DeValue::Table(_))) =>
                {
                    for (index, item) in array.iter().enumerate() {
                        let DeValue::Table(table) = item.get_ref() else {
                            let text = format!("{} mixes tables and values", path.join("."));
                            return Err(self.error_at(item.span().start, &text));
                        };
                        path.push(index.to_string());
                        self.collect_entries(path, table, entries)?;
                        path.pop();
                    }
                }
                _ => entries.push(Entry {
                    path: path.clone(),
                    value: self.value(path, value)?,
                    key_offset,
                    value_offset: value.span().start,
                }),
            }
            path.pop();
        }
        Ok(())
    }

    fn value(&self, path: &[String], value: &Spanned<DeValue<'_>>) -> Result<Value, Failure> {
        let unsupported = |kind: &str| {
            let text = format!("{} is {kind}; write a string, a number, or true or false", path.join("."));
            self.error_at(value.span().start, &text)
        };
        match value.get_ref() {
            DeValue::String(text) => Ok(Value::Text(text.to_string())),
            DeValue::Integer(number) if number.radix() == 10 => Ok(Value::Number(number.as_str().to_owned())),
            DeValue::Integer(_) => Err(unsupported("a non-decimal number")),
            DeValue::Float(number) => Ok(Value::Number(number.as_str().to_owned())),
            DeValue::Boolean(value) => Ok(Value::Bool(*value)),
            DeValue::Datetime(_) => Err(unsupported("a date")),
            DeValue::Table(_) => Err(unsupported("a table")),
            DeValue::Array(array) => {
                let items = array.iter().map(|item| match item.get_ref() {
                    DeValue::String(text) => Ok(text.to_string()),
                    DeValue::Integer(number) if number.radix() == 10 => Ok(number.as_str().to_owned()),
                    _ => Err(self.error_at(
                        item.span().start,
                        &format!("{} must be a list of strings", path.join(".")),
                    )),
                });
                Ok(Value::List(items.collect::<Result<_, _>>()?))
            }
        }
    }

    /// An error at a byte offset.
    pub(crate) fn error_at(&self, offset: usize, text: &str) -> Failure {
        let before = &self.text[..self.text.floor_char_boundary(offset)];
        let line = before.matches('\n').count() + 1;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        Failure::bad_input(text).at(format_args!("{}, line {line}, column {column}", self.name))
    }

    /// The error for an unknown key, with a suggestion.
    pub(crate) fn unknown_key<'a>(&self, entry: &Entry, known: impl IntoIterator<Item = &'a str>) -> Failure {
        let name = entry.name();
        self.error_at(entry.key_offset, &format!("there is no key {name}"))
            .suggest("key", nearest(&name, known))
    }
}

/// Whether a table has several entries that are not numbered like those of an array.
fn is_unordered(table: &DeTable<'_>) -> bool {
    let is_index = |key: &str| key.parse::<usize>().is_ok_and(|index| index.to_string() == key);
    table.len() > 1 && !table.keys().all(|key| is_index(key.get_ref()))
}
