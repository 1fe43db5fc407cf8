//! A cluster whose nodes are a user's own program, with a scheduling strategy of its own.

use gear_core::protocol::control::{ClientRequest, Reply};
use gear_tests::cluster::Cluster;
use gear_tests::process::Room;
use gear_tests::words;

const NODE: &str = env!("CARGO_BIN_EXE_own_strategy");
const WORD_COUNT: &str = env!("CARGO_BIN_EXE_job_word_count");

#[test]
fn an_app_is_placed_by_the_strategy_of_the_users_own_node() {
    let mut cluster = Cluster::new(NODE, 1);
    for price in [9, 1, 5] {
        let node = cluster.add();
        cluster.set_options(node, &["--label", &format!("price={price}")]);
        cluster.start_node(node);
        cluster.wait_for("the node is ready", |cluster| cluster.is_ready(node));
    }
    let (cheapest, _) = cluster.identity(1).expect("the node belongs to the cluster");
    let (input, out) = (cluster.path("in.txt"), cluster.path("out"));
    std::fs::write(&input, words::text(20_000_000, 1)).expect("it can be written");
    let [input, out] = [&input, &out].map(|path| path.to_str().expect("it is text"));
    let at = cluster.serves(0).to_string();
    let room = Room::new(NODE);
    let submit = |strategy: &str| {
        let submit = ["submit", "--cluster", &at, "--executors", "3", "--strategy", strategy];
        room.run(&[&submit[..], &[WORD_COUNT, "--", input, "--out", out]].concat())
    };
    submit("dearest").refused(&["cheapest"]);
    let _ = submit("cheapest").ok();
    let mut workers = Vec::new();
    cluster.wait_for("the executors have a place", |cluster| {
        let Reply::Apps { apps, .. } = cluster.request(&ClientRequest::Apps) else { return false };
        workers = apps.iter().flat_map(|app| app.executors.values()).map(|it| it.worker).collect();
        workers.len() == 3
    });
    assert_eq!(workers, [cheapest; 3], "the default would have spread them over all nodes");
}
