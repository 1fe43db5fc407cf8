//! Reads the declarations of a library from its source.
//!
//! Whatever could declare a public name and is not understood causes a panic. So the lists are
//! never silently incomplete.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};
use quote::ToTokens;
use syn::{Attribute, Fields, Ident, ImplItem, Item, TraitItem, Type, UseTree, Visibility};

use crate::macros;
use crate::paths::{Name, Paths, ScopeId, Target};

/// Macros of other packages that declare no public name here.
const FOREIGN_MACROS: [&str; 3] = ["compile_error", "task_local", "thread_local"];

/// Adds the library whose `lib.rs` is in this folder.
pub(crate) fn read_library(paths: &mut Paths, name: &str, folder: &Path) {
    let module = paths.add_library(name);
    let mut reader =
        Reader { paths, macros: BTreeMap::new(), methods: Vec::new(), globs: Vec::new() };
    let place = Place { module, folder: folder.to_owned(), needs_feature: false, is_hidden: false };
    reader.items(&place, parse(&folder.join("lib.rs")));
    for (module, path) in &reader.globs {
        reader.paths.add_glob(*module, path);
    }
    reader.attach_methods();
}

fn parse(file: &Path) -> Vec<Item> {
    let text = fs::read_to_string(file).unwrap_or_else(|it| panic!("{}: {it}", file.display()));
    let tokens = text.parse().unwrap_or_else(|it| panic!("{}: {it}", file.display()));
    let parsed = syn::parse2::<syn::File>(without_bodies(tokens));
    parsed.unwrap_or_else(|it| panic!("{}: {it}", file.display())).items
}

/// Empties the bodies of functions, which would take most of the time to parse.
fn without_bodies(tokens: TokenStream) -> TokenStream {
    let (mut follows_fn, mut is_signature) = (false, false);
    let shorten = |token: TokenTree| {
        // The type of a function has no name after `fn`.
        is_signature |= follows_fn && matches!(token, TokenTree::Ident(_));
        follows_fn = matches!(&token, TokenTree::Ident(word) if word == "fn");
        match token {
            TokenTree::Group(group) if group.delimiter() == Delimiter::Brace => {
                let is_body = std::mem::take(&mut is_signature);
                let inner =
                    if is_body { TokenStream::new() } else { without_bodies(group.stream()) };
                Group::new(Delimiter::Brace, inner).into()
            }
            other => {
                is_signature &= !matches!(&other, TokenTree::Punct(it) if it.as_char() == ';');
                other
            }
        }
    };
    tokens.into_iter().map(shorten).collect()
}

/// Where an item stands.
#[derive(Clone)]
struct Place {
    module: ScopeId,
    /// The folder of the files of its submodules.
    folder: PathBuf,
    /// True in a module or an item that needs a feature.
    needs_feature: bool,
    /// True at an item with `#[doc(hidden)]`, but not inside it.
    is_hidden: bool,
}

/// A public method or constant, and the path of its type as its `impl` writes it.
struct Method {
    place: Place,
    of: Vec<String>,
    name: Name,
}

struct Reader<'a> {
    paths: &'a mut Paths,
    macros: BTreeMap<String, TokenStream>,
    methods: Vec<Method>,
    /// Each `pub use PATH::*`, with its module.
    globs: Vec<(ScopeId, Vec<String>)>,
}

