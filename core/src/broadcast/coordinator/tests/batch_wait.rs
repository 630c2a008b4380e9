//! Rule B12: a place in the batch stays empty for a while after each result.

use super::*;

fn waiting(places: u32) -> Config {
    Config {
        batch: Some(Batch::Members(places)),
        batch_wait: Duration::from_millis(100),
        ..config()
    }
}

#[test]
fn each_place_waits_for_itself_and_nothing_waits_after_the_last_worker() {
    let mut bench = Bench::asking(waiting(2), 4);
    assert_eq!(bench.asked(), [1, 2]);
    bench.receive(10, answer(1, Status::Ok));
    assert!(bench.coordinator.batch_wait().is_none(), "w2 is still running");
    bench.receive(40, gone(2, Fate::Died));
    let (next, due) = bench.coordinator.batch_wait().unwrap();
    assert_eq!((next.name().as_str(), due), ("alpha/w3", at(110)));
    for (millis, number) in [(110, 3), (140, 4)] {
        assert_eq!(bench.coordinator.next_deadline(), at(millis));
        bench.tick(millis - 1);
        assert_eq!(bench.asked(), []);
        bench.tick(millis);
        assert_eq!(bench.asked(), [number]);
    }
    bench.receive(141, answer(3, Status::Ok));
    bench.receive(142, answer(4, Status::Ok));
    assert_eq!(bench.phase(), Phase::Closed);
}

#[test]
fn nothing_waits_once_too_many_workers_have_failed() {
    let config = Config {
        stop_after: Some(1),
        ..waiting(1)
    };
    let mut bench = Bench::asking(config, 3);
    bench.receive(10, answer(1, Status::Exit(1)));
    assert_eq!((bench.phase(), bench.counts().skipped), (Phase::Closed, 2));
}

#[test]
fn a_timeout_or_a_cancellation_ends_the_wait() {
    let config = Config {
        timeout: Some(Duration::from_millis(50)),
        ..waiting(1)
    };
    let [mut late, mut cancelled] = [(); 2].map(|()| {
        let mut bench = Bench::asking(config.clone(), 2);
        bench.receive(10, answer(1, Status::Ok));
        bench
    });
    assert_eq!(late.coordinator.next_deadline(), at(50));
    late.tick(110);
    assert!(late.coordinator.timed_out());
    assert_eq!((late.verdict(2), late.asked()), (None, vec![1]));
    cancelled.coordinator.cancel(at(20), &mut cancelled.out);
    assert_eq!((cancelled.phase(), cancelled.counts().skipped), (Phase::Closed, 1));
}
