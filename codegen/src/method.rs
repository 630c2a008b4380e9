//! A method, and how its arguments travel.

use crate::types::Type;

/// A method of the server or of a class of handles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Method {
    /// The server's name for it, unique within its class.
    pub name: String,
    /// Its doc string, in the form of [`Description::doc`](crate::Description::doc).
    pub doc: Option<String>,
    /// The index of the class that declares it, or `None` for the server.
    pub class: Option<usize>,
    /// In the server's order, with unique names.
    pub parameters: Vec<Parameter>,
    /// `Any` if the server does not say.
    pub result: Type,
    /// Whether a C server streams output, which the caller downloads beside the result.
    pub sends_pieces: bool,
    /// Whether Python takes extra positional arguments. A call that has some must pass all of [`Method::positions`]
    /// by position, guarded by `names`.
    pub takes_more: bool,
    /// Whether Python takes extra arguments by name.
    pub takes_more_keywords: bool,
}

/// A parameter of a method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parameter {
    /// The server's name for it.
    pub name: String,
    /// Its type.
    pub kind: Type,
    /// Whether a call may omit it, which differs from passing null. A required one may follow an optional one.
    pub is_optional: bool,
    /// How its argument travels.
    pub passing: Passing,
    /// The narrower type that a C++ server accepts, if it differs from `kind`.
    pub accepted: Option<Accepted>,
}

/// The exact type of a parameter or field in C++, which has more kinds of integer and refuses null for most pointers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// Its type.
    pub kind: Type,
    /// Whether a call may omit it.
    pub is_optional: bool,
}

/// How an argument travels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passing {
    /// In `args`, guarded by the key `names`. It can be omitted only together with all later ones of this kind.
    Position,
    /// In `kwargs`, so that it may move, although the server would also take it by position.
    Name,
    /// In `kwargs`, as the server demands.
    Keyword,
}

impl Method {
    /// Returns the parameters that the server takes by position.
    pub fn positions(&self) -> impl Iterator<Item = &Parameter> {
        self.parameters.iter().filter(|one| one.passing != Passing::Keyword)
    }

    /// Returns the key `names` for a call without extra arguments. If it is empty, the call needs no such key.
    pub fn guarded_names(&self) -> Vec<&str> {
        let guarded = self.parameters.iter().filter(|one| one.passing == Passing::Position);
        guarded.map(|one| one.name.as_str()).collect()
    }

    /// Returns the index of the parameter that is uploaded. A call has at most one upload, so it passes any other
    /// `Stream` as bytes.
    pub fn upload(&self) -> Option<usize> {
        self.parameters
            .iter()
            .position(|one| *one.kind.required() == Type::Stream)
    }
}
