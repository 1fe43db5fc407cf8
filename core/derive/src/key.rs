//! The expansion of `#[derive(Key)]`.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Error, Ident, Index, Result};

use crate::input::{Body, Field, Input};

/// Elements of the longest tuple for which the standard library implements `Copy` and `Debug`.
const TUPLE_MAX: usize = 12;

pub(crate) fn expand(input: &Input) -> Result<TokenStream> {
    let (api, name) = (&input.attribute.api, &input.name);
    let fields = match &input.body {
        Body::Struct(fields) => fields,
        Body::Enum(variants) => return of_variants(input, variants),
    };
    if fields.len() > TUPLE_MAX * TUPLE_MAX {
        return Err(Error::new_spanned(name, "too many fields for a key: nest some in a struct"));
    }
    let (family, view) = (input.family(), input.with_lifetime(&quote!('view)));
    let elided = input.with_lifetime(&quote!('_));
    let key = quote!(#api::Key);
    let bounds = fields.iter().map(|field| field.bound(api, Some(&key)));
    let members: Vec<_> = fields.iter().map(|field| &field.member).collect();
    let families: Vec<_> = fields.iter().map(|field| &field.family).collect();
    let (stored, places) =
        in_tuples(&families.iter().map(|it| quote!(<#it as #key>::Stored)).collect::<Vec<_>>());
    let (stores, _) = in_tuples(
        &families
            .iter()
            .zip(&members)
            .map(|(family, member)| quote!(<#family as #key>::store(&view.#member, arena)))
            .collect::<Vec<_>>(),
    );
    Ok(quote! {
        const _: () = {
            #[allow(unused_imports)]
            use #api::{Ref as __Ref, derived::{Optional as __Optional, SerdeField as __SerdeField}};

            #[automatically_derived]
            #[allow(unused_variables, clippy::unused_unit)]
            impl #key for #family
            where
                #(#bounds,)*
            {
                type Stored = #stored;

                #[inline]
                fn hash(view: &#elided, seed: u64) -> u64 {
                    #(let seed = <#families as #key>::hash(&view.#members, seed);)*
                    seed
                }

                #[inline]
                fn store(view: &#elided, arena: &mut #api::key::KeyArena) -> Self::Stored {
                    #stores
                }

                #[inline]
                fn load<'view>(
                    stored: &'view Self::Stored,
                    arena: &'view #api::key::KeyArena,
                ) -> #view {
                    #name { #(#members: <#families as #key>::load(&stored #places, arena),)* }
                }

                #[inline]
                fn matches(
                    stored: &Self::Stored,
                    view: &#elided,
                    arena: &#api::key::KeyArena,
                ) -> bool {
                    true #(&& <#families as #key>::matches(&stored #places, &view.#members, arena))*
                }
            }
        };
    })
}

/// The expansion for an enum without fields. Its key is that of the variant's position, which the
/// encoding has, too.
fn of_variants(input: &Input, variants: &[(Ident, Vec<Field>)]) -> Result<TokenStream> {
    let (api, name) = (&input.attribute.api, &input.name);
    if let Some((variant, _)) = variants.iter().find(|(_, fields)| !fields.is_empty()) {
        let message = "an enum is a key only if its variants have no fields: take a struct or a \
                       tuple as the key";
        return Err(Error::new_spanned(variant, message));
    }
    let names: Vec<_> = variants.iter().map(|(variant, _)| variant).collect();
    let places = (0..=u8::MAX).take(names.len());
    let (last, others) = names.split_last().expect("an enum without variants was refused");
    let places_of_others = (0..=u8::MAX).take(others.len());
    Ok(quote! {
        const _: () = {
            fn place(view: &#name) -> u8 {
                match view {
                    #(#name::#names {} => #places,)*
                }
            }

            #[automatically_derived]
            impl #api::Key for #name {
                type Stored = u8;

                #[inline]
                fn hash(view: &#name, seed: u64) -> u64 {
                    <u8 as #api::Key>::hash(&place(view), seed)
                }

                #[inline]
                fn store(view: &#name, _: &mut #api::key::KeyArena) -> u8 {
                    place(view)
                }

                #[inline]
                fn load<'view>(stored: &'view u8, _: &'view #api::key::KeyArena) -> #name {
                    match *stored {
                        #(#places_of_others => #name::#others {},)*
                        _ => #name::#last {},
                    }
                }

                #[inline]
                fn matches(stored: &u8, view: &#name, _: &#api::key::KeyArena) -> bool {
                    *stored == place(view)
                }
            }
        };
    })
}

/// The elements as a tuple, or as a tuple of tuples if one tuple cannot hold them, and the path to
/// each.
fn in_tuples(elements: &[TokenStream]) -> (TokenStream, Vec<TokenStream>) {
    if elements.len() <= TUPLE_MAX {
        let places = (0..elements.len()).map(|index| {
            let index = Index::from(index);
            quote!(.#index)
        });
        return (quote!((#(#elements,)*)), places.collect());
    }
    let groups = elements.chunks(TUPLE_MAX).map(|group| quote!((#(#group,)*)));
    let places = (0..elements.len()).map(|index| {
        let (group, place) = (Index::from(index / TUPLE_MAX), Index::from(index % TUPLE_MAX));
        quote!(.#group.#place)
    });
    (quote!((#(#groups,)*)), places.collect())
}
