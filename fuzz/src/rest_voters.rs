//! Reads bytes as the body of a change of the voters.

use gear_node::decoders::voting;

/// Reads and checks the body. Each voter must have an address.
pub fn run(bytes: &[u8]) {
    match voting(bytes) {
        Ok(voters) => {
            assert!(!voters.is_empty(), "there is a voter");
            assert!(voters.values().all(|address| address.0.contains(':')), "{voters:?}");
        }
        Err(problem) => assert!(!problem.detail.is_empty(), "{problem:?}"),
    }
}
