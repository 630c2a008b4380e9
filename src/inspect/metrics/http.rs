//! The requests and replies of `zhit metrics`, as bytes. Pure.

use bytes::Bytes;
use zhit_core::protocol::ids::is_name;
use zhit_core::text::choice::nearest;

/// The maximum size of a request's head.
pub(super) const HEAD_BYTES_MAX: usize = 8 * 1024;

/// The maximum number of headers in a request.
const HEADERS_MAX: usize = 64;

/// The content type of the metrics.
pub(super) const METRICS: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The content type of all other replies.
const TEXT: &str = "text/plain; charset=utf-8";

/// An HTTP endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum HttpEndpoint {
    /// `/metrics`.
    Metrics,
    /// `/healthz`, or `/healthz?pool=NAME`.
    Health(Option<String>),
}

/// A request for an endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) endpoint: HttpEndpoint,
    /// Whether this is a HEAD request.
    is_head: bool,
}

/// Parses a request from the bytes received so far. Returns `None` if its head is incomplete.
///
/// # Errors
/// The reply to send if the request is invalid or for an unknown path.
pub(super) fn read(bytes: &[u8]) -> Option<Result<Request, Bytes>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    let too_large = || refusal("431 Request Header Fields Too Large", "", "the request is too long");
    match request.parse(bytes) {
        Ok(httparse::Status::Complete(_)) => {}
        Ok(httparse::Status::Partial) if bytes.len() < HEAD_BYTES_MAX => return None,
        Ok(httparse::Status::Partial) | Err(httparse::Error::TooManyHeaders) => return Some(Err(too_large())),
        Err(error) => {
            return Some(Err(refusal(
                "400 Bad Request",
                "",
                &format!("invalid request: {error}"),
            )));
        }
    }
    let path = request.path.unwrap_or_default();
    let (path, query) = path.split_once('?').unwrap_or((path, ""));
    let pools: Vec<&str> = query.split('&').filter_map(|part| part.strip_prefix("pool=")).collect();
    let endpoint = match (path, &pools[..]) {
        ("/metrics", _) => HttpEndpoint::Metrics,
        ("/healthz", []) if !query.split('&').any(is_like_pool) => HttpEndpoint::Health(None),
        ("/healthz", [pool]) if is_name(pool) => HttpEndpoint::Health(Some((*pool).to_owned())),
        ("/healthz", _) => {
            let text = "cannot check this pool: the query must name exactly one pool; ask for /healthz?pool=NAME";
            return Some(Err(refusal("400 Bad Request", "", text)));
        }
        _ => {
            let text = "unknown path; use /metrics or /healthz";
            return Some(Err(refusal("404 Not Found", "", text)));
        }
    };
    Some(match request.method {
        Some("GET") => Ok(Request {
            endpoint,
            is_head: false,
        }),
        Some("HEAD") => Ok(Request {
            endpoint,
            is_head: true,
        }),
        _ => Err(refusal("405 Method Not Allowed", "Allow: GET, HEAD\r\n", "use GET")),
    })
}

/// Detects a misspelled `pool` key. Unknown keys are allowed because load balancers add their own, but `pol=web` would
/// match any pool.
fn is_like_pool(part: &str) -> bool {
    let key = part.split('=').next().unwrap_or_default().to_ascii_lowercase();
    key.contains("pool") || nearest(&key, &["pool"]).is_some()
}

fn refusal(status: &str, headers: &str, text: &str) -> Bytes {
    reply(status, TEXT, headers, &format!("{text}\n"), false)
}

fn reply(status: &str, format: &str, headers: &str, body: &str, is_head: bool) -> Bytes {
    let length = body.len();
    let body = if is_head { "" } else { body };
    format!(
        "HTTP/1.1 {status}\r\nContent-Type: {format}\r\nContent-Length: {length}\r\n{headers}Cache-Control: no-store\r\nConnection: \
         close\r\n\r\n{body}"
    )
    .into()
}

impl Request {
    /// The reply with the metrics.
    pub(super) fn metrics(&self, text: &str) -> Bytes {
        reply("200 OK", METRICS, "", text, self.is_head)
    }

