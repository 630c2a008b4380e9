//! The queries that `ping`, `top`, `metrics` and the commands in `manage` share.
//!
//! | module | task |
//! |---|---|
//! | `inquirer`, `cluster` | send questions to brokers and slots, and wait for the answers |
//! | `inquiry` | records which question has which answer |
//! | `steps` | logs the questions and answers, for `-v` |
//! | `failure` | explains why no broker has answered |
//! | `failed_starts` | finds the Python pools that cannot start |
//! | `ready` | checks whether workers can serve, or waits until they can |
//! | `hosts`, `slots` | interpret and format the answers of brokers and slots |
//! | `pools` | sums up the pools of a host |
//! | `troubles` | describes what is wrong with workers and pools |

pub(crate) mod cluster;
mod failed_starts;
pub(crate) mod failure;
pub(crate) mod hosts;
pub(crate) mod inquirer;
pub(crate) mod inquiry;
pub(crate) mod pools;
pub(crate) mod ready;
pub(super) mod slots;
mod steps;
pub(super) mod streak;
pub(crate) mod troubles;
