//! Gives each method its name in Java.
//!
//! A derived class may hide a method with one of other types, which Java does not allow. The new method then gets a
//! separate name, such as `sizeInCircle`.

use std::collections::{HashMap, HashSet};

use super::code::members;
use crate::names::{Scope, camel, pascal};
use crate::{Description, Method, Parameter, Type};

/// A method, and its name in Java.
#[derive(Clone)]
pub(super) struct Slot<'a> {
    pub name: String,
    pub method: &'a Method,
}

pub(super) struct Slots<'a> {
    description: &'a Description,
    of_server: Vec<Slot<'a>>,
    /// Each class's methods come after those of its ancestors.
    of_classes: Vec<(usize, Slot<'a>)>,
    /// For each class, the method of the main interface that restores its handles.
    pub restorers: Vec<String>,
}

impl<'a> Slots<'a> {
    pub(super) fn new(description: &'a Description) -> Self {
        let mut scope = members(&["of", "later"]);
        let names = scope.take_all(description.methods.iter().map(|method| method.name.as_str()), camel);
        let pairs = names.into_iter().zip(&description.methods);
        let of_server = pairs.map(|(name, method)| Slot { name, method }).collect();
        let classes = Scope::default().take_all(description.classes.iter().map(|class| class.name.as_str()), pascal);
        let restorers = classes.iter().map(|class| scope.take(&format!("restore{class}")));
        let mut slots = Self {
            description,
            of_server,
            of_classes: Vec::new(),
            restorers: restorers.collect(),
        };
        slots.name_methods_of_classes(&classes);
        slots
    }

    fn name_methods_of_classes(&mut self, classes: &[String]) {
        let description = self.description;
        let mut scope = members(&["of", "close", "saveHandle"]);
        let mut order: Vec<_> = (0..description.classes.len()).collect();
        order.sort_by_cached_key(|class| description.lineage(*class).len());
        let mut seen = HashSet::new();
        let all = order.iter().flat_map(|class| &description.classes[*class].methods);
        let listed: Vec<_> = all
            .map(|method| method.name.as_str())
            .filter(|name| seen.insert(*name))
            .collect();
        let usual: HashMap<_, _> = listed
            .iter()
            .copied()
            .zip(scope.take_all(listed.iter().copied(), camel))
            .collect();
        for class in order {
            for method in &description.classes[class].methods {
                let usual = &usual[method.name.as_str()];
                let hidden = self
                    .of_classes
                    .iter()
                    .filter(|(owner, slot)| slot.method.name == method.name && description.is_a(class, *owner));
                let found = std::iter::once(usual)
                    .chain(hidden.map(|(_, slot)| &slot.name))
                    .find(|name| self.fits(class, method, name));
                let stem = if *usual == method.name {
                    usual.clone()
                } else {
                    camel(&method.name)
                };
                let separate = || scope.take(&format!("{stem}In{}", classes[class]));
                let name = found.cloned().unwrap_or_else(separate);
                self.of_classes.push((class, Slot { name, method }));
            }
        }
    }

    /// Whether a method can have this name without a conflict in any interface that inherits it.
    fn fits(&self, class: usize, method: &Method, name: &str) -> bool {
        let description = self.description;
        self.of_classes
            .iter()
            .filter(|(_, slot)| slot.name == name)
            .all(|(owner, slot)| {
                let is_narrower = match (method.result.required(), slot.method.result.required()) {
                    (Type::Handle(own), Type::Handle(other)) => {
                        description.is_a(class, *owner) && description.is_a(*own, *other)
                    }
                    _ => false,
                };
                let inherits_both = |heir| description.is_a(heir, class) && description.is_a(heir, *owner);
                (take_the_same(method, slot.method) && (is_narrower || method.result == slot.method.result))
                    || !(0..description.classes.len()).any(inherits_both)
            })
    }

    /// Returns one method for each name in the interface of the server or a class, including inherited ones.
    pub(super) fn offered_by(&self, owner: Option<usize>) -> Vec<Slot<'a>> {
        let Some(class) = owner else {
            return self.of_server.clone();
        };
        let running = self.description.methods_of(class);
        let mut found: Vec<Slot> = Vec::new();
        for slot in self.in_lineage(class) {
            match found.iter_mut().find(|other| other.name == slot.name) {
                Some(other) if !running.contains(&other.method) => other.method = slot.method,
                Some(_) => {}
                None => found.push(slot.clone()),
            }
        }
        found
    }

    /// Returns the owner's methods, and those that it could inherit from several bases, which Java would find
    /// ambiguous.
    pub(super) fn declared_by(&self, owner: Option<usize>) -> Vec<Slot<'a>> {
        let is_ambiguous = |name: &str| {
            owner.is_some_and(|class| {
                self.description.classes[class].bases.len() > 1
                    && self.in_lineage(class).filter(|slot| slot.name == name).count() > 1
            })
        };
        let mut slots = self.offered_by(owner);
        slots.retain(|slot| slot.method.class == owner || is_ambiguous(&slot.name));
        slots
    }

    fn in_lineage(&self, class: usize) -> impl Iterator<Item = &Slot<'a>> {
        let lineage = self.description.lineage(class);
        self.of_classes
            .iter()
            .filter(move |(owner, _)| lineage.contains(owner))
            .map(|(_, slot)| slot)
    }
}

/// Whether two methods have the same parameters in Java. A required parameter may have been renamed, but not moved.
fn take_the_same(one: &Method, other: &Method) -> bool {
    let is_same = |(own, theirs): (&Parameter, &Parameter)| {
        let is_renamed = !own.is_optional && other.parameters.iter().all(|any| any.name != own.name);
        own.kind == theirs.kind && own.is_optional == theirs.is_optional && (own.name == theirs.name || is_renamed)
    };
    (one.parameters.len(), one.sends_pieces, one.takes_more)
        == (other.parameters.len(), other.sends_pieces, other.takes_more)
        && one.parameters.iter().zip(&other.parameters).all(is_same)
}
