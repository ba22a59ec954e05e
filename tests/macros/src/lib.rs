//! Attributes with which a test names its databases, its servers and its tier.
//!
//! Each attribute appends labels to the test's name, as in `a_replay_keeps_the_order::on_mysql::slow`. `./test` selects
//! tiers by these labels, and `.config/nextest.toml` provides the servers. Write the attributes above `#[test]`.

mod labels;
mod matrix;
mod tier;

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::punctuated::Punctuated;
use syn::{Error, Ident, ItemFn, Token, parse_macro_input};

/// `docs/contributing/writing-tests.md` describes these.
const NEEDS: [&str; 16] = [
    "postgres",
    "pooler",
    "mysql",
    "mariadb",
    "rabbitmq",
    "emulators",
    "python",
    "own_postgres",
    "own_pooler",
    "own_mysql",
    "own_mariadb",
    "own_nats",
    "own_redis",
    "own_rabbitmq",
    "private_postgres",
    "no_other_test",
];

/// Declares a test of the CLI on each named database. It replaces `#[test]`.
///
/// The function takes the `Engine`, or a fixture that `TYPE::on(engine)` creates. `fixture = NAME` selects another
/// constructor. A tier in front of parentheses applies to the databases in them.
///
/// ```text
/// #[matrix(sqlite, postgres, extended(mysql), slow(mariadb), fixture = bare_on)]
/// fn migrate_creates_the_tables(fixture: &Fixture) { … }
/// ```
#[proc_macro_attribute]
pub fn matrix(arguments: TokenStream, test: TokenStream) -> TokenStream {
    let mut matrix = matrix::Matrix::default();
    let parser = syn::meta::parser(|argument| matrix.add(&argument));
    parse_macro_input!(arguments with parser);

    matrix.expand(parse_macro_input!(test)).unwrap_or_else(Error::into_compile_error).into()
}

/// Names what one test needs, as in `#[needs(postgres, rabbitmq)]`.
#[proc_macro_attribute]
pub fn needs(arguments: TokenStream, test: TokenStream) -> TokenStream {
    let needs = parse_macro_input!(arguments with Punctuated::<Ident, Token![,]>::parse_separated_nonempty);
    if let Err(error) = needs.iter().try_for_each(|need| labels::check(need, &NEEDS)) {
        return error.into_compile_error().into();
    }

    let labels: Vec<_> = needs.iter().map(|need| format_ident!("needs_{need}")).collect();
    labels::append(parse_macro_input!(test), &labels).unwrap_or_else(Error::into_compile_error).into()
}

/// Puts a test, or an inline module of tests, in a tier, as in `#[tier(slow)]`.
///
/// A conformance macro repeats the attribute on each of its topics. There, `#[tier(slow, except(order, read))]` leaves
/// the named topics in the tier of their place.
#[proc_macro_attribute]
pub fn tier(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let tier = parse_macro_input!(arguments as tier::Tier);
    tier.expand(parse_macro_input!(item)).unwrap_or_else(Error::into_compile_error).into()
}

/// Repeats a blocking test in the slow tier, inside a wrapper function, as in `#[slow_repeat(through_branches)]`.
/// Write it below the other attributes of this crate.
#[proc_macro_attribute]
pub fn slow_repeat(wrapper: TokenStream, test: TokenStream) -> TokenStream {
    let wrapper = parse_macro_input!(wrapper as Ident);
    let test = parse_macro_input!(test as ItemFn);
    let name = &test.sig.ident;

    quote! {
        #test

        mod #name {
            mod #wrapper {
                #[test]
                fn slow() {
                    super::super::#wrapper(super::super::#name);
                }
            }
        }
    }
    .into()
}