impl Reader<'_> {
    fn items(&mut self, place: &Place, items: Vec<Item>) {
        for item in items {
            if let Some(place) = place.under(attributes(&item)) {
                self.item(&place, item);
            }
        }
    }

    fn item(&mut self, place: &Place, item: Item) {
        match item {
            Item::Const(it) => self.declare(place, &it.vis, &it.ident, Target::Leaf),
            Item::Fn(it) => self.declare(place, &it.vis, &it.sig.ident, Target::Leaf),
            Item::Static(it) => self.declare(place, &it.vis, &it.ident, Target::Leaf),
            Item::Type(it) => {
                let target = path_of(&it.ty).map_or(Target::Leaf, Target::Path);
                self.declare(place, &it.vis, &it.ident, target);
            }
            Item::Use(it) => self.import(place, &it.vis, Vec::new(), &it.tree),
            Item::Struct(it) => {
                let scope = self.declare_type(place, &it.vis, &it.ident);
                self.fields(place, scope, &it.fields, false);
            }
            Item::Enum(it) => {
                let scope = self.declare_type(place, &it.vis, &it.ident);
                for variant in &it.variants {
                    let inner = self.paths.add_scope(Some(scope));
                    self.member(place, scope, &variant.attrs, &variant.ident, Target::Scope(inner));
                    if let Fields::Named(_) = variant.fields {
                        self.fields(place, inner, &variant.fields, true);
                    }
                }
            }
            Item::Trait(it) => {
                let scope = self.declare_type(place, &it.vis, &it.ident);
                for item in &it.items {
                    let (attributes, name) = match item {
                        TraitItem::Const(it) => (&it.attrs, &it.ident),
                        TraitItem::Fn(it) => (&it.attrs, &it.sig.ident),
                        TraitItem::Type(it) => (&it.attrs, &it.ident),
                        other => unknown(other),
                    };
                    self.member(place, scope, attributes, name, Target::Leaf);
                }
            }
            Item::Impl(it) if it.trait_.is_none() => self.methods(place, &it.self_ty, &it.items),
            Item::Impl(_) => {}
            Item::ExternCrate(it) if !is_public(&it.vis) => {}
            Item::Mod(it) => self.module(place, it),
            Item::Macro(it) => self.expand(place, it),
            other => unknown(&other),
        }
    }

    fn declare(&mut self, place: &Place, visibility: &Visibility, name: &Ident, target: Target) {
        self.paths.add_name(place.module, place.name(name, target, is_public(visibility)));
    }

    fn declare_type(&mut self, place: &Place, visibility: &Visibility, name: &Ident) -> ScopeId {
        let scope = self.paths.add_scope(Some(place.module));
        self.declare(place, visibility, name, Target::Scope(scope));
        if is_public(visibility) {
            self.paths.add_public_type(scope);
        }
        scope
    }

    fn member(
        &mut self,
        place: &Place,
        scope: ScopeId,
        attributes: &[Attribute],
        name: &dyn ToString,
        target: Target,
    ) {
        if let Some(place) = place.under(attributes) {
            self.paths.add_name(scope, place.name(name, target, true));
        }
    }

    fn fields(&mut self, place: &Place, scope: ScopeId, fields: &Fields, of_variant: bool) {
        for (number, field) in fields.iter().enumerate() {
            // The dot tells a field from a method of the same name.
            let name = field.ident.as_ref().map_or_else(|| number.to_string(), Ident::to_string);
            if of_variant || is_public(&field.vis) {
                self.member(place, scope, &field.attrs, &format!(".{name}"), Target::Leaf);
            }
        }
    }

    fn methods(&mut self, place: &Place, of: &Type, items: &[ImplItem]) {
        for item in items {
            let (attributes, visibility, name) = match item {
                ImplItem::Const(it) => (&it.attrs, &it.vis, &it.ident),
                ImplItem::Fn(it) => (&it.attrs, &it.vis, &it.sig.ident),
                other => unknown(other),
            };
            if let Some(place) = place.under(attributes).filter(|_| is_public(visibility)) {
                let name = place.name(name, Target::Leaf, true);
                self.methods.push(Method { place, of: path_of(of).unwrap_or_default(), name });
            }
        }
    }

    /// Comes last, because an `impl` can stand before its type.
    fn attach_methods(self) {
        for Method { place, of, name } in self.methods {
            let Some(scope) = self.paths.resolve(place.module, &of) else {
                panic!("{}: import `{}` by its name", place.folder.display(), of.join("::"))
            };
            self.paths.add_name(scope, name);
        }
    }

    fn import(&mut self, place: &Place, vis: &Visibility, mut path: Vec<String>, tree: &UseTree) {
        let (last, name) = match tree {
            UseTree::Path(it) => {
                path.push(it.ident.to_string());
                return self.import(place, vis, path, &it.tree);
            }
            UseTree::Group(group) => {
                return group.items.iter().for_each(|it| self.import(place, vis, path.clone(), it));
            }
            UseTree::Name(it) if it.ident == "self" => (&it.ident, path[path.len() - 1].clone()),
            UseTree::Name(it) => (&it.ident, it.ident.to_string()),
            UseTree::Rename(it) => (&it.ident, it.rename.to_string()),
            UseTree::Glob(_) if is_public(vis) => return self.globs.push((place.module, path)),
            UseTree::Glob(_) => return,
        };
        path.push(last.to_string());
        self.paths.add_name(place.module, place.name(&name, Target::Path(path), is_public(vis)));
    }

    fn module(&mut self, place: &Place, item: syn::ItemMod) {
        let module = self.paths.add_scope(Some(place.module));
        self.declare(place, &item.vis, &item.ident, Target::Scope(module));
        let folder = place.folder.join(item.ident.to_string());
        let file = Some(folder.join("mod.rs")).filter(|file| file.exists());
        let file = file.unwrap_or_else(|| folder.with_extension("rs"));
        let items = item.content.map_or_else(|| parse(&file), |(_, items)| items);
        self.items(&Place { module, folder, ..*place }, items);
    }

    fn expand(&mut self, place: &Place, item: syn::ItemMacro) {
        if let Some(name) = item.ident {
            self.macros.insert(name.to_string(), item.mac.tokens);
            return;
        }
        let name = item.mac.path.segments.last().expect("a path has a name").ident.to_string();
        if FOREIGN_MACROS.contains(&name.as_str()) {
            return;
        }
        let Some(rules) = self.macros.get(&name) else { unknown(&item) };
        let tokens = macros::expand(rules.clone(), &item.mac.tokens);
        let file = tokens.and_then(|tokens| syn::parse2::<syn::File>(tokens).ok());
        self.items(place, file.unwrap_or_else(|| unknown(&item)).items);
    }
}

