//! The command line of `zhit check`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use zhit_core::text::human::count;

use super::flags::JsonArgs;
use super::roles::CheckOptions;
use super::{refusals, settings, shell, texts, values};
use crate::layout::{self, Layout, PlaceInCluster};
use crate::term::Format;

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("check"), after_long_help = texts::after_long_help("check"))]
pub(super) struct CheckArgs {
    /// The new layout; - means stdin [default: the layout in use]
    #[arg(value_name = "FILE", value_parser = values::file())]
    pub(super) file: Option<PathBuf>,
    #[arg(
        help = "How to print the result [default: text]",
        long_help = "How to print the result [default: text]\n\nThe JSON object has the keys kind (check), file, hosts, pools and guests \
                     (counts), current (the file of the current layout), changes (a list of strings), broker_outdated and \
                     refusals (a list of strings that say what would not start). Without a current layout, current and changes are \
                     null. If FILE is invalid, zhit only prints the error to stderr."
    )]
    #[arg(long, value_name = "FORMAT", default_value = "text", hide_default_value = true, value_parser = values::choice::<Format>())]
    format: Format,
    #[command(flatten)]
    json: JsonArgs,
    /// Exit with 0 even if a worker or listener would refuse to start
    ///
    /// Use it if this host doesn't run those processes, or if their flags override the layout.
    #[arg(long)]
    no_strict: bool,
}

/// `now` is the current layout, and `cluster` and `key` are the values of `--cluster` and `--key`.
pub(super) fn options(
    place: PlaceInCluster,
    args: &CheckArgs,
    now: Layout,
    cluster: Option<String>,
    key: Option<&Path>,
) -> Result<CheckOptions, String> {
    let is_current = args.file.is_none();
    let file = match (&args.file, &place.layout) {
        (Some(file), _) => file,
        (None, Some(file)) if file.is_file() => file,
        (None, Some(_)) => return Err("cannot read the layout twice from a pipe: name it as FILE instead".to_owned()),
        (None, None) => return Err("no layout is in use: name the FILE to check, or set $ZHIT_LAYOUT".to_owned()),
    };
    let name = layout::name_of(file);
    let check = |layout: &Layout| {
        settings::check_layout(layout)?;
        layout::check_writable_paths(layout)?;
        let mut doubts = shell::check(layout, &place.host)?;
        doubts.extend(refusals::missing_paths(layout, &place.host));
        doubts.extend(layout::sample_keys(layout));
        doubts.extend(layout::odd_modes(layout));
        doubts.extend(layout::odd_programs(layout));
        doubts.extend(layout::failing_on_stderr(layout));
        Ok(doubts)
    };
    let text = layout::read_file(file, "correct the path")?;
    let (layouts, doubts) = layout::parse_checked(&name, &text, check)?;
    let (_, mut refusals) = layout::parse_checked(&name, &text, |layout| Ok(layout::unsafe_pools(layout)))?;
    for doubt in doubts {
        crate::term::note(&format_args!("check: {doubt}"));
    }
    let is_choice = layouts.len() > 1 && place.layout.is_some();
    let cluster = cluster.or_else(|| is_choice.then(|| place.cluster.clone()));
    let next: Vec<Layout> = if cluster.is_none() && layouts.len() > 1 {
        layouts.into_values().collect()
    } else {
        vec![layout::choose(&name, layouts, cluster.as_deref())?]
    };
    // A new file will be installed in place of the current one.
    let installed = place.layout_file().unwrap_or(file);
    for layout in &next {
        refusals.extend(refusals::on_this_host(layout, &place, key, installed));
    }
    Ok(CheckOptions {
        next,
        file: name,
        is_current,
        format: args.json.choose(Format::Json, args.format),
        refusals,
        is_strict: !args.no_strict,
        place,
        now,
    })
}

/// Formats the result for a valid file. `is_outdated` is set if this host's broker is not using the current layout.
pub(super) fn report(options: &CheckOptions, is_outdated: bool) -> String {
    let CheckOptions {
        place,
        now,
        file,
        is_current,
        next,
        format,
        refusals,
        ..
    } = options;
    let total = |of: fn(&Layout) -> usize| next.iter().map(of).sum::<usize>() as u64;
    let hosts = total(|layout| layout.entries().len());
    let pools = total(|layout| layout.pools.len());
    let guests = total(|layout| layout.access.len());
    let current = place.layout.as_deref().map(layout::name_of);
    let changes: Vec<_> = next.iter().flat_map(|next| layout::changes(now, next)).collect();
    if *format == Format::Json {
        let object = json!({
            "kind": "check", "file": file, "hosts": hosts, "pools": pools, "guests": guests, "current": current,
            "changes": current.is_some().then_some(changes),
            "broker_outdated": current.is_some() && is_outdated, "refusals": refusals,
        });
        return crate::term::json::line(&object).trim_end().to_owned();
    }
    let contents = [count(hosts, "host"), count(pools, "pool"), count(guests, "guest")];
    let verdict = if options.fails() {
        "would not start in full"
    } else {
        "is valid"
    };
    let mut lines = vec![format!("{file} {verdict}: {}", contents.join(", "))];
    if next.len() > 1 {
        let clusters: Vec<&str> = next.iter().map(|layout| layout.cluster.as_str()).collect();
        lines.push(format!("it has {} clusters: {}", clusters.len(), clusters.join(", ")));
    }
    match &current {
        _ if *is_current => {}
        None => lines.push("there is no current layout to compare it with".to_owned()),
        Some(current) if changes.is_empty() => lines.push(format!("it is equivalent to {current}")),
        Some(current) => {
            lines.push(format!("changes to {current}:"));
            lines.extend(changes.iter().map(|change| format!("  {change}")));
        }
    }
    if current.is_some() && is_outdated {
        let text = "this host's broker still uses an earlier version of the current layout: run zhit reload, or send SIGHUP to the broker";
        lines.push(text.to_owned());
    }
    lines.join("\n")
}
