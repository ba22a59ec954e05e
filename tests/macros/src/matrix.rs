//! The attribute `matrix`.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::meta::ParseNestedMeta;
use syn::{Error, FnArg, Ident, ItemFn, Result, Type, TypeReference, parse_quote};

use crate::labels;
use crate::tier::TIERS;

#[derive(Default)]
pub(crate) struct Matrix {
    cases: Vec<Case>,
    constructor: Option<Ident>,
}

/// The test on one database.
struct Case {
    engine: TokenStream,
    labels: Vec<Ident>,
}

impl Matrix {
    /// Parses `DATABASE`, `TIER(DATABASE, …)` or `fixture = CONSTRUCTOR`.
    pub(crate) fn add(&mut self, argument: &ParseNestedMeta<'_>) -> Result<()> {
        let name = argument.path.require_ident()?;
        if name == "fixture" {
            self.constructor = Some(argument.value()?.parse()?);
            Ok(())
        } else if argument.input.peek(syn::token::Paren) {
            labels::check(name, &TIERS)?;
            argument.parse_nested_meta(|database| self.add_case(database.path.require_ident()?, Some(name)))
        } else {
            self.add_case(name, None)
        }
    }

    fn add_case(&mut self, database: &Ident, tier: Option<&Ident>) -> Result<()> {
        let variant = match database.to_string().as_str() {
            "sqlite" => quote!(Sqlite),
            "postgres" => quote!(Postgres),
            "mysql" => quote!(MySql),
            "mariadb" => quote!(MariaDb),
            _ => {
                return Err(Error::new(database.span(), "expected one of: sqlite, postgres, mysql, mariadb"));
            }
        };

        let mut labels = vec![format_ident!("on_{database}")];
        labels.extend(tier.cloned());
        self.cases.push(Case { engine: quote!(crate::support::Engine::#variant), labels });
        Ok(())
    }

    pub(crate) fn expand(&self, mut function: ItemFn) -> Result<TokenStream> {
        let mut attributes = labels::take_test_attributes(&mut function);
        attributes.push(parse_quote!(#[test]));

        let name = &function.sig.ident;
        if self.cases.is_empty() {
            return Err(Error::new(name.span(), "name at least one database in `#[matrix]`"));
        }
        let Some(FnArg::Typed(parameter)) = function.sig.inputs.first() else {
            return Err(Error::new(name.span(), "the test must take an `Engine` or a fixture"));
        };

        let tests = self.cases.iter().map(|case| {
            let argument = self.argument(&parameter.ty, &case.engine);
            labels::caller(&function, &attributes, &case.labels, &argument)
        });
        let tests = labels::module(name, &tests.collect());
        Ok(quote!(#function #tests))
    }

    /// The expression that creates the function's argument.
    fn argument(&self, parameter: &Type, engine: &TokenStream) -> TokenStream {
        let constructor = self.constructor.clone().unwrap_or_else(|| format_ident!("on"));
        match parameter {
            Type::Path(name) if name.path.is_ident("Engine") => engine.clone(),
            Type::Reference(TypeReference { mutability, elem, .. }) => {
                quote!(&#mutability <#elem>::#constructor(#engine))
            }
            fixture => quote!(<#fixture>::#constructor(#engine)),
        }
    }
}
