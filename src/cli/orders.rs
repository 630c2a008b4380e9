//! The command lines of `zhit reload`, `zhit drain` and `zhit resume`.

use std::time::Duration;

use clap::Args;
use zhit_core::protocol::Timing;

use super::find::APART;
use super::flags::JsonArgs;
use super::hosts::{known_target, local_socket};
use super::values::{choice, pool_or_socket};
use super::{Command, ping, texts};
use crate::inspect::{PingOptions, Target};
use crate::layout::{Kind as _, Layout, Name, PlaceInCluster, Span, SpanOrZero, identify};
use crate::manage::{DrainOptions, Operation, ReloadOptions, Strictness};
use crate::runtime::RuntimePath;
use crate::term::Format;

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
#[command(after_help = texts::after_help("reload"), after_long_help = texts::after_long_help("reload"))]
pub(super) struct ReloadArgs {
    /// The hosts to reload, in this order [default: this host]
    #[arg(value_name = "HOST", value_parser = Name::read)]
    hosts: Vec<String>,
    /// Reload all hosts in turn, waiting for each host's trials to end
    ///
    /// The exit code is 3 if none of them has a worker, unless you add --layout-only.
    #[arg(long, conflicts_with = "hosts")]
    pub(super) all: bool,
    /// With --all: skip this host, for example because it is down (repeatable)
    #[arg(long, value_name = "HOST", value_parser = Name::read, value_delimiter = ',', requires = "all", conflicts_with = "hosts")]
    except: Vec<String>,
    /// Reread the layout, but replace only servers whose settings have changed
    ///
    /// Use this after you change guests, hosts or keys.
    #[arg(long)]
    layout_only: bool,
    /// Admit a release that can break callers, such as one that removes a method
    ///
    /// Otherwise a worker refuses a release that is incompatible with the one that serves, unless it is a rollback. The
    /// flag applies only to this reload, and the release must still pass its trial. See docs/interface.md.
    #[arg(long)]
    allow_breaking: bool,
    /// Reload only the workers and listeners of this pool [default: all, and the broker]
    ///
    /// For the private pool of a local zhit serve, you can name its socket, such as ./app.sock.
    #[arg(long, value_name = "NAME", value_parser = pool_or_socket)]
    pool: Option<String>,
    /// Also wait for trials, and exit with 3 if anything at all is left out
    ///
    /// By default, a reload tolerates a named host without a worker, and a drained host that is off unless the reload
    /// removed a key or a guest. It also tolerates a skipped private pool, unless that may still admit a removed guest,
    /// or no worker was reloaded and --layout-only is absent. Python's private pools never count.
    #[arg(long)]
    strict: bool,
    /// Succeed even if a process needs a restart, or something is left out
    #[arg(long, overrides_with = "strict")]
    no_strict: bool,
    /// How long to wait for each host [default: 1m]
    #[arg(long, value_name = "TIME", default_value = "1m", hide_default_value = true, value_parser = Span::read)]
    wait: Duration,
    /// How to print the result [default: text]
    #[arg(long, value_name = "FORMAT", default_value = "text", hide_default_value = true, value_parser = choice::<Format>())]
    format: Format,
    #[command(flatten)]
    json: JsonArgs,
}

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("drain"), after_long_help = texts::after_long_help("drain"))]
pub(super) struct DrainArgs {
    /// The host to drain [default: this host]
    #[arg(value_name = "HOST", value_parser = Name::read)]
    target: Option<String>,
    /// Drain the host even if that leaves a pool without slots
    #[arg(long)]
    force: bool,
    /// Exit with 3 if a zhit serve keeps running, or the drain cannot be saved; this is the default
    #[arg(hide_short_help = true, long)]
    strict: bool,
    /// Succeed even if a zhit serve keeps running, or the drain cannot be saved
    #[arg(long, overrides_with = "strict")]
    no_strict: bool,
    /// How long to wait for the running Hits [default: no limit]
    ///
    /// If Hits are still running after this time, the exit code is 3, and the host stays drained.
    #[arg(long, value_name = "TIME", value_parser = SpanOrZero::read)]
    wait: Option<Duration>,
    /// How to print the result [default: text]
    #[arg(long, value_name = "FORMAT", default_value = "text", hide_default_value = true, value_parser = choice::<Format>())]
    format: Format,
    #[command(flatten)]
    json: JsonArgs,
}

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("resume"), after_long_help = texts::after_long_help("resume"))]
pub(super) struct ResumeArgs {
    /// The drained host [default: this host]
    #[arg(value_name = "HOST", value_parser = Name::read)]
    target: Option<String>,
    /// How to print the result [default: text]
    #[arg(long, value_name = "FORMAT", default_value = "text", hide_default_value = true, value_parser = choice::<Format>())]
    format: Format,
    #[command(flatten)]
    json: JsonArgs,
}

