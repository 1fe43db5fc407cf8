//! A service that fails at random gets no good record quarantined.

use gear_core::time::millis;

use crate::asks::{asked, fail_first, give, in_order, numbers, refused, reply, wait};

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
