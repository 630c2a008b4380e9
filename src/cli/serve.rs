//! The command line of `zhit serve`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser as _};
use zhit_core::protocol::Timing;

use super::{Cli, CommandArgs, ListenArgs, WorkerArgs, convert};
use crate::layout::{Kind as _, Layout, Place, Span, SpanOrZero};
use crate::serve::{ServeOptions, private_pool};

#[derive(Debug, Args)]
pub(super) struct ServeArgs {
    #[command(flatten)]
    pub(super) worker: WorkerArgs,
    #[command(flatten)]
    listen: ListenArgs,
    /// How long a page waits for a slot [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = SpanOrZero::read)]
    wait: Option<Duration>,
    /// Deadline for each request [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = Span::read)]
    timeout: Option<Duration>,
    /// Restart the server when a file of its command changes
    #[arg(long)]
    reload: bool,
    /// Like --reload, and also watch this file or directory
    #[arg(long, value_name = "PATH")]
    watch: Vec<PathBuf>,
}

pub(super) fn options(
    place: Place,
    mut args: ServeArgs,
    timing: Timing,
    layout: &Layout,
) -> Result<ServeOptions, String> {
    let address = args.listen.listen.take().ok_or("add --listen PATH")?;
    let CommandArgs::Client(mut client) = Cli::parse_from(["zhit", "client"]).role else {
        return Err("cannot read the flags of the listener".to_owned());
    };
    client.listen = args.listen;
    client.framing = args.worker.framing;
    client.wait = args.wait.or(Some(Duration::from_secs(10)));
    client.timeout = args.timeout.or(Some(Duration::from_secs(30)));
    let mut listen = convert::listen(place.clone(), client, address, timing, layout)?;
    let is_private = args.worker.pool == "default";
    if is_private {
        args.worker.pool = private_pool(&listen.address);
    }
    listen.hit.pool.clone_from(&args.worker.pool);
    listen.pool = Some(args.worker.pool.clone());
    let files = args.worker.cmd.iter().map(PathBuf::from).filter(|word| word.is_file());
    let watched = (args.reload || !args.watch.is_empty()).then(|| {
        files
            .chain(args.watch)
            .filter_map(|path| std::path::absolute(path).ok())
            .collect()
    });
    if !args.worker.cmd.is_empty() {
        args.worker.server = true;
        args.worker.processes.get_or_insert(1);
    }
    Ok(ServeOptions {
        worker: convert::worker(place, args.worker, timing, layout)?,
        listen,
        is_private,
        watched,
    })
}
