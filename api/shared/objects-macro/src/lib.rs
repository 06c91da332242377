//! The attributes `json_object` and `json_view`. `kelson-objects` exports and describes them.

use heck::ToLowerCamelCase;
use proc_macro2::{Span, TokenStream};
use quote::quote;
use syn::ext::IdentExt;
use syn::{Attribute, Error, Field, GenericArgument, Ident, ItemStruct, LitStr, PathArguments, Type, parse_quote};

/// Turns the declaration of a struct into a JSON value with methods for the declared fields.
#[proc_macro_attribute]
pub fn json_object(module: proc_macro::TokenStream, item: proc_macro::TokenStream) -> proc_macro::TokenStream {
    let module = Some(TokenStream::from(module)).filter(|module| !module.is_empty()).into_iter();
    let root = quote!(::kelson_objects #(::#module)*);
    syn::parse(item).and_then(|item| expand(item, &root)).unwrap_or_else(Error::into_compile_error).into()
}

/// Derives `Default` and `Deserialize` by the conventions of Kubernetes' JSON.
#[proc_macro_attribute]
pub fn json_view(_: proc_macro::TokenStream, item: proc_macro::TokenStream) -> proc_macro::TokenStream {
    let mut view = syn::parse_macro_input!(item as ItemStruct);
    for field in view.fields.iter_mut().filter(|field| is_collection(&field.ty)) {
        field.attrs.push(parse_quote!(#[serde(deserialize_with = "::kelson_objects::null_default")]));
    }
    let bound = view.generics.lifetimes().map(|borrowed| format!("'de: {}", borrowed.lifetime));

    proc_macro::TokenStream::from(quote! {
        #[derive(Default, ::serde::Deserialize)]
        #[serde(rename_all = "camelCase", default #(, bound = #bound)*)]
        #view
    })
}

fn is_collection(declared: &Type) -> bool {
    let Type::Path(declared) = declared else { return false };
    let name = &declared.path.segments[0].ident;
    name == "Vec" || name == "BTreeMap" || declared.path.is_ident("StringMap")
}

/// `root` is the module whose values and traits the type stands on.
fn expand(declaration: ItemStruct, root: &TokenStream) -> syn::Result<TokenStream> {
    let ItemStruct { attrs, vis, ident, fields, .. } = declaration;
    let methods = fields.iter().map(|field| accessors(field, &vis, root)).collect::<syn::Result<TokenStream>>()?;

    Ok(quote! {
        #(#attrs)*
        #[repr(transparent)]
        #vis struct #ident(#root::private::Value);

        ::kelson_objects::implement_object!((#root) [] #ident);

        impl #ident {
            #methods
        }
    })
}

/// The getter of a field, and its setter (for a scalar) or its mutable reference (for all else).
fn accessors(field: &Field, vis: &syn::Visibility, root: &TokenStream) -> syn::Result<TokenStream> {
    let getter = field.ident.as_ref().ok_or_else(|| Error::new_spanned(field, "a field needs a name"))?;
    let name = getter.unraw().to_string();
    let key = renamed(&field.attrs)?.unwrap_or_else(|| name.to_lower_camel_case());
    let docs = field.attrs.iter().filter(|attribute| !attribute.path().is_ident("json"));
    let private = quote!(#root::private);
    let declared = &field.ty;

    let optional = argument_of_option(declared);
    let Some(result) = scalar_result(optional.unwrap_or(declared)) else {
        if optional.is_some() {
            return Err(Error::new_spanned(declared, "only a scalar can be an Option; others have `present()`"));
        }
        let mutable = Ident::new(&format!("{name}_mut"), Span::call_site());
        return Ok(quote! {
            #(#docs)*
            #[inline]
            #vis fn #getter(&self) -> &#declared {
                <#declared as #root::Object>::of(#private::member(&self.0, #key))
            }

            #[inline]
            #vis fn #mutable(&mut self) -> &mut #declared {
                <#declared as #root::Object>::of_mut(#private::member_mut(&mut self.0, #key))
            }
        });
    };

    let scalar = optional.unwrap_or(declared);
    let setter = Ident::new(&format!("set_{name}"), Span::call_site());
    let read = quote!(<#scalar as #root::Element>::read(#private::member(&self.0, #key)));
    let (result, read) = match optional {
        Some(_) => (quote!(Option<#result>), read),
        None => (result, quote!(#read.unwrap_or_default())),
    };
    Ok(quote! {
        #(#docs)*
        #[inline]
        #vis fn #getter(&self) -> #result {
            #read
        }

        #[inline]
        #vis fn #setter(&mut self, value: impl #root::Assignable<#scalar>) {
            #private::assign(&mut self.0, #key, value.into_member());
        }
    })
}

/// The key of `#[json("podCIDR")]`.
fn renamed(attributes: &[Attribute]) -> syn::Result<Option<String>> {
    let attribute = attributes.iter().find(|attribute| attribute.path().is_ident("json"));
    attribute.map(|attribute| Ok(attribute.parse_args::<LitStr>()?.value())).transpose()
}

fn argument_of_option(declared: &Type) -> Option<&Type> {
    let Type::Path(path) = declared else { return None };
    let segment = path.path.segments.last().filter(|segment| segment.ident == "Option")?;
    let PathArguments::AngleBracketed(arguments) = &segment.arguments else { return None };
    match arguments.args.first()? {
        GenericArgument::Type(argument) => Some(argument),
        _ => None,
    }
}

/// What the getter of a scalar returns.
fn scalar_result(declared: &Type) -> Option<TokenStream> {
    let Type::Path(path) = declared else { return None };
    match path.path.get_ident()?.to_string().as_str() {
        "String" => Some(quote!(&str)),
        "bool" | "i64" | "u64" | "f64" => Some(quote!(#declared)),
        _ => None,
    }
}
