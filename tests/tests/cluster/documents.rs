//! Every command of the documents works as it is written there, but for those that need Kafka, HDFS
//! or S3.

use gear_tests::documents::{self, Site};

const PROGRAMS: [(&str, &str); 5] = [
    ("bin gear-node", env!("CARGO_BIN_EXE_node_program")),
    ("example word_count", env!("CARGO_BIN_EXE_job_word_count")),
    ("example demo", env!("CARGO_BIN_EXE_job_demo")),
    ("example late_events", env!("CARGO_BIN_EXE_job_late_events")),
    ("example sessions", env!("CARGO_BIN_EXE_job_sessions")),
];

#[test]
fn every_command_of_the_documents_works() {
    let pages = documents::pages().unwrap_or_else(|error| panic!("{error}"));
    let site = Site::new(&PROGRAMS);
    let pages = pages.iter().filter(|page| !page.needs_servers() && !page.is_tutorial());
    let failures: Vec<_> = pages.filter_map(|page| site.run(page).err()).collect();
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}
