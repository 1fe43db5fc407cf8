//! A service that fails at random gets no good record quarantined.

use gear_core::time::millis;

use crate::asks::{
    asked, fail_first, give, in_order, numbers, refused, reply, wait, without_retries,
};

#[test]
fn only_the_bad_record_is_quarantined_whatever_share_of_requests_a_service_answers() {
    for (percent, mut random) in [(5, 1_u64), (5, 2), (20, 3), (50, 4), (80, 5)] {
        let mut rig = in_order().task("a", 1);
        let mut all: Vec<u64> = (1..=300).collect();
        give(&mut rig, &all);
        let mut output = Vec::new();
        // The service refuses 13 each time, and all later records wait for that one.
        for step in 0..4_000 {
            // It is well again after a minute. Only further records can show that.
            let percent = if step < 600 { percent } else { 100 };
            if step % 50 == 0 {
                all.push(1_000 + step);
                give(&mut rig, &[1_000 + step]);
            }
            while !asked(&rig).is_empty() {
                random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                match (random >> 33) % 100 < percent {
                    true => reply(&mut rig, 0),
                    false => fail_first(1, &mut rig),
                }
            }
            wait(&mut rig, millis(100));
            output.extend(numbers(&mut rig));
        }
        let expected: Vec<u64> = all.iter().filter(|it| **it != 13).map(|it| it * 2).collect();
        assert_eq!((output, refused(&mut rig, 1)), (expected, 1), "{percent} %");
    }
}

#[test]
fn last_records_that_may_have_failed_by_chance_are_signs_of_an_outage() {
    for fails_by_chance in [false, true] {
        let mut rig = without_retries(100);
        let mut fail_among_answers = |numbers: &[u64], is_answered| {
            give(&mut rig, numbers);
            fail_first(numbers.len(), &mut rig);
            wait(&mut rig, millis(1));
            give(&mut rig, &[2]);
            reply(&mut rig, 0);
            if is_answered {
                wait(&mut rig, millis(1_000));
                reply(&mut rig, 0);
            }
        };
        if fails_by_chance {
            fail_among_answers(&[1], true);
        }
        // Twenty of them fail again before that looks like an outage.
        fail_among_answers(&[3; 45], false);
        rig.end();
        for _ in 0..60 {
            wait(&mut rig, millis(10_000));
            while rig.failed.is_none() && !asked(&rig).is_empty() {
                fail_first(1, &mut rig);
            }
        }
        let ended = (rig.failed.is_some(), rig.finished.is_some());
        assert_eq!(ended, (fails_by_chance, !fails_by_chance));
    }
}
