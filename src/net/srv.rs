//! Reads SRV records (RFC 2782), in which a name server lists hosts and their ports. The standard library can only look
//! up addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::Once;
use std::time::Duration;

use simple_dns::rdata::{OPT, RData};
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use tracing::warn;
use zhit_core::protocol::ids::is_name;

use super::Address;
use super::dial::without_number;

/// The hosts that a name server lists, by name.
pub type Listed = BTreeMap<String, Address>;

/// The file that lists the name servers (resolv.conf(5)).
const CONFIGURATION: &str = "/etc/resolv.conf";

/// The port of name servers.
const PORT: u16 = 53;

/// The maximum number of name servers to query, as in the C library.
const SERVERS_MAX: usize = 3;

/// How many times each server is queried, because a query or its answer may be lost.
const ROUNDS: usize = 2;

/// How long to wait for an answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// The maximum number of messages to read while waiting for an answer. Those that do not match belong to earlier
/// queries.
const MESSAGES_MAX: usize = 8;

/// The maximum size of an answer over UDP, because routers may drop larger packets. If the answer is longer, the server
/// tells us to use TCP.
const UDP_BYTES_MAX: u16 = 1232;

/// The maximum size of an answer over UDP from a server that does not support larger ones (RFC 1035).
const CLASSIC_UDP_BYTES_MAX: u16 = 512;

/// How long to wait for the TCP query when the UDP answer already looks complete. The timeout is short, because some
/// firewalls drop DNS over TCP.
const CONFIRM_WITHIN: Duration = Duration::from_millis(250);

/// Ensures that a duplicate host name is logged only once, because the name server is queried every few seconds.
static SAME_NAME: Once = Once::new();

/// Looks up the hosts in a name's SRV records. This can be slow.
///
/// The name of a host is the first part of its domain name, as in Kubernetes: `zhit-0` for `zhit-0.zhit.default.svc`.
///
/// # Errors
/// Why the hosts are unknown. An empty list is an error, too: the name server may have been asked too early.
pub(super) fn hosts(name: &str) -> Result<Listed, String> {
    let text = fs::read_to_string(CONFIGURATION).unwrap_or_default();
    Configuration::parse(&text).find_hosts(name)
}

/// The parts of `/etc/resolv.conf` that matter here.
#[derive(Debug, PartialEq, Eq)]
struct Configuration {
    servers: Vec<SocketAddr>,
    /// Domains to add to short names.
    search: Vec<String>,
    /// Names with fewer dots than this count as short names.
    dots_min: usize,
}

impl Configuration {
    fn parse(text: &str) -> Self {
        let mut servers = Vec::new();
        let mut search = Vec::new();
        let mut dots_min = 1;
        for line in text.lines() {
            let mut words = line.split_ascii_whitespace();
            match words.next() {
                Some("nameserver") => servers.extend(words.next().and_then(|word| word.parse::<IpAddr>().ok())),
                Some("search" | "domain") => search = words.map(str::to_owned).collect(),
                Some("options") => {
                    let number = words.find_map(|word| word.strip_prefix("ndots:")?.parse().ok());
                    dots_min = number.unwrap_or(dots_min);
                }
                _ => {}
            }
        }
        if servers.is_empty() {
            servers.push(Ipv4Addr::LOCALHOST.into());
        }
        let servers = servers.into_iter().take(SERVERS_MAX);
        Self {
            servers: servers.map(|ip| SocketAddr::new(ip, PORT)).collect(),
            search,
            dots_min,
        }
    }

    /// Returns the hosts from the first candidate name that has any records.
    fn find_hosts(&self, name: &str) -> Result<Listed, String> {
        let mut why = format!("the name server has no SRV records for {name}");
        for whole in self.whole_names(name) {
            match ask_all(&self.servers, &whole) {
                Ok(listed) if listed.is_empty() => {}
                Ok(listed) => return Ok(listed),
                // The failure may affect only this search domain, so try the others.
                Err(error) => why = error,
            }
        }
        Err(why)
    }

    /// The fully qualified candidates for a name, in the order in which to try them.
    fn whole_names(&self, name: &str) -> Vec<String> {
        if let Some(whole) = name.strip_suffix('.') {
            return vec![whole.to_owned()];
        }
        let searched = self.search.iter().map(|domain| format!("{name}.{domain}"));
        let mut names: Vec<String> = searched.collect();
        let is_short = name.matches('.').count() < self.dots_min;
        names.insert(if is_short { names.len() } else { 0 }, name.to_owned());
        names
    }
}

