//! The decisions by which workers keep one working broker per host: [`starter`] says when to start one, and [`detector`] whether the
//! current one hangs.

pub mod detector;
pub mod starter;