pub(super) fn reload(
    place: PlaceInCluster,
    args: ReloadArgs,
    timing: Timing,
    layout: &Layout,
) -> Result<Command, String> {
    let mut hosts: Vec<String> = Vec::new();
    for host in args.hosts {
        let host = known_target(Target::host(host), &place, layout)?.host;
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    let names_hosts = !hosts.is_empty();
    if !names_hosts {
        hosts.push(place.host.clone());
    }
    for host in &args.except {
        known_target(Target::host(host.clone()), &place, layout)?;
    }
    let socket = local_socket(args.pool.as_deref(), &hosts, &place)?;
    let reload = ReloadOptions {
        hosts: (!args.all).then_some(hosts),
        names_hosts,
        except: args.except,
        strictness: match (args.strict, args.no_strict) {
            (true, _) => Strictness::Full,
            (_, true) => Strictness::Off,
            _ => Strictness::Default,
        },
        layout: layout.digest(),
        is_layout_only: args.layout_only,
        allows_breaking: args.allow_breaking,
        wait: args.wait,
    };
    let format = args.json.choose(Format::Json, args.format);
    let options = PingOptions {
        pool: args.pool,
        socket,
        ..options(place, None, format, timing, layout)?
    };
    Ok(Command::Manage(Operation::Reload(reload), options))
}

pub(super) fn drain(
    place: PlaceInCluster,
    args: DrainArgs,
    timing: Timing,
    layout: &Layout,
) -> Result<Command, String> {
    let drain = DrainOptions {
        is_forced: args.force,
        is_strict: !args.no_strict,
        python_pools: python_pools(&place),
        wait: args.wait,
    };
    let format = args.json.choose(Format::Json, args.format);
    let options = options(place, args.target, format, timing, layout)?;
    Ok(Command::Manage(Operation::Drain(drain), options))
}

/// Where Python applications run their pools if this machine's layout has hosts.
fn python_pools(place: &PlaceInCluster) -> Option<RuntimePath> {
    if place.cluster == APART {
        return None;
    }
    let given = place.is_given.then(|| place.host.clone());
    let identity = identify(APART, given, &Layout::default(), false);
    RuntimePath::from_env(APART, &identity.dir).ok()
}

pub(super) fn resume(
    place: PlaceInCluster,
    args: ResumeArgs,
    timing: Timing,
    layout: &Layout,
) -> Result<Command, String> {
    let format = args.json.choose(Format::Json, args.format);
    let options = options(place, args.target, format, timing, layout)?;
    Ok(Command::Manage(Operation::Resume, options))
}

fn options(
    place: PlaceInCluster,
    host: Option<String>,
    format: Format,
    timing: Timing,
    layout: &Layout,
) -> Result<PingOptions, String> {
    let target = host.map(|host| known_target(Target::host(host), &place, layout));
    Ok(PingOptions {
        target: target.transpose()?,
        format,
        ..ping::defaults(place, timing, layout)
    })
}
