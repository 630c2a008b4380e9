//! The command line of `zhit check`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use zhit_core::text::human::count;

use super::find::find_key;
use super::flags::JsonArgs;
use super::roles::CheckOptions;
use super::{settings, shell, texts, values};
use crate::layout::{self, Layout, PlaceInCluster};
use crate::listener::{TlsFiles, check_tls_files};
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
                     (counts), current (the file of the current layout), changes (a list of strings) and broker_outdated. Without \
                     a current layout, current and changes are null. If FILE is invalid, zhit only prints the error to stderr."
    )]
    #[arg(long, value_name = "FORMAT", default_value = "text", hide_default_value = true, value_parser = values::choice::<Format>())]
    format: Format,
    #[command(flatten)]
    json: JsonArgs,
}

/// `now` is the current layout, and `cluster` and `key` are the values of `--cluster` and `--key`.
pub(super) fn options(
    place: PlaceInCluster,
    CheckArgs { file, format, json }: &CheckArgs,
    now: Layout,
    cluster: Option<String>,
    key: Option<&Path>,
) -> Result<CheckOptions, String> {
    let is_current = file.is_none();
    let file = match (file, &place.layout) {
        (Some(file), _) => file,
        (None, Some(file)) if file.is_file() => file,
        (None, Some(_)) => return Err("cannot read the layout twice from a pipe: name it as FILE instead".to_owned()),
        (None, None) => return Err("no layout is in use: name the FILE to check, or set $ZHIT_LAYOUT".to_owned()),
    };
    let name = layout::name_of(file);
    let check = |layout: &Layout| {
        settings::check_layout(layout)?;
        layout::check_workers_start(layout)?;
        let mut doubts = shell::check(layout, &place.host)?;
        doubts.extend(layout::sample_keys(layout));
        doubts.extend(layout::odd_modes(layout));
        doubts.extend(layout::odd_programs(layout));
        Ok(doubts)
    };
    let (layouts, doubts) = layout::parse_checked(&name, &layout::read_file(file, "correct the path")?, check)?;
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
    let directory = place.layout_file().unwrap_or(file).parent().unwrap_or(Path::new(""));
    for layout in &next {
        for problem in unusable_files(layout, &place, key, directory) {
            crate::term::note(&format_args!("check: {problem}"));
        }
    }
    Ok(CheckOptions {
        next,
        file: name,
        is_current,
        format: json.choose(Format::Json, *format),
        place,
        now,
    })
}

/// Describes the key and TLS files that would keep this host's processes from starting with `layout`. `key` is the
/// value of `--key`, and relative paths begin in `directory`.
fn unusable_files(layout: &Layout, place: &PlaceInCluster, key: Option<&Path>, directory: &Path) -> Vec<String> {
    let given = place.is_given.then(|| place.host.clone());
    let host = layout::identify(&layout.cluster, given, layout, false).host;
    let is_listed = layout.hosts.contains_key(&host);
    // Operators also check layouts on their own machines, which need none of these files.
    if !is_listed && !layout.entries().is_empty() {
        return Vec::new();
    }
    let mut problems = Vec::from_iter(find_key(key, true, &host, layout).err());
    for (name, pool) in &layout.pools {
        let files = pool.listen.clone().and_then(|listen| listen.below(directory).tls);
        if let Some([certificate, key, clients]) = files
            && let Err(why) = check_tls_files(&TlsFiles {
                certificate,
                key,
                clients,
            })
        {
            problems.push(format!("the listener of pool {name} cannot start on {host}: {why}"));
        }
    }
    problems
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
            "broker_outdated": current.is_some() && is_outdated,
        });
        return crate::term::json::line(&object).trim_end().to_owned();
    }
    let contents = [count(hosts, "host"), count(pools, "pool"), count(guests, "guest")];
    let mut lines = vec![format!("{file} is valid: {}", contents.join(", "))];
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