    /// The reply to a health check. `problem` is set if the host is unhealthy.
    pub(super) fn health(&self, problem: Option<&str>) -> Bytes {
        let status = if problem.is_none() {
            "200 OK"
        } else {
            "503 Service Unavailable"
        };
        reply(
            status,
            TEXT,
            "",
            &format!("{}\n", problem.unwrap_or("ok")),
            self.is_head,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The status and the body of the refusal.
    fn refused(request: &str) -> (String, String) {
        let reply = read(request.as_bytes()).expect("complete").expect_err(request);
        let reply = String::from_utf8(reply.to_vec()).expect("text");
        let (head, body) = reply.split_once("\r\n\r\n").expect("a head");
        assert!(head.contains(&format!("Content-Length: {}\r\n", body.len())), "{head}");
        (
            head.split("\r\n").next().unwrap_or_default().to_owned(),
            body.to_owned(),
        )
    }

    #[test]
    fn there_are_two_endpoints_to_get() {
        let endpoint = |request: &str| read(request.as_bytes()).map(|read| read.map(|request| request.endpoint));
        assert_eq!(
            endpoint("GET /metrics?x=1 HTTP/1.1\r\nHost: a\r\n\r\n"),
            Some(Ok(HttpEndpoint::Metrics))
        );
        assert_eq!(
            endpoint("HEAD /healthz HTTP/1.0\r\n\r\n"),
            Some(Ok(HttpEndpoint::Health(None)))
        );
        assert_eq!(
            endpoint("GET /healthz?t=7 HTTP/1.0\r\n\r\n"),
            Some(Ok(HttpEndpoint::Health(None)))
        );
        let web = HttpEndpoint::Health(Some("web".to_owned()));
        assert_eq!(endpoint("GET /healthz?x=1&pool=web HTTP/1.0\r\n\r\n"), Some(Ok(web)));
        for query in [
            "pool=",
            "pool=a&pool=b",
            "pool=a%0A",
            "pol=a",
            "Pool=a",
            "pools=a",
            "x=1&pool",
        ] {
            let (status, _) = refused(&format!("GET /healthz?{query} HTTP/1.1\r\n\r\n"));
            assert_eq!(status, "HTTP/1.1 400 Bad Request", "{query}");
        }
        for path in ["/", "/metrics/", "/../metrics", "//metrics", "http://a/metrics"] {
            let (status, _) = refused(&format!("GET {path} HTTP/1.1\r\n\r\n"));
            assert_eq!(status, "HTTP/1.1 404 Not Found", "{path}");
        }
        for method in ["POST", "PUT", "DELETE", "OPTIONS", "get"] {
            let (status, _) = refused(&format!("{method} /metrics HTTP/1.1\r\n\r\n"));
            assert_eq!(status, "HTTP/1.1 405 Method Not Allowed", "{method}");
        }
    }

    #[test]
    fn a_request_is_read_when_it_is_complete_and_never_grows_without_a_limit() {
        let whole = "GET /healthz HTTP/1.1\r\nHost: a\r\n\r\n";
        for length in 0..whole.len() {
            assert_eq!(read(&whole.as_bytes()[..length]), None, "{length}");
        }
        let long = format!("GET /healthz HTTP/1.1\r\nA: {}", "x".repeat(HEAD_BYTES_MAX));
        let many = format!("GET /healthz HTTP/1.1\r\n{}\r\n", "A: b\r\n".repeat(HEADERS_MAX + 1));
        for request in [long, many] {
            assert!(refused(&request).0.contains(" 431 "));
        }
        assert!(refused("\x16\x03\x01 hello\r\n\r\n").0.contains(" 400 "));
    }

    #[test]
    fn the_reply_to_head_has_no_body() {
        let request = read(b"HEAD /healthz HTTP/1.1\r\n\r\n")
            .expect("complete")
            .expect("a valid request");
        let reply = request.health(Some("1 slot hung"));
        let reply = String::from_utf8_lossy(&reply);
        assert!(reply.starts_with("HTTP/1.1 503 Service Unavailable\r\n"), "{reply}");
        assert!(
            reply.contains("Content-Length: 12\r\n") && reply.ends_with("\r\n\r\n"),
            "{reply}"
        );
    }
}
