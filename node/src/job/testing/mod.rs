//! Tests of jobs: the test drives the job by hand, in one thread, with a clock that only it moves.
//!
//! A [`Harness`] runs a job as production does, with the same tasks, epochs and commit log, over a
//! checkpoint store and a disk in memory. The test pushes records and watermarks into an [`Input`],
//! runs the job, and checks an [`Output`], the state, the timers, and what is left after a crash:
//!
//! ```
//! use gear_node::prelude::*;
//! use gear_node::testing::{self, Harness, Input, Output};
//!
//! let (input, output) = (Input::new(), Output::new());
//! let mut job = Harness::new({
//!     let (input, output) = (input.clone(), output.clone());
//!     move |app| {
//!         app.source("in", testing::input::<u64>(&input))
//!             .watermarks(input.watermarks())
//!             .key_by(|number| number % 2)
//!             .window(Tumbling::of(seconds(10)))
//!             .count("per-10s")
//!             .map("flat", |(key, _, count): (u64, Window, u64)| (key, count))
//!             .sink("out", testing::output(&output));
//!         Ok(())
//!     }
//! })?;
//!
//! input.push(1, EventTime::from_seconds(1));
//! input.push(3, EventTime::from_seconds(2));
//! job.run();
//! assert!(output.take().is_empty());
//!
//! job.epoch();
//! input.push(5, EventTime::from_seconds(3));
//! job.run();
//! job.crash_and_restore();
//! input.watermark(EventTime::from_seconds(10));
//! job.run();
//! assert_eq!(output.take(), [(1, 3)]);
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//! To test a job as it is, replace its sources and sinks by their names, with [`Setup::input`] and
//! [`Setup::output`].
//!
//! Nothing depends on chance or on the machine's clock, so a test does the same each time. A job
//! with a source that never pauses and never ends cannot run in a harness.

mod harness;
mod input;
mod large_state;
mod metrics;
mod output;
mod state;
mod store;
mod visible;

#[doc(inline)]
pub use gear_connectors::model::ModelDisk;
#[doc(inline)]
pub use gear_core::dataplane::flow::chain::push::{QuarantineCause, Quarantined};
#[doc(inline)]
pub use gear_core::dataplane::stand_in::Recording;
#[doc(inline)]
pub use gear_core::protocol::metrics::own::{Buckets, Series, SeriesValue};
#[doc(inline)]
pub use gear_core::request::{Level, Notice};
pub use harness::{Harness, Setup};
pub use input::{Input, InputReader, InputSource, input};
pub use metrics::Metrics;
pub use output::{Output, OutputSink, OutputWriter, output, output_with};
pub use state::Timer;
