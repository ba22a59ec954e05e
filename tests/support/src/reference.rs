//! The generated pages in `docs/reference/`. The test of a page builds it, and compares it with the checked-in file.

use std::path::{Path, PathBuf};

const UPDATE_VARIABLE: &str = "POSTHASTE_TEST_UPDATE_REFERENCE";

/// The path of a page of the manual.
pub fn manual_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs").join(name)
}

/// Fails unless the page consists of these Markdown blocks. If the update variable is set, it first writes the page.
pub fn assert_current(name: &str, blocks: &[String]) {
    let update = format!("{UPDATE_VARIABLE}=1 ./test reference_page");
    let expected = format!("<!-- Generated. To update it, run: {update} -->\n\n{}\n", blocks.join("\n\n"));

    let path = manual_path("reference").join(name);
    if std::env::var_os(UPDATE_VARIABLE).is_some() {
        std::fs::write(&path, &expected).unwrap();
    }

    let found = std::fs::read_to_string(path).unwrap_or_default();
    let difference = found.lines().zip(expected.lines()).find(|(found, expected)| found != expected);
    assert!(found == expected, "docs/reference/{name} is out of date; run {update}\n{difference:#?}");
}

pub fn table<const N: usize>(header: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut lines = vec![format!("| {} |", header.join(" | ")), format!("|{}", "---|".repeat(N))];
    for row in rows {
        let cells = row.map(|cell| cell.replace('|', r"\|"));
        lines.push(format!("| {} |", cells.join(" | ")));
    }
    lines.join("\n")
}

pub fn code(text: impl AsRef<str>) -> String {
    format!("`{}`", text.as_ref())
}

pub fn code_list(items: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    items.into_iter().map(code).collect::<Vec<_>>().join(", ")
}

/// Converts a help text to one line of Markdown that ends with a full stop or a colon.
pub fn prose(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let convert = |(index, part): (usize, &str)| {
        let is_code = index % 2 == 1;
        if is_code { code(part) } else { part.split(' ').map(mark_up).collect::<Vec<_>>().join(" ") }
    };

    let markdown: String = line.split('`').enumerate().map(convert).collect();
    if markdown.ends_with(['.', ':']) { markdown } else { markdown + "." }
}

/// Makes the name of a page a link. An option, or a word that Markdown could interpret, becomes code.
fn mark_up(word: &str) -> String {
    let bare = word.trim_start_matches('(').trim_end_matches(['.', ',', ';', ':', ')']);
    if let Some(page) = bare.strip_prefix("docs/") {
        return word.replacen(bare, &format!("[{page}](../{page})"), 1);
    }

    // Words in brackets are a note, as in "[MySQL]". Brackets inside a word are syntax.
    let has_syntax =
        bare.trim_matches(['[', ']']).contains(['*', '?', '_', '<', '[', ']', '\\', '/', '=', '~', '$']);
    let is_code = has_syntax || bare.starts_with('-') || bare.ends_with("[]");
    if is_code { word.replacen(bare, &code(bare), 1) } else { word.to_owned() }
}
