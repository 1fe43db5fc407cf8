//! Runs the conformance suite with both sides on one thread.

use gear_core::protocol::control::Address;
use gear_net::conformance::{self, CASES, Case};
use gear_net::{Listener, Transport};

/// An address with any free port.
pub(crate) fn anywhere() -> Address {
    Address("127.0.0.1:0".into())
}

/// Tells the reader and `.ci/run` that this test has not run. The harness would hide `eprintln!`.
pub(crate) fn skip(reason: impl std::fmt::Display) {
    let line = format!("SKIPPED {}: {reason}\n", std::thread::current().name().unwrap_or_default());
    let _ = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
}

/// Runs every case.
pub(crate) async fn conforms<T: Transport>(transport: T) {
    for case in CASES {
        let mut listener = transport.listen(&anywhere()).await.expect("there is a port");
        let address = listener.address();
        if case == Case::Refused {
            drop(listener);
            assert_eq!(conformance::dial(case, &transport, &address).await, Ok(()));
            continue;
        }
        let (listened, dialed) = tokio::join!(
            conformance::listen::<T>(case, &mut listener),
            conformance::dial(case, &transport, &address),
        );
        assert_eq!((listened, dialed), (Ok(()), Ok(())));
    }
}
