//! The attribute `tier`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::parse::{Parse, ParseStream};
use syn::{Error, Ident, Item, ItemMod, Result, Token, parenthesized};

use crate::labels;

/// The parts of `./test full` that select tests by a label.
pub(crate) const TIERS: [&str; 6] = ["extended", "slow", "features", "traces", "kafka", "cloud"];

pub(crate) struct Tier {
    label: Ident,
    exceptions: Vec<Ident>,
}

impl Parse for Tier {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let label = input.parse()?;
        labels::check(&label, &TIERS)?;

        let mut exceptions = Vec::new();
        if input.parse::<Option<Token![,]>>()?.is_some() {
            labels::check(&input.parse()?, &["except"])?;
            let names;
            parenthesized!(names in input);
            exceptions.extend(names.parse_terminated(Ident::parse, Token![,])?);
        }
        Ok(Self { label, exceptions })
    }
}

impl Tier {
    pub(crate) fn expand(self, item: Item) -> Result<TokenStream> {
        let Self { label, exceptions } = self;
        let tests = match item {
            Item::Fn(test) if exceptions.contains(&test.sig.ident) => quote!(#test),
            Item::Mod(topic) if exceptions.contains(&topic.ident) => quote!(#topic),
            Item::Fn(test) => labels::append(test, &[label])?,
            Item::Mod(ItemMod { attrs, ident, content: Some((_, items)), .. }) => {
                let labelled = labels::module(&label, &quote!(#(#items)*));
                let topic = labels::module(&ident, &labelled);
                quote!(#(#attrs)* #topic)
            }
            other => return Err(Error::new_spanned(other, "expected a test or an inline module")),
        };

        Ok(quote! {
            #tests

            #(
                #[cfg(test)]
                #[allow(unused_imports, reason = "makes a misspelled exception an error")]
                use self::#exceptions as _;
            )*
        })
    }
}
