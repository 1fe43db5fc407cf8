//! The expansion of `#[derive(Record)]`.

use proc_macro2::TokenStream;
use quote::{format_ident, quote};
use syn::Member;
use syn::ext::IdentExt as _;

use crate::input::{Body, Field, Input};

/// An estimate of how many fields fit into registers. Forced inlining makes the build longer, so
/// larger records and debug builds go without it.
const INLINED_FIELDS_MAX: usize = 6;

pub(crate) fn expand(input: &Input) -> TokenStream {
    let (api, stable_name) = (&input.attribute.api, &input.attribute.stable_name);
    let (family, view) = (input.family(), input.with_lifetime(&quote!('view)));
    let bounds = input.fields().map(|field| field.bound(api, None));
    let [encode, decode, heap] = match &input.body {
        Body::Struct(fields) => bodies_of_struct(input, fields),
        Body::Enum(variants) => bodies_of_enum(input, variants),
    };
    let elided = input.with_lifetime(&quote!('_));
    let (decode_into, versions) = (decode_into(input), versions(input));
    let is_small = input.fields().count() <= INLINED_FIELDS_MAX;
    let inline = if is_small {
        quote!(#[cfg_attr(not(debug_assertions), inline(always))])
    } else {
        quote!(#[inline])
    };
    quote! {
        const _: () = {
            #[allow(unused_imports)]
            use #api::{Ref as __Ref, derived::{Optional as __Optional, SerdeField as __SerdeField}};

            #[automatically_derived]
            impl #api::Record for #family
            where
                #(#bounds,)*
            {
                type View<'view> = #view;

                #[inline]
                fn encode(view: &#elided, out: &mut #api::derived::Vec<u8>) {
                    #encode
                }

                #inline
                fn decode<'view>(
                    input: &mut &'view [u8],
                ) -> ::core::result::Result<#view, #api::Malformed> {
                    #decode
                }

                #[inline]
                fn bytes_on_heap(view: &#elided) -> usize {
                    #heap
                }

                fn type_name(out: &mut #api::derived::String) {
                    out.push_str(#stable_name);
                }

                #decode_into
                #versions
            }
        };
    }
}

/// For a struct with fields, the function that overwrites each of them.
fn decode_into(input: &Input) -> Option<TokenStream> {
    let Body::Struct(fields) = &input.body else { return None };
    let (api, view) = (&input.attribute.api, input.with_lifetime(&quote!('view)));
    let members = fields.iter().map(|field| &field.member);
    let families = fields.iter().map(|field| &field.family);
    (!fields.is_empty()).then_some(quote! {
        #[inline]
        fn decode_into<'view>(
            view: &mut #view,
            input: &mut &'view [u8],
        ) -> ::core::result::Result<(), #api::Malformed> {
            #(<#families as #api::Record>::decode_into(&mut view.#members, input)?;)*
            ::core::result::Result::Ok(())
        }
    })
}

/// The functions that compare the type with a stored one.
fn versions(input: &Input) -> TokenStream {
    let api = &input.attribute.api;
    let (base_name, version) = (&input.attribute.base_name, input.attribute.version);
    let mut fields = Vec::new();
    match &input.body {
        Body::Struct(all) => fields_of(api, "{", all, &mut fields),
        Body::Enum(variants) => {
            for (place, (variant, all)) in variants.iter().enumerate() {
                let before = if place == 0 { '<' } else { '|' };
                fields_of(api, &format!("{before}{variant}{{"), all, &mut fields);
            }
            fields.push(quote!(out.push_str(">");));
        }
    }
    let earlier = match &input.attribute.was {
        Some(was) => quote!(#api::conversion::through::<#was, Self>(version, fields)),
        None => quote!(::core::option::Option::None),
    };
    quote! {
        fn type_fields(out: &mut #api::derived::String) {
            #(#fields)*
        }

        fn stored_type(
            stored: &mut #api::conversion::StoredType<'_>,
        ) -> ::core::option::Option<#api::conversion::Conversion> {
            #api::conversion::of_version::<Self>(stored, #base_name)
        }

        fn stored_version(
            version: u32,
            fields: &mut #api::derived::String,
        ) -> ::core::option::Option<#api::conversion::Conversion> {
            if version == #version {
                <Self as #api::Record>::type_fields(fields);
                return ::core::option::Option::Some(#api::conversion::Conversion::same::<Self>());
            }
            #earlier
        }
    }
}

/// Writes the fields of a struct or a variant behind `before`, each with what its type consists of.
fn fields_of(api: &TokenStream, before: &str, fields: &[Field], out: &mut Vec<TokenStream>) {
    let mut before = before.to_owned();
    for Field { member, family, .. } in fields {
        let label = match member {
            Member::Named(name) => format!("{before}{}:", name.unraw()),
            Member::Unnamed(index) => format!("{before}{}:", index.index),
        };
        out.push(quote! {
            out.push_str(#label);
            <#family as #api::Record>::type_fields(out);
        });
        before = ",".to_owned();
    }
    let end = if fields.is_empty() { before + "}" } else { "}".to_owned() };
    out.push(quote!(out.push_str(#end);));
}

/// The bodies of `encode`, `decode` and `bytes_on_heap`.
fn bodies_of_struct(input: &Input, fields: &[Field]) -> [TokenStream; 3] {
    let (api, name) = (&input.attribute.api, &input.name);
    let members: Vec<_> = fields.iter().map(|field| &field.member).collect();
    let families: Vec<_> = fields.iter().map(|field| &field.family).collect();
    // A record has at least one byte, because otherwise the end of its batch could not be found.
    let (no_fields_out, no_fields_in) = if fields.is_empty() {
        (
            quote!(let _ = view; <() as #api::Record>::encode(&(), out);),
            quote!(<() as #api::Record>::decode(input)?;),
        )
    } else {
        (quote!(), quote!())
    };
    let encode = quote! {
        #no_fields_out
        #(<#families as #api::Record>::encode(&view.#members, out);)*
    };
    let decode = quote! {
        #no_fields_in
        ::core::result::Result::Ok(#name {
            #(#members: <#families as #api::Record>::decode(input)?,)*
        })
    };
    let heap = quote! {
        let _ = view;
        let fields: &[usize] =
            &[#(<#families as #api::Record>::bytes_on_heap(&view.#members),)*];
        fields.iter().sum()
    };
    [encode, decode, heap]
}

/// The same for an enum.
fn bodies_of_enum(input: &Input, variants: &[(syn::Ident, Vec<Field>)]) -> [TokenStream; 3] {
    let (api, name) = (&input.attribute.api, &input.name);
    let stable_name = &input.attribute.stable_name;
    let arms = variants.iter().enumerate().map(|(tag, (variant, fields))| {
        let tag = u8::try_from(tag).expect("an enum with more variants was refused");
        let members: Vec<_> = fields.iter().map(|field| &field.member).collect();
        let families: Vec<_> = fields.iter().map(|field| &field.family).collect();
        let names: Vec<_> = (0..fields.len()).map(|index| format_ident!("field_{index}")).collect();
        let encode = quote! {
            #name::#variant { #(#members: #names,)* } => {
                out.push(#tag);
                #(<#families as #api::Record>::encode(#names, out);)*
            }
        };
        let decode = quote! {
            #tag => #name::#variant {
                #(#members: <#families as #api::Record>::decode(input)?,)*
            }
        };
        let heap = quote! {
            #name::#variant { #(#members: #names,)* } => {
                let fields: &[usize] =
                    &[#(<#families as #api::Record>::bytes_on_heap(#names),)*];
                fields.iter().sum()
            }
        };
        (encode, (decode, heap))
    });
    let (encode, (decode, heap)): (Vec<_>, (Vec<_>, Vec<_>)) = arms.unzip();
    let encode = quote!(match view { #(#encode)* });
    let heap = quote!(match view { #(#heap)* });
    let otherwise = (variants.len() <= usize::from(u8::MAX)).then(|| {
        quote! {
            _ => return ::core::result::Result::Err(#api::Malformed::new(#stable_name)),
        }
    });
    let decode = quote! {
        ::core::result::Result::Ok(match <u8 as #api::Record>::decode(input)? {
            #(#decode,)*
            #otherwise
        })
    };
    [encode, decode, heap]
}
