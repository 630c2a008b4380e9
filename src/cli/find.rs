//! Finds the host, the cluster, the layout and the key of this process.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use zhit_core::text::choice::nearest;
use zhit_core::text::without_secrets;

use super::PlaceArgs;
use crate::layout::{self, Layout, PlaceInCluster, Search};
use crate::net::Listing;
use crate::net::keys::{KeyPair, file as keys};
use crate::runtime;
use crate::runtime::Identity;

/// The name of the cluster, and of a client's pool, if neither a flag nor the layout sets one.
pub(super) const DEFAULT: &str = "default";

/// The cluster used for the pools that Python's `zhit.Pool` starts on a host of a real cluster. This separate cluster
/// has no layout, so it needs neither the host's key nor its port.
pub(super) const APART: &str = "zhit-py";

/// How long a command waits for the name server that lists hosts.
const LISTED_WITHIN: Duration = Duration::from_secs(3);

/// The shorter timeout that applies if this host has a broker. The broker also queries the name server, so waiting only
/// helps until the broker has received its first answer.
const LISTED_SOON: Duration = Duration::from_millis(200);

/// The host, cluster and layout of this process.
#[derive(Debug)]
pub(super) struct Location {
    pub(super) place: PlaceInCluster,
    /// Empty if there is no layout.
    pub(super) layout: Layout,
    /// Notes about the layout, to show to the user.
    pub(super) notes: Vec<String>,
    /// The reason why some hosts could not be looked up, if any.
    pub(super) unlisted: Option<String>,
}

impl Location {
    /// The location of a process without a layout. `serves` is set for a broker or a worker.
    pub(super) fn without_layout(args: &PlaceArgs, serves: bool) -> Self {
        let cluster = args.cluster.clone().unwrap_or_else(|| DEFAULT.to_owned());
        Self {
            place: place_in(cluster, args, &Layout::default(), serves),
            layout: Layout::default(),
            notes: Vec::new(),
            unlisted: None,
        }
    }

    /// The location of `zhit serve --kept`. If the layout has hosts, only its defaults are used.
    pub(super) fn of_python_pool(args: &PlaceArgs) -> Result<Self, String> {
        let file = args.layout.clone().or_else(|| layout::find().file);
        match file.map(|file| read(&file, args, &mut Vec::new())) {
            Some(Err(_)) => Ok(Self::apart(args, true)),
            Some(Ok(Some(layout))) if !(layout.hosts.is_empty() && layout.listings.is_empty()) => {
                let mut location = Self::apart(args, true);
                location.layout.timing = layout.timing;
                location.layout.client = layout.client;
                Ok(location)
            }
            _ => Self::find(args, true),
        }
    }

    /// The location of a server that asks its own pool. Its worker keeps running with the layout that it read earlier,
    /// so a file that has since become invalid must not stop the broadcast.
    pub(super) fn of_own_pool(args: &PlaceArgs) -> Result<Self, String> {
        Self::find(args, false).or_else(|why| {
            let file = args.layout.clone().or_else(|| layout::find().file);
            if file.is_none_or(|file| read(&file, args, &mut Vec::new()).is_ok()) {
                return Err(why);
            }
            let mut location = Self::without_layout(args, false);
            let why = without_secrets(&why);
            let note = format!("broadcast: cannot read the layout, so only this host is asked: {why}");
            location.notes.push(note);
            Ok(location)
        })
    }

    fn apart(args: &PlaceArgs, serves: bool) -> Self {
        let mut args = args.clone();
        args.cluster = Some(APART.to_owned());
        Self::without_layout(&args, serves)
    }

    /// The location for `zhit ping` and `zhit top`, which fall back to the pools in [`APART`] if there is nothing else
    /// to show.
    pub(super) fn to_show(args: &PlaceArgs) -> Result<Self, String> {
        let has_broker = |place: &PlaceInCluster, find: fn(&str, &str) -> _| matches!(find(&place.cluster, &place.dir), Ok(path) if matches!(runtime::expects_broker(&path), Ok(true)));
        let found = Self::find(args, false);
        let mut apart = Self::apart(args, false);
        if args.cluster.is_some() || !has_broker(&apart.place, runtime::RuntimePath::from_env) {
            return found;
        }
        let mut location = match found {
            Ok(location) => location,
            Err(why) => {
                apart.notes.push(why);
                return Ok(apart);
            }
        };
        let has_others = !location.place.lacks_key
            && location
                .layout
                .remotes()
                .keys()
                .any(|host| *host != location.place.host);
        if !has_others && !has_broker(&location.place, runtime::RuntimePath::for_client) {
            return Ok(apart);
        }
        let note = format!("your Python programs also have pools of their own; to see them, add --cluster {APART}");
        location.notes.push(note);
        Ok(location)
    }

