//! Finds a `PublishError` inside another error.
//!
//! A downcast cannot see through a transparent wrapper, such as that of `anyhow`. But the wrapper forwards `source()`, so
//! a `PublishError` reports that call here. A marker among its sources would change what users get from `source()`.

use std::cell::RefCell;
use std::error::Error;

/// Ends the search in a chain of errors that has a cycle.
const MAX_SOURCES: usize = 100;

enum Search {
    Idle,
    Running,
    Found { rejection: Option<String> },
}

thread_local! {
    static SEARCH: RefCell<Search> = const { RefCell::new(Search::Idle) };
}

/// The sources of an error, from the outermost.
pub(super) fn sources<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(error.source(), |&source| source.source()).take(MAX_SOURCES)
}

/// The reason of the outermost `PublishError` in a chain, if that is a rejection.
pub(super) fn find_rejection(error: &(dyn Error + 'static)) -> Option<String> {
    SEARCH.set(Search::Running);
    sources(error).for_each(drop);

    match SEARCH.replace(Search::Idle) {
        Search::Found { rejection } => rejection,
        Search::Idle | Search::Running => None,
    }
}

/// Tells a running search that it has reached a `PublishError`. A rejection passes its reason.
pub(super) fn report(rejection: Option<&str>) {
    // The variable is unavailable while its thread ends, and no search runs then.
    let _ = SEARCH.try_with(|search| {
        let mut search = search.borrow_mut();
        if matches!(*search, Search::Running) {
            *search = Search::Found { rejection: rejection.map(str::to_owned) };
        }
    });
}
