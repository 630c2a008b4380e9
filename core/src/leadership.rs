//! How workers keep one working broker on each host: [`starter`] decides when to start one, and [`detector`] whether
//! the current one is hung.

pub mod detector;
pub mod starter;