impl Place {
    /// The place inside an item with these attributes; none if only tests have the item.
    fn under(&self, attributes: &[Attribute]) -> Option<Self> {
        let mut place = self.clone();
        place.is_hidden = attributes.iter().any(|it| text_of(it) == "doc(hidden)");
        for attribute in attributes.iter().filter(|it| it.path().is_ident("cfg")) {
            let condition = text_of(attribute);
            if condition == "cfg(test)" || condition.starts_with("cfg(all(test,") {
                return None;
            }
            place.needs_feature |= condition.contains("feature") && !condition.contains("not(");
        }
        Some(place)
    }

    fn name(&self, name: &dyn ToString, target: Target, is_public: bool) -> Name {
        let Self { needs_feature, is_hidden, .. } = *self;
        Name { name: name.to_string(), target, is_public, needs_feature, is_hidden }
    }
}

/// What stands between the brackets of an attribute, without spaces.
fn text_of(attribute: &Attribute) -> String {
    attribute.meta.to_token_stream().to_string().replace(' ', "")
}

fn attributes(item: &Item) -> &[Attribute] {
    match item {
        Item::Const(it) => &it.attrs,
        Item::Enum(it) => &it.attrs,
        Item::Fn(it) => &it.attrs,
        Item::Impl(it) => &it.attrs,
        Item::Macro(it) => &it.attrs,
        Item::Mod(it) => &it.attrs,
        Item::Static(it) => &it.attrs,
        Item::Struct(it) => &it.attrs,
        Item::Trait(it) => &it.attrs,
        Item::Type(it) => &it.attrs,
        Item::Use(it) => &it.attrs,
        _ => &[],
    }
}

const fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

/// The path of a named type or of a trait object, without its arguments.
fn path_of(of: &Type) -> Option<Vec<String>> {
    let path = match of {
        Type::Path(it) => &it.path,
        Type::TraitObject(it) => match it.bounds.first()? {
            syn::TypeParamBound::Trait(bound) => &bound.path,
            _ => return None,
        },
        _ => return None,
    };
    Some(path.segments.iter().map(|segment| segment.ident.to_string()).collect())
}

fn unknown(item: &dyn ToTokens) -> ! {
    panic!("`public_paths` cannot tell which names this declares: {}", item.to_token_stream())
}