/// Queries the servers until one answers. The list is empty if that server has no such records.
fn ask_all(servers: &[SocketAddr], name: &str) -> Result<Listed, String> {
    let mut why = String::new();
    for server in servers.iter().cycle().take(servers.len() * ROUNDS) {
        match ask(*server, name) {
            Ok(listed) => return Ok(listed),
            Err(error) => {
                why = format!(
                    "cannot query the name server {}: {}",
                    server.ip(),
                    without_number(&error)
                );
            }
        }
    }
    Err(why)
}

fn ask(server: SocketAddr, name: &str) -> io::Result<Listed> {
    let id = getrandom::u32()? as u16;
    let question = question(id, name).map_err(io::Error::other)?;
    let any: IpAddr = if server.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(server)?;
    socket.set_read_timeout(Some(ANSWER_WITHIN))?;
    socket.send(&question)?;
    let mut answer = [0; UDP_BYTES_MAX as usize];
    for _ in 0..MESSAGES_MAX {
        let length = socket.recv(&mut answer).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => io::Error::other("it does not answer"),
            _ => error,
        })?;
        let answer = &answer[..length];
        if simple_dns::header_buffer::id(answer) != Ok(id) {
            continue;
        }
        if simple_dns::header_buffer::has_flags(answer, PacketFlag::TRUNCATION) == Ok(true) {
            return read(&ask_by_tcp(server, &question, ANSWER_WITHIN)?);
        }
        return complete(server, &question, answer);
    }
    Err(io::Error::other("its answers do not match the query"))
}

/// Completes the list from a UDP answer. Consul omits records without setting the TC flag, so this repeats the query
/// over TCP. If that fails, the UDP answer is accepted only if it had room for more hosts.
fn complete(server: SocketAddr, question: &[u8], answer: &[u8]) -> io::Result<Listed> {
    let listed = read(answer)?;
    if listed.is_empty() {
        return Ok(listed);
    }
    let has_room = has_room(&Packet::parse(answer).map_err(io::Error::other)?, answer.len());
    let timeout = if has_room { CONFIRM_WITHIN } else { ANSWER_WITHIN };
    match ask_by_tcp(server, question, timeout).and_then(|answer| read(&answer)) {
        Ok(whole) => Ok(whole),
        Err(_) if has_room => Ok(listed),
        Err(error) => Err(io::Error::other(format!(
            "its UDP answer may be incomplete, and the TCP query failed: {}; allow TCP to its port {}",
            without_number(&error),
            server.port()
        ))),
    }
}

/// Whether an answer of this length has room for another host, even if its records are twice as long as the average.
fn has_room(answer: &Packet<'_>, length: usize) -> bool {
    let offered = answer.opt().map_or(0, |options| options.udp_packet_size);
    let offered = usize::from(offered.clamp(CLASSIC_UDP_BYTES_MAX, UDP_BYTES_MAX));
    let limit = if length > offered {
        UDP_BYTES_MAX.into()
    } else {
        offered
    };
    length + 2 * length / answer.answers.len().max(1) <= limit
}

/// Asks over TCP, where each message begins with its length.
fn ask_by_tcp(server: SocketAddr, question: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&server, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    let length = (question.len() as u16).to_be_bytes();
    stream.write_all(&[&length, question].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut answer = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut answer)?;
    Ok(answer)
}

fn question(id: u16, name: &str) -> simple_dns::Result<Vec<u8>> {
    let mut packet = Packet::new_query(id);
    packet.set_flags(PacketFlag::RECURSION_DESIRED);
    let question = Question::new(Name::new(name)?, TYPE::SRV.into(), CLASS::IN.into(), false);
    packet.questions.push(question);
    *packet.opt_mut() = Some(OPT {
        opt_codes: Vec::new(),
        udp_packet_size: UDP_BYTES_MAX,
        version: 0,
        flags: 0,
    });
    packet.build_bytes_vec()
}

