//! Finds the positions of values in a layout's text, which `serde_yaml` reports only in its own errors.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use zhit_core::text::TextPosition;

use crate::os::libyaml::{self, EventKind};

/// All values of a text. They refer to each other by index, so aliases are never expanded.
#[derive(Default)]
pub(super) struct Positions {
    values: Vec<Value>,
    documents: Vec<usize>,
}

struct Value {
    position: TextPosition,
    /// For an alias, the value of its anchor. Otherwise the value itself.
    target: usize,
    /// Only a scalar has a text.
    text: Option<Rc<str>>,
    /// By key, or by index in a list.
    children: BTreeMap<Rc<str>, usize>,
}

/// A list or mapping whose end has not been read yet.
struct Parent {
    index: usize,
    is_list: bool,
    /// The key whose value comes next.
    key: Option<Rc<str>>,
}

impl Positions {
    pub(super) fn new(text: &str) -> Self {
        let mut all = Self::default();
        let mut anchors = HashMap::new();
        let mut parents: Vec<Parent> = Vec::new();
        for event in libyaml::parse(text) {
            let index = all.values.len();
            let mut value = Value {
                position: event.position,
                target: index,
                text: None,
                children: BTreeMap::new(),
            };
            match (&event.kind, event.anchor) {
                (EventKind::End, _) => {
                    parents.pop();
                    continue;
                }
                (EventKind::Alias, Some(name)) => value.target = anchors.get(&name).copied().unwrap_or(index),
                (_, Some(name)) => _ = anchors.insert(name, index),
                (_, None) => {}
            }
            if let EventKind::Scalar(text) = &event.kind {
                value.text = Some(text.as_str().into());
            }
            all.add(value, parents.last_mut());
            if matches!(event.kind, EventKind::List | EventKind::Mapping) {
                let is_list = matches!(event.kind, EventKind::List);
                parents.push(Parent {
                    index,
                    is_list,
                    key: None,
                });
            }
        }
        all
    }

    fn add(&mut self, value: Value, parent: Option<&mut Parent>) {
        let (index, target) = (self.values.len(), value.target);
        self.values.push(value);
        let Some(parent) = parent else {
            return self.documents.push(index);
        };
        let siblings = &mut self.values[parent.index].children;
        if parent.is_list {
            siblings.insert(siblings.len().to_string().into(), index);
        } else if let Some(key) = parent.key.take() {
            siblings.insert(key, index);
        } else {
            parent.key = Some(self.values[target].text.clone().unwrap_or_default());
        }
    }

    /// The position of the value under a path of keys. For an alias, that is its anchor, unless the anchor marks
    /// nothing. If the last keys are missing because the entry inherits them through a merge key, it is the entry's
    /// position.
    pub(super) fn of(&self, document: usize, path: &[String]) -> Option<TextPosition> {
        let mut value = &self.values[self.values[*self.documents.get(document)?].target];
        let mut position = None;
        for key in path {
            let Some(&child) = value.children.get(key.as_str()) else {
                return position;
            };
            position = Some(self.values[child].position);
            value = &self.values[self.values[child].target];
        }
        let is_null = matches!(value.text.as_deref(), Some("" | "~" | "null" | "Null" | "NULL"));
        position.map(|own| if is_null { own } else { value.position })
    }
}
