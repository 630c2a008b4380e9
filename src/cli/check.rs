//! The command line of `zhit check`.

use std::path::PathBuf;

use clap::Args;

use super::roles::CheckOptions;
use super::{settings, shell, texts, values};
use crate::layout::{self, Layout, Place};

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("check"), after_long_help = texts::after_long_help("check"))]
pub(super) struct CheckArgs {
    /// The new layout; - means stdin
    #[arg(value_name = "FILE", value_parser = values::file())]
    file: PathBuf,
}

/// `now`: the current layout. `cluster`: the value of `--cluster`.
pub(super) fn options(
    place: Place,
    CheckArgs { file }: &CheckArgs,
    now: Layout,
    cluster: Option<String>,
) -> Result<CheckOptions, String> {
    let name = layout::name_of(file);
    let check = |layout: &Layout| {
        settings::check_layout(layout)?;
        let mut doubts = shell::check(layout, &place.host)?;
        doubts.extend(layout::sample_keys(layout));
        Ok(doubts)
    };
    let (layouts, doubts) = layout::parse_checked(&name, &layout::read_file(file)?, check)?;
    for doubt in doubts {
        crate::term::note(&format_args!("check: {doubt}"));
    }
    let is_choice = layouts.len() > 1 && place.layout.is_some();
    let cluster = cluster.or_else(|| is_choice.then(|| place.cluster.clone()));
    Ok(CheckOptions {
        next: layout::choose(&name, layouts, cluster.as_deref())?,
        file: name,
        place,
        now,
    })
}
