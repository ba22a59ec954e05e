//! Appends labels to the name of a test. The function stays in place, and a test in a module of its name calls it.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Attribute, Error, Ident, ItemFn, Result};

/// The attributes that belong on the generated test.
const TEST_ATTRIBUTES: [&str; 7] =
    ["test", "ignore", "should_panic", "matrix", "needs", "tier", "slow_repeat"];

/// Refuses a label that nothing would select.
pub(crate) fn check(label: &Ident, known: &[&str]) -> Result<()> {
    if known.iter().any(|name| label == name) {
        return Ok(());
    }
    Err(Error::new(label.span(), format!("expected one of: {}", known.join(", "))))
}

/// Renames a test to `NAME::LABEL::LABEL…`.
pub(crate) fn append(mut function: ItemFn, labels: &[Ident]) -> Result<TokenStream> {
    let attributes = take_test_attributes(&mut function);
    if !attributes.iter().any(|attribute| is_named(attribute, "test")) {
        let message = "write this attribute above `#[test]`, or below `#[matrix]`";
        return Err(Error::new(function.sig.ident.span(), message));
    }

    let test = caller(&function, &attributes, labels, &TokenStream::new());
    let tests = module(&function.sig.ident, &test);
    Ok(quote! {
        #[allow(clippy::unwrap_used, reason = "the body of a test")]
        #function

        #tests
    })
}

pub(crate) fn take_test_attributes(function: &mut ItemFn) -> Vec<Attribute> {
    let is_for_test =
        |attribute: &mut Attribute| TEST_ATTRIBUTES.iter().any(|name| is_named(attribute, name));
    function.attrs.extract_if(.., is_for_test).collect()
}

/// A test at the path `LABEL::LABEL…` that calls the function.
pub(crate) fn caller(
    function: &ItemFn,
    attributes: &[Attribute],
    labels: &[Ident],
    argument: &TokenStream,
) -> TokenStream {
    let syn::Signature { ident: name, asyncness, output, .. } = &function.sig;
    let wait = asyncness.map(|_| quote!(.await));
    let parents = labels.iter().map(|_| quote!(super::));
    let (last, modules) = labels.split_last().expect("at least one label");

    let test = quote! {
        #(#attributes)*
        #asyncness fn #last() #output {
            #(#parents)* #name(#argument) #wait
        }
    };
    modules.iter().rev().fold(test, |content, label| module(label, &content))
}

/// A module that sees the names of its parent.
pub(crate) fn module(name: &Ident, content: &TokenStream) -> TokenStream {
    quote! {
        #[allow(unused_imports, unused_qualifications, reason = "generated code")]
        mod #name {
            use super::*;

            #content
        }
    }
}

/// Compares the last segment, so that `tokio::test` is a `test`.
fn is_named(attribute: &Attribute, name: &str) -> bool {
    attribute.path().segments.last().is_some_and(|segment| segment.ident == name)
}
