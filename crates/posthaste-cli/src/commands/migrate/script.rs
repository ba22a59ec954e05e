//! Rewrites printed SQL for tools that split it into statements, or that look for placeholders in it.
//!
//! This is not an SQL parser. It relies on the layout of our own scripts: a comment has a line of its own, a statement
//! or the delimiter of a routine's body ends its line, and a name contains no line break.

use std::fmt::Write;

/// Replaces the semicolons in comments, at which some tools would split a statement.
pub(super) fn without_semicolons_in_comments(script: &str) -> String {
    let lines =
        script.lines().map(|line| if is_comment(line) { line.replace(';', ",") } else { line.into() });
    lines.collect::<Vec<_>>().join("\n")
}

/// Removes the comments, and separates the statements by empty lines. No statement contains an empty line, and only a
/// MySQL procedure contains a semicolon.
pub(super) fn portable(script: &str, is_mariadb: bool) -> String {
    let mut lines = script.lines().filter(|line| !is_comment(line) && !line.trim().is_empty());
    let mut output = String::new();
    while let Some(line) = lines.next() {
        let mut until = |end: &str| lines.by_ref().take_while(|it| *it != end).collect::<Vec<_>>().join("\n");
        if line == "DELIMITER //" {
            output += &procedure(until("DELIMITER ;").trim_end_matches(" //"), is_mariadb);
        } else if let Some((head, tag)) = line.rsplit_once(' ').filter(|_| line.ends_with('$')) {
            let _ = write!(output, "{head} E'\n{}\n';", escaped(&until(&format!("{tag};"))));
        } else {
            output += line;
        }
        output += if output.ends_with(';') { "\n\n" } else { "\n" };
    }
    output
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with("--")
}

/// The content of a PostgreSQL escape string, without the characters that tools take for separators or placeholders.
fn escaped(body: &str) -> String {
    let quoted = body.replace('\\', r"\\").replace('\'', "''");
    quoted.replace(';', r"\x3B").replace('%', r"\x25").replace('?', r"\x3F")
}

fn procedure(create: &str, is_mariadb: bool) -> String {
    // Only MariaDB can create a procedure from a string. The meaning of a backslash in it would depend on sql_mode.
    if is_mariadb && !create.contains(['~', '\\']) {
        let literal = create.replace('\'', "''").replace(';', "~");
        return format!("EXECUTE IMMEDIATE REPLACE('{literal}', '~', X'3B');");
    }
    // The server ignores trailing semicolons, so a driver can send the statement with this delimiter.
    format!("DELIMITER ;;\n\n{create};;\n\nDELIMITER ;")
}
