//! Mutation fuzzing for parsers.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// Byte sequences that commonly break parsers.
const PIECES: &[&[u8]] = &[
    b"\0",
    b"\"",
    b"\\",
    b"\\u0000",
    b"\\ud800",
    b"{",
    b"}",
    b"{{",
    b"[",
    b"]",
    b":",
    b",",
    b"=",
    b"/",
    b"//",
    b"@",
    b"?",
    b"&",
    b"#",
    b"%",
    b"%00",
    b"%ff",
    b"%2F",
    b"-",
    b"-1",
    b"0",
    b"1e999",
    b"18446744073709551616",
    b"null",
    b"true",
    b".",
    b"..",
    b"*",
    b"'",
    b"`",
    b" ",
    b"\n",
    b"\r",
    b"\t",
    b"\x1b[2J",
    b"\xff",
    b"\xc3",
    "é".as_bytes(),
    "\u{202e}".as_bytes(),
    "🦀".as_bytes(),
    "\u{feff}".as_bytes(),
];

/// Runs a test on valid inputs and on deterministic mutations of them. `POSTHASTE_TEST_DAMAGED` sets the number of
/// mutations (default: 3,000).
///
/// # Panics
/// If the test panics. The failing input is printed.
pub fn damaged(valid: &[&str], test: impl Fn(&[u8])) {
    let count =
        std::env::var("POSTHASTE_TEST_DAMAGED").ok().and_then(|count| count.parse().ok()).unwrap_or(3_000);
    let mut random = fastrand::Rng::with_seed(0x00da_3a9e);
    for seed in valid {
        run_case(&test, seed.as_bytes());
    }
    for _ in 0..count {
        run_case(&test, &mutate(valid, &mut random));
    }
}

/// Like [`damaged`], for string inputs.
///
/// # Panics
/// If the test panics. The failing input is printed.
pub fn damaged_text(valid: &[&str], test: impl Fn(&str)) {
    damaged(valid, |bytes| test(&String::from_utf8_lossy(bytes)));
}

fn run_case(test: &impl Fn(&[u8]), input: &[u8]) {
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| test(input))) {
        eprintln!("the input was \"{}\"", input.escape_ascii());
        resume_unwind(panic);
    }
}

fn mutate(valid: &[&str], random: &mut fastrand::Rng) -> Vec<u8> {
    let seed =
        |random: &mut fastrand::Rng| random.choice(valid).copied().unwrap_or_default().as_bytes().to_vec();
    let mut text = seed(random);
    for _ in 0..random.usize(1..5) {
        let (at, other) = (random.usize(0..=text.len()), random.usize(0..=text.len()));
        let (from, to) = (at.min(other), at.max(other));
        match random.u8(0..7) {
            0 => text.truncate(at),
            1 => drop(text.drain(from..to.min(from + 8))),
            2 => {
                let repeated = text[from..to].to_vec();
                text.splice(to..to, repeated);
            }
            3 => {
                let end = seed(random);
                text.truncate(at);
                text.extend(end.into_iter().skip(other));
            }
            4 if at < text.len() => text[at] = random.u8(..),
            _ => {
                drop(text.splice(at..at, random.choice(PIECES).copied().unwrap_or_default().iter().copied()));
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};
    use std::collections::HashSet;

    #[test]
    fn inputs_vary_and_panics_propagate() {
        let seen = RefCell::new(HashSet::new());
        super::damaged(&["a valid text", "another"], |input| {
            seen.borrow_mut().insert(input.to_vec());
        });
        assert!(seen.borrow().len() > 1_000, "{} distinct inputs", seen.borrow().len());
        let count = Cell::new(0);
        let caught = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            super::damaged_text(&["x"], |_| {
                count.set(count.get() + 1);
                assert!(count.get() < 10);
            });
        }));
        assert!(caught.is_err());
    }
}