/// Parses the hosts in an answer, skipping records without a valid name and port. If several hosts have the same name,
/// this keeps the one whose address sorts first, because name servers shuffle their records.
fn read(answer: &[u8]) -> io::Result<Listed> {
    let packet = Packet::parse(answer).map_err(io::Error::other)?;
    match packet.rcode() {
        RCODE::NoError | RCODE::NameError => {}
        code => return Err(io::Error::other(format!("it returned {code:?}"))),
    }
    let targets = packet.answers.iter().filter_map(|record| match &record.rdata {
        RData::SRV(found) => Some((found.target.to_string(), found.port)),
        _ => None,
    });
    let mut listed = Listed::new();
    for (host, port) in targets.collect::<BTreeSet<_>>() {
        let name = host.split('.').next().unwrap_or_default().to_owned();
        if !is_name(&name) || port == 0 {
            continue;
        }
        let address = Address::Name { host, port };
        if let Some(first) = listed.get(&name) {
            SAME_NAME.call_once(|| {
                warn!(
                    "the name server lists {first} and {address}, which both map to host {name}; zhit uses only {first}: make the first \
                    part of each host's domain name unique"
                );
            });
        } else {
            listed.insert(name, address);
        }
    }
    Ok(listed)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::os::fd::OwnedFd;
    use std::thread;

    use rustix::net::{AddressFamily, SocketType};
    use simple_dns::ResourceRecord;
    use simple_dns::rdata::SRV;

    use super::*;

    /// What a name server answers to a question.
    fn answer(question: &[u8], targets: &[(&str, u16)], code: RCODE) -> Vec<u8> {
        let mut packet = Packet::parse(question).unwrap().into_reply();
        *packet.rcode_mut() = code;
        for (target, port) in targets {
            let record = SRV {
                priority: 0,
                weight: 0,
                port: *port,
                target: Name::new_unchecked(target),
            };
            let name = Name::new_unchecked("_zhit._tcp.shop");
            let record = ResourceRecord::new(name, CLASS::IN, 5, RData::SRV(record));
            packet.answers.push(record);
        }
        packet.build_bytes_vec_compressed().unwrap()
    }

    /// The sockets of a name server. The one for TCP does not listen yet, so it refuses connections.
    fn sockets() -> (UdpSocket, OwnedFd) {
        let by_tcp = rustix::net::socket(AddressFamily::INET, SocketType::STREAM, None).unwrap();
        rustix::net::bind(&by_tcp, &SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).unwrap();
        let address = SocketAddr::try_from(rustix::net::getsockname(&by_tcp).unwrap()).unwrap();
        (UdpSocket::bind(address).unwrap(), by_tcp)
    }

    /// Counts the hosts from a server that lists `over_udp` hosts over UDP without the TC flag, and `over_tcp` over
    /// TCP, if it serves TCP.
    fn count_hosts(over_udp: usize, over_tcp: Option<usize>) -> io::Result<usize> {
        let list = |question: &[u8], count: usize| {
            let hosts: Vec<String> = (0..count).map(|number| format!("zhit-{number:03}.shop.svc")).collect();
            let targets: Vec<(&str, u16)> = hosts.iter().map(|host| (host.as_str(), 7420)).collect();
            answer(question, &targets, RCODE::NoError)
        };
        let (by_udp, by_tcp) = sockets();
        let server = by_udp.local_addr().unwrap();
        if over_tcp.is_some() {
            rustix::net::listen(&by_tcp, 1).unwrap();
        }
        let listener = TcpListener::from(by_tcp.try_clone().unwrap());
        thread::spawn(move || {
            let mut question = [0; 512];
            let (length, client) = by_udp.recv_from(&mut question).unwrap();
            by_udp.send_to(&list(&question[..length], over_udp), client).unwrap();
            if let Some(count) = over_tcp {
                let answer = list(&question[..length], count);
                let (mut stream, _) = listener.accept().unwrap();
                stream.read_exact(&mut question[..length + 2]).unwrap();
                let length = (answer.len() as u16).to_be_bytes();
                stream.write_all(&[&length[..], &answer].concat()).unwrap();
            }
        });
        ask(server, "_zhit._tcp.shop").map(|listed| listed.len())
    }

    #[test(wide("real time"))]
    fn an_answer_that_is_cut_without_a_flag_is_not_the_whole_list() {
        // This many records fill a UDP answer.
        let full = 31;
        assert_eq!(count_hosts(full, Some(50)).unwrap(), 50);
        assert_eq!(count_hosts(3, Some(50)).unwrap(), 50);
        assert_eq!(count_hosts(full - 5, None).unwrap(), full - 5);
        let error = count_hosts(full, None).unwrap_err().to_string();
        assert!(error.contains("may be incomplete"), "{error}");
    }

    #[test]
    fn a_host_has_the_first_part_of_its_domain_name() {
        let question = question(7, "_zhit._tcp.shop").unwrap();
        let targets = [("zhit-0.shop.svc", 7420), ("zhit-1.shop.svc", 7421), (".", 0)];
        let listed = read(&answer(&question, &targets, RCODE::NoError)).unwrap();
        let texts: Vec<String> = listed.iter().map(|(name, at)| format!("{name} {at}")).collect();
        assert_eq!(texts, ["zhit-0 zhit-0.shop.svc:7420", "zhit-1 zhit-1.shop.svc:7421"]);
        assert_eq!(read(&answer(&question, &[], RCODE::NameError)).unwrap(), Listed::new());
        let error = read(&answer(&question, &[], RCODE::ServerFailure)).unwrap_err();
        assert_eq!(error.to_string(), "it returned ServerFailure");
        assert!(read(b"no packet").is_err());
    }

    #[test]
    fn of_two_hosts_with_one_name_the_same_one_counts_in_each_answer() {
        let question = question(7, "_zhit._tcp.shop").unwrap();
        let mut targets = [("node1.dc2", 7420), ("node1.dc1", 7420), ("node2.dc1", 7420)];
        for _ in 0..2 {
            targets.reverse();
            let listed = read(&answer(&question, &targets, RCODE::NoError)).unwrap();
            let addresses: Vec<String> = listed.values().map(Address::to_string).collect();
            assert_eq!(addresses, ["node1.dc1:7420", "node2.dc1:7420"]);
        }
    }

    #[test(wide("real time"))]
    fn a_broken_search_domain_does_not_hide_the_records() {
        for targets in [&[("zhit-0.shop", 7420)][..], &[]] {
            let (server, _by_tcp) = sockets();
            let configuration = Configuration {
                servers: vec![server.local_addr().unwrap()],
                search: vec!["broken".to_owned()],
                dots_min: 5,
            };
            server.set_read_timeout(Some(ANSWER_WITHIN * 10)).unwrap();
            let serving = thread::spawn(move || {
                let mut question = [0; 512];
                for number in 0..=ROUNDS {
                    let (length, client) = server.recv_from(&mut question).unwrap();
                    let answer = if number < ROUNDS {
                        answer(&question[..length], &[], RCODE::ServerFailure)
                    } else {
                        answer(&question[..length], targets, RCODE::NoError)
                    };
                    server.send_to(&answer, client).unwrap();
                }
            });
            let found = configuration.find_hosts("_zhit._tcp.shop");
            serving.join().unwrap();
            match found {
                Ok(listed) => assert_eq!(listed.len(), targets.len()),
                Err(why) => assert!(
                    targets.is_empty() && why.ends_with("it returned ServerFailure"),
                    "{why}"
                ),
            }
        }
    }

    #[test]
    fn short_names_are_searched_as_in_the_c_library() {
        let pod = Configuration::parse(
            "search default.svc.cluster.local svc.cluster.local\nnameserver 10.96.0.10\noptions ndots:5 edns0\n",
        );
        assert_eq!(pod.servers, ["10.96.0.10:53".parse().unwrap()]);
        let short = pod.whole_names("_zhit._tcp.zhit");
        assert_eq!(short[0], "_zhit._tcp.zhit.default.svc.cluster.local");
        assert_eq!(short[2], "_zhit._tcp.zhit");
        assert_eq!(pod.whole_names("_zhit._tcp.zhit."), ["_zhit._tcp.zhit"]);
        assert_eq!(
            pod.whole_names("_zhit._tcp.zhit.default.svc.cluster.local")[0].len(),
            41
        );
        let none = Configuration::parse("# nothing\nnameserver fe80::1%eth0\n");
        assert_eq!(none.servers, ["127.0.0.1:53".parse().unwrap()]);
        assert_eq!(none.whole_names("a.b"), ["a.b"]);
    }

    /// The first message over UDP answers another question, and the second one says that the answer is too long.
    #[test(wide("real time"))]
    fn a_long_answer_is_read_over_tcp() {
        let by_tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = by_tcp.local_addr().unwrap();
        let by_udp = UdpSocket::bind(server).unwrap();
        let hosts: Vec<String> = (0..100).map(|number| format!("zhit-{number}.shop.svc")).collect();
        let expected = hosts.len();
        let serving = thread::spawn(move || {
            let mut question = [0; 512];
            let (length, client) = by_udp.recv_from(&mut question).unwrap();
            let mut other = answer(&question[..length], &[], RCODE::NoError);
            other[0] ^= 1;
            by_udp.send_to(&other, client).unwrap();
            let mut short = Packet::parse(&question[..length]).unwrap().into_reply();
            short.set_flags(PacketFlag::TRUNCATION);
            by_udp.send_to(&short.build_bytes_vec().unwrap(), client).unwrap();
            let (mut stream, _) = by_tcp.accept().unwrap();
            let mut again = vec![0; length + 2];
            stream.read_exact(&mut again).unwrap();
            assert_eq!(again[2..], question[..length]);
            let targets: Vec<(&str, u16)> = hosts.iter().map(|host| (host.as_str(), 7420)).collect();
            let answer = answer(&again[2..], &targets, RCODE::NoError);
            assert!(answer.len() > UDP_BYTES_MAX.into());
            let length = (answer.len() as u16).to_be_bytes();
            stream.write_all(&[&length[..], &answer].concat()).unwrap();
        });
        let listed = ask_all(&[server], "_zhit._tcp.shop").unwrap();
        assert_eq!(listed.len(), expected);
        serving.join().unwrap();
    }
}
