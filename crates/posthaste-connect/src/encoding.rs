//! The encoding of text input. Only UTF-8 is supported.

use std::io;

/// Removes a UTF-8 byte order mark. The rest is not validated.
///
/// # Errors
/// The input is UTF-16 or UTF-32, judging by its byte order mark or by the zero bytes of its first characters.
pub fn without_bom(bytes: &[u8]) -> io::Result<&[u8]> {
    let encoding = match bytes {
        [0xEF, 0xBB, 0xBF, rest @ ..] => return Ok(rest),
        [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] | [1..=255, 0, 0, 0, ..] | [0, 0, 0, 1..=255, ..] => {
            "UTF-32"
        }
        [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] | [1..=255, 0, 1..=255, 0, ..] | [0, 1..=255, 0, 1..=255, ..]
        // An empty line, cut at its line feed.
        | [b'\r', 0, b'\n'] | [0, b'\n'] => "UTF-16",
        _ => return Ok(bytes),
    };
    Err(io::Error::other(format!("it is encoded as {encoding}; save it as UTF-8")))
}

/// Decodes UTF-8 with or without a byte order mark.
///
/// # Errors
/// The input has another encoding, which the error names if it can be recognized.
pub fn decode_text(bytes: &[u8]) -> io::Result<&str> {
    str::from_utf8(without_bom(bytes)?).map_err(|_| io::Error::other("it is not valid UTF-8"))
}
