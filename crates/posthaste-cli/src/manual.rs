//! Where the manual is. Messages and alerts name its pages by paths that begin with `docs/`.

use std::path::PathBuf;

use posthaste::internal::escape::printable;

/// The section on the manual in `posthaste --help`.
pub(crate) const HELP: &str = "\
Manual (begin with docs/README.md):
  Debian package, image  /usr/share/doc/posthaste/docs
  tarball, checkout      docs, in the top directory
  wheel                  posthaste/docs, in Python's site-packages";

/// The places of the manual, relative to the directory of the binary. Those that are sure to match its version come first.
const DIRECTORIES: [&str; 5] = [
    // The unpacked tarball.
    "docs",
    // The wheel.
    "../docs",
    // The Debian package, and a tarball that is installed under a prefix.
    "../share/doc/posthaste/docs",
    // A checkout.
    "../../docs",
    // The image.
    "/usr/share/doc/posthaste/docs",
];

/// A page that tells our manual from another project's `docs`.
const OWN_PAGE: &str = "adr/lanes-and-leases.md";

/// The line of the help that says where this installation has the manual.
pub(crate) fn location() -> String {
    match find() {
        Some(directory) => format!("The manual is in {}", printable(&directory.to_string_lossy())),
        None => "The manual is in docs/ of the checkout or tarball that you installed from.".to_owned(),
    }
}

fn find() -> Option<PathBuf> {
    let binary = std::env::current_exe().ok()?.canonicalize().ok()?;
    let mut candidates = DIRECTORIES.iter().map(|directory| binary.with_file_name(directory));
    candidates.find(|directory| directory.join(OWN_PAGE).is_file())?.canonicalize().ok()
}