    /// Determines the location of this process from its flags and the layout.
    ///
    /// # Errors
    /// If the layout or the key cannot be used.
    pub(super) fn find(args: &PlaceArgs, serves: bool) -> Result<Self, String> {
        if args.cluster.as_deref() == Some(APART) {
            return Ok(Self::without_layout(args, serves));
        }
        let mut search = Search::default();
        let file = args.layout.clone().or_else(|| {
            search = layout::find();
            search.file.take()
        });
        let mut notes = search.doubts;
        let layout = file
            .as_deref()
            .map(|file| read(file, args, &mut notes))
            .transpose()?
            .flatten();
        let (Some(file), Some(mut layout)) = (file, layout) else {
            return Ok(Self {
                notes,
                ..Self::without_layout(args, serves)
            });
        };
        let mut place = place_in(layout.cluster.clone(), args, &layout, serves);
        place.layout = Some(layout::absolute(file));
        let unlisted = add_listed(&mut layout, &place, serves);
        place.key = find_key(args.key.as_deref(), serves, &place.host, &layout)?;
        if let Some((_, key)) = &place.key {
            layout.add_own_host(&place.host, key.public());
        }
        if serves && layout.remotes().contains_key(&place.host) {
            // Ignore a failure here, because opening the directory will report the same error.
            let dir = runtime::RuntimePath::from_env(&place.cluster, &place.host).ok();
            notes.extend(dir.and_then(|dir| runtime::rivals(&dir)));
        }
        let mut others = layout.hosts.iter().filter(|(name, _)| **name != place.host);
        let has_others = others.any(|(_, host)| host.address.is_some()) || !layout.listings.is_empty();
        place.lacks_key = layout.is_closed() && place.key.is_none() && has_others;
        Ok(Self {
            place,
            layout,
            notes,
            unlisted: if serves { None } else { unlisted },
        })
    }

    /// Whether zhit may have missed a layout.
    pub(super) fn may_lack_layout(&self) -> bool {
        self.place.layout.is_none() && !self.notes.is_empty()
    }
}

/// Reads this cluster's layout from a file. Returns `None` if this is the configured file and it defines only other
/// clusters.
fn read(file: &Path, args: &PlaceArgs, notes: &mut Vec<String>) -> Result<Option<Layout>, String> {
    let name = layout::name_of(file);
    let (mut layouts, warnings) =
        layout::parse_stored(&name, &layout::read_file(file, "check --layout or $ZHIT_LAYOUT")?)?;
    let layout = match args.cluster.as_deref() {
        Some(cluster) if args.layout.is_none() => {
            let known: Vec<&str> = layouts.keys().map(String::as_str).collect();
            let hint = nearest(cluster, &known).filter(|nearest| *nearest != cluster);
            notes.extend(hint.map(|nearest| format!("{name} has no cluster {cluster}; did you mean {nearest}?")));
            layouts.remove(cluster)
        }
        cluster => Some(layout::choose(&name, layouts, cluster)?),
    };
    if layout.is_some() {
        notes.extend(warnings);
    }
    Ok(layout)
}

/// Adds the hosts that name servers list. If some remain unknown, returns the reason.
fn add_listed(layout: &mut Layout, place: &PlaceInCluster, serves: bool) -> Option<String> {
    if layout.listings.is_empty() {
        return None;
    }
    let find = if serves {
        runtime::RuntimePath::from_env
    } else {
        runtime::RuntimePath::for_client
    };
    // Ignore a failure here, because opening the directory will report the same error.
    let home = find(&place.cluster, &place.dir).ok()?;
    let timeout = match runtime::expects_broker(&home) {
        // A broker refreshes the host list periodically, and a worker does not need it.
        _ if serves => Duration::ZERO,
        Ok(false) => LISTED_WITHIN,
        _ => LISTED_SOON,
    };
    let mut why = None;
    for (entry, listing) in layout.listings.clone() {
        let records = listing.srv.unwrap_or_default();
        let keys = listing.keys;
        match (Listing { records, keys }).hosts(&home, timeout) {
            Ok(listed) => layout.set_listed(&entry, &listed, |_| false),
            Err(error) => {
                why = Some(format!(
                    "cannot find the hosts of {entry}: {error}; check srv in the layout, and the name server"
                ));
            }
        }
    }
    why
}

/// Identifies this process's host in the cluster. The key is left unset.
fn place_in(cluster: String, args: &PlaceArgs, layout: &Layout, serves: bool) -> PlaceInCluster {
    let Identity { host, dir } = layout::identify(&cluster, args.host.clone(), layout, serves);
    let mut place = PlaceInCluster {
        is_given: args.host.is_some(),
        possible_hosts: BTreeMap::new(),
        possible_records: Vec::new(),
        host,
        dir,
        cluster,
        layout: None,
        key: None,
        lacks_key: false,
    };
    if serves {
        place.expect_address(layout);
    }
    place
}

/// Finds the key for connections to other hosts, and its path. For brokers and workers, it must match the key that the
/// layout lists for their host.
pub(super) fn find_key(
    file: Option<&Path>,
    serves: bool,
    host: &str,
    layout: &Layout,
) -> Result<Option<(PathBuf, KeyPair)>, String> {
    if !layout.is_closed() {
        return Ok(None);
    }
    let keys = layout.hosts.get(host).map_or(&[][..], |host| &host.keys);
    let must_match = serves && !keys.is_empty();
    let found = match file {
        // A broker that this process starts may have another working directory.
        Some(file) => keys::read(file).map(|pair| Some((std::path::absolute(file).unwrap_or(file.to_owned()), pair))),
        None => keys::find(must_match),
    };
    match found.map_err(|error| error.to_string())? {
        None if must_match => Err(format!(
            "cannot find the secret key of {host}: the layout has a public key for it, so name the file of the secret key (--key), or \
             create a new key (zhit keygen) and add its public key to the layout"
        )),
        Some((path, pair)) if must_match && !keys.contains(&pair.public()) => Err(format!(
            "the layout has the key {} for {host}, but {} has the key {}: correct the layout, or name the right file (--key)",
            keys[0],
            path.display(),
            pair.public()
        )),
        found => Ok(found),
    }
}
