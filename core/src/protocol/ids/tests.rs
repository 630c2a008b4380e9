use super::*;

#[test]
fn a_printed_key_parses() {
    let key = HitKey::from_bytes(*b"0123456789abcdef");
    assert_eq!(key.to_string().parse(), Ok(key));
}

#[test]
fn invalid_keys_are_refused() {
    for text in [
        "",
        "00000000000000000000000000000000",
        "xyz",
        "+0000000000000000000000000000001",
    ] {
        assert!(text.parse::<HitKey>().is_err(), "{text}");
    }
}

#[test]
fn an_id_is_the_first_half_of_a_key_and_does_not_parse_as_a_key() {
    let key: HitKey = "00112233445566778899aabbccddeeff".parse().expect("a key");
    assert_eq!(key.id().to_string(), "0011223344556677");
    assert_eq!(HitId::parse("0011223344556677"), Some(key.id()));
    for bad in [
        "",
        "0000000000000000",
        "+011223344556677",
        "001122334455667",
        &key.to_string(),
    ] {
        assert_eq!(HitId::parse(bad), None, "{bad}");
    }
    assert!(key.id().to_string().parse::<HitKey>().is_err());
}

#[test]
fn peers_keep_their_routing_id() {
    assert_eq!(
        Peer::from_routing_id(b"\0abcd").map(|p| p.routing_id().to_vec()),
        Some(b"\0abcd".to_vec())
    );
    assert_eq!(Peer::from_routing_id(b""), None);
    assert_eq!(Peer::from_routing_id(&[1; 16]), None);
}

#[test]
fn a_return_path_leads_to_its_peer() {
    let local = Peer::from_routing_id(&[7; 15]).expect("a routing id");
    let behind = Peer::behind(RelayId(513), &local.public().to_path()).expect("it fits");
    for peer in [local, local.public(), behind] {
        assert_eq!(Peer::from_path(&peer.to_path()), Some(peer));
    }
    for invalid in [&b""[..], b"\0", b"\0\0\0", b"\x03\0\0a", &[0; 19], &[2; 22]] {
        assert_eq!(Peer::from_path(&ReturnPath(invalid.to_vec())), None);
    }
}

#[test]
fn names_are_safe_in_paths() {
    for good in ["a", "alpha-1", "x.y_z", "9"] {
        assert!(is_name(good), "{good}");
    }
    let long = "x".repeat(65);
    for bad in ["", ".", "..", "-a", "a/b", "a b", "ä", "a\0", &long] {
        assert!(!is_name(bad), "{bad}");
    }
}
