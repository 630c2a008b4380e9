use zhit_core::protocol::Term;

use super::*;

/// Statistics of a hundred answers with these percentiles.
fn trips(min: u64, p50: u64, p90: u64, p99: u64, max: u64) -> Statistics {
    let mut all = Statistics::default();
    for (micros, times) in [(min, 1), (p50, 49), (p90, 40), (p99, 9), (max, 1)] {
        (0..times).for_each(|_| all.add(Some(Duration::from_micros(micros))));
    }
    all
}

fn findings() -> Findings {
    Findings {
        pool: "web".to_owned(),
        slot: Some(("alpha".to_owned(), "alpha/w1/1".to_owned())),
        pong: Some(Pong {
            pid: 18535,
            term: Term(1_795_667_383),
            version: "VERSION".to_owned(),
            ..Pong::default()
        }),
        rounds: 100,
        last_round: 100,
        hops: [
            (Hop::Broker, trips(42, 46, 110, 291, 309)),
            (Hop::Slot, trips(84, 89, 183, 275, 906)),
            (Hop::Handler, trips(1054, 1750, 2420, 5360, 8894)),
            (Hop::Direct, trips(1012, 1690, 2310, 4970, 7215)),
        ]
        .into(),
        ended: None,
    }
}

/// A measurement that ended early.
fn cut_short() -> Findings {
    let mut all = findings();
    all.hops.remove(&Hop::Direct);
    all.hops.insert(Hop::Handler, Statistics::default());
    all.hops.entry(Hop::Slot).or_default().add(None);
    all.last_round = 37;
    all.ended = Some("the Hit was lost: its worker died".to_owned());
    all
}

#[test]
fn the_man_page_shows_the_real_output() {
    let manual = include_str!("../../../../man/source/output/ping.txt");
    let text = findings().report(Format::Text, Screen::PLAIN);
    assert!(
        manual.ends_with(&format!("$ zhit ping --hops --pool web --request hello\n{text}")),
        "{text}"
    );
}

#[test]
fn the_report_says_why_results_are_missing() {
    let wanted = "\
HOP            COUNT  LOST  MIN µs  P50 µs  P90 µs  P99 µs  MAX µs  ADDS µs
client-broker    100     0      42      46     110     291     309      +46
client-slot      100     1      84      89     183     275     906      +43
handler            0     0       -       -       -       -       -
alpha/w1/1  pool web  broker pid 18535  term 1795667383  zhit VERSION
ended in round 37 of 100: the Hit was lost: its worker died
";
    assert_eq!(cut_short().report(Format::Text, Screen::PLAIN), wanted);
}

#[test]
fn the_json_object_has_the_same_results() {
    let object = |all: &Findings| -> Value {
        let text = all.report(Format::Json, Screen::PLAIN);
        assert_eq!(text.lines().count(), 1, "{text}");
        serde_json::from_str(&text).unwrap()
    };
    let all = object(&findings());
    assert_eq!((&all["kind"], &all["slot"]), (&"hops".into(), &"alpha/w1/1".into()));
    assert_eq!(all["broker"]["pid"], 18535);
    assert_eq!(
        all["hops"][1],
        json!({
            "hop": "client-slot", "count": 100, "lost": 0,
            "min_us": 84, "p50_us": 89, "p90_us": 183, "p99_us": 275, "max_us": 906,
        })
    );
    assert_eq!(all["ended"], Value::Null);
    let cut = object(&cut_short());
    assert_eq!(cut["hops"][2]["p50_us"], Value::Null);
    assert_eq!(cut["ended"], "the Hit was lost: its worker died");
}
