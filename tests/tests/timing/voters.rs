//! The voters among the masters of a real cluster. An operator readmits a master that has lost its
//! data folder, and replaces one by another node.

use std::collections::BTreeSet;
use std::fs;
use std::time::{Duration, Instant};

use gear_core::protocol::control::{ClientRequest, Reply};
use gear_tests::chaos::job::Options;
use gear_tests::cluster::Cluster;
use gear_tests::process::{Ended, Room};
use gear_tests::rest;
use serde_json::Value;

use crate::{NODE, alone};

const JOB: &str = env!("CARGO_BIN_EXE_job_chaos");
const MASTERS: usize = 3;
/// Longer than an election takes, so that any node that could lead does so.
const ELECTIONS: Duration = Duration::from_secs(4);

/// A command that needs a silent master is refused within this time.
const REFUSAL: Duration = Duration::from_secs(5);

/// The id of a node, as the command line expects it.
fn number(cluster: &Cluster, node: usize) -> String {
    cluster.identity(node).expect("the node belongs to the cluster").0.0.to_string()
}

/// Runs the command `voters` against the node `asked`.
fn voters(room: &Room, cluster: &Cluster, asked: usize, arguments: &[&str]) -> Ended {
    let at = cluster.serves(asked).to_string();
    room.run(&[&["voters"], arguments, &["--cluster", &at]].concat())
}

/// The voters, as the node `asked` reports them.
fn who_votes(room: &Room, cluster: &Cluster, asked: usize) -> BTreeSet<String> {
    let told = voters(room, cluster, asked, &["--json"]).ok();
    let told: Value = serde_json::from_str(&told.out).expect("it is JSON");
    let all = told["voters"].as_array().expect("there is a list").iter();
    all.map(|it| it["node"].as_str().expect("it is a text").to_owned()).collect()
}

/// Asserts that a master leads and can decide something, which needs a majority of the disks.
fn assert_decides(cluster: &mut Cluster) {
    cluster.wait_for("a master leads", |cluster| cluster.leader().is_some());
    let (node, _) = cluster.identity(0).expect("the node belongs to the cluster");
    for drains in [true, false] {
        assert_eq!(cluster.request(&ClientRequest::Drain { node, drains }), Reply::Done);
    }
}

/// The master that leads, and the two others.
fn leader_and_followers(cluster: &mut Cluster) -> [usize; 3] {
    let leader = cluster.leading();
    [leader, (leader + 1) % MASTERS, (leader + 2) % MASTERS]
}

#[test]
fn a_master_whose_data_folder_is_lost_votes_again_once_it_is_readmitted() {
    let _alone = alone();
    let mut cluster = Cluster::start(NODE, MASTERS, MASTERS);
    let room = Room::new(NODE);
    let [leader, lost, other] = leader_and_followers(&mut cluster);
    let of_lost = number(&cluster, lost);

    cluster.kill_node(lost);
    fs::remove_file(cluster.data(lost).join("masters.redb")).expect("it was there");
    cluster.start_node(lost);
    cluster.wait_for("the node reports that it does not vote", |cluster| {
        cluster.is_ready(lost) && cluster.logs().contains("this master does not vote")
    });
    // The master has lost its promises and acknowledgements, so it must not count for a majority.
    cluster.kill_node(other);
    cluster.wait_for("the lease ends", |cluster| cluster.leader().is_none());
    std::thread::sleep(ELECTIONS);
    assert_eq!(
        cluster.leader(),
        None,
        "a master without its data folder votes: {}",
        cluster.logs()
    );
    cluster.start_node(other);
    cluster.wait_for("a master leads", |cluster| cluster.leader().is_some());

    // The command readmits the node that it names, not the node that it asks. And it does not empty
    // the folder of a healthy master.
    let sound = number(&cluster, other);
    voters(&room, &cluster, lost, &["--readmit", &sound]).refused(&["not one that is lost"]);
    let done = voters(&room, &cluster, leader, &["--readmit", &of_lost]).ok();
    assert!(done.out.contains("has begun a new data folder"), "{done:?}");
    cluster.wait_for("the readmitted master votes", |cluster| {
        cluster.logs().contains("votes with a new data folder")
    });
    voters(&room, &cluster, leader, &["--readmit", &of_lost]).refused(&["not one that is lost"]);
    assert!(who_votes(&room, &cluster, leader).contains(&of_lost));

    // Kill one of the other masters again. A decision then needs the vote of the readmitted one.
    cluster.kill_node(other);
    assert_decides(&mut cluster);
    // The readmitted master must also remember what it has acknowledged.
    cluster.start_node(other);
    cluster.wait_for("the node is ready again", |cluster| cluster.is_ready(other));
    cluster.kill_node(lost);
    cluster.start_node(lost);
    cluster.kill_node(other);
    assert_decides(&mut cluster);
}

/// Submits an app that no node may run, so that only the masters' nodes have its binary.
fn submit_waiting(room: &Room, cluster: &Cluster, asked: usize) {
    let out = cluster.path("out").display().to_string();
    let arguments = Options { count: 1, rate: 1, seed: 1, out }.arguments(1, "100ms");
    let at = cluster.serves(asked).to_string();
    let mut line = vec!["submit", "--cluster", &at, "--label", "zone=missing", JOB, "--"];
    line.extend(arguments.iter().map(String::as_str));
    let _ = room.run(&line).ok();
}

/// The number of binaries that a node has.
fn binaries(cluster: &Cluster, node: usize) -> usize {
    let folder = fs::read_dir(cluster.data(node).join("binaries")).expect("it is there");
    let names = folder.map(|it| it.expect("it is there").file_name());
    names.filter(|it| !it.to_string_lossy().starts_with('.')).count()
}

#[test]
fn a_voter_that_is_gone_for_good_makes_way_for_another_node() {
    let _alone = alone();
    let mut cluster = Cluster::start(NODE, MASTERS + 1, MASTERS);
    let room = Room::new(NODE);
    let [leader, stays, gone] = leader_and_followers(&mut cluster);
    let [of_gone, of_stays, of_leader, of_new] =
        [gone, stays, leader, MASTERS].map(|node| number(&cluster, node));
    let now = |of: &[&String]| of.iter().map(|it| (*it).clone()).collect::<BTreeSet<_>>();
    let new_at = cluster.listens(MASTERS).to_string();
    cluster.wait_for("the leader hears the other node", |cluster| {
        let nodes = rest::get(cluster.serves(leader), "/api/v1/nodes").unwrap_or_default();
        let heard = |it: &Value| it["listen"] == *new_at && it["suspected"] == false;
        nodes.as_array().is_some_and(|all| all.iter().any(heard))
    });
    submit_waiting(&room, &cluster, leader);
    assert_eq!(binaries(&cluster, MASTERS), 0);
    let before = who_votes(&room, &cluster, MASTERS);
    assert_eq!(before, now(&[&of_gone, &of_stays, &of_leader]));

    cluster.kill_node(gone);
    fs::remove_dir_all(cluster.data(gone)).expect("it was there");
    // Replacing two voters in one step could allow two majorities.
    let both = [&*of_leader, &of_stays, &of_new].join(",");
    voters(&room, &cluster, leader, &["--set", &both]).refused(&["one at a time"]);
    assert_eq!(who_votes(&room, &cluster, leader), before);
    // The leader does not count on a voter that does not answer, and names it.
    let silent = [&*of_leader, &of_gone].join(",");
    let named = format!("node {} does not answer", cluster.listens(gone));
    let asked = Instant::now();
    voters(&room, &cluster, leader, &["--set", &silent]).refused(&[&named, "repeat the command"]);
    assert!(asked.elapsed() < REFUSAL, "it takes {:?} to refuse the command", asked.elapsed());
    assert_eq!(who_votes(&room, &cluster, leader), before);
    let fewer = [&*of_leader, &of_stays].join(",");
    let done = voters(&room, &cluster, MASTERS, &["--set", &fewer]).ok();
    assert!(done.out.contains("2 masters vote"), "{done:?}");
    // The leader refuses the new node until it answers. Repeating the command soon works.
    let mut said = String::new();
    cluster.wait_for("the other node may vote", |cluster| {
        let done = voters(&room, cluster, MASTERS, &["--set", &both]);
        said = done.out + &done.err;
        done.code == Some(0)
    });
    assert!(said.contains("3 masters vote"), "{said}");
    let after = now(&[&of_leader, &of_stays, &of_new]);
    assert_eq!(who_votes(&room, &cluster, leader), after);
    cluster
        .wait_for("the new master has the binary, too", |cluster| binaries(cluster, MASTERS) == 1);

    // A node whose whole folder was emptied returns as a new node, without a vote.
    cluster.start_node(gone);
    cluster.wait_for("the node belongs to the cluster", |cluster| {
        cluster.is_ready(gone) && cluster.identity(gone).is_some_and(|it| it.1 != 0)
    });
    assert_ne!(number(&cluster, gone), of_gone);
    assert_eq!(who_votes(&room, &cluster, gone), after);
    cluster.kill_node(gone);
    // With one of the old voters dead, a decision needs the new one.
    cluster.kill_node(stays);
    assert_decides(&mut cluster);
}

/// A node that has lost everything comes back as another node at the same address.
#[test]
fn a_master_whose_whole_folder_is_lost_votes_again_with_one_command() {
    let _alone = alone();
    let mut cluster = Cluster::start(NODE, MASTERS, MASTERS);
    let room = Room::new(NODE);
    let [leader, lost, _] = leader_and_followers(&mut cluster);
    let old = number(&cluster, lost);
    cluster.kill_node(lost);
    fs::remove_dir_all(cluster.data(lost)).expect("it was there");
    cluster.start_node(lost);
    cluster.wait_for("the node is back", |cluster| {
        cluster.is_ready(lost) && cluster.identity(lost).is_some_and(|it| it.1 != 0)
    });
    let new = number(&cluster, lost);
    let at = cluster.listens(lost).to_string();
    let done = voters(&room, &cluster, leader, &["--readmit", &at]).ok();
    assert!(done.out.contains(&format!("node {at} votes in the place of")), "{done:?}");
    let votes = who_votes(&room, &cluster, leader);
    assert!(votes.contains(&new) && !votes.contains(&old) && votes.len() == MASTERS, "{votes:?}");
    // Other commands also take its address for the new node.
    let asked = cluster.serves(leader).to_string();
    for command in ["drain", "undrain"] {
        let done = room.run(&[command, &at, "--cluster", &asked]).ok();
        assert!(done.out.contains(&at), "{done:?}");
        let worker = rest::get(cluster.serves(leader), &format!("/api/v1/workers/{new}"));
        assert_eq!(worker.expect("the masters know it")["drains"], command == "drain");
    }
}

/// The leader does not dial a node that it has forgotten.
#[test]
fn a_node_finds_the_masters_that_have_replaced_all_that_it_knew() {
    let _alone = alone();
    let mut cluster = Cluster::start(NODE, 3, 1);
    let room = Room::new(NODE);
    let [old, new, away] = [0, 1, 2].map(|node| number(&cluster, node));
    cluster.kill_node(2);
    for set in [format!("{old},{new}"), new] {
        cluster.wait_for("the voters have changed", |cluster| {
            voters(&room, cluster, 1, &["--set", &set]).code == Some(0)
        });
    }
    cluster.kill_node(0);
    let at = cluster.serves(1).to_string();
    cluster.wait_for("the node is forgotten", |_| {
        room.run(&["forget", &away, "--cluster", &at]).code == Some(0)
    });
    cluster.join(2, cluster.listens(1));
    cluster.start_node(2);
    cluster.wait_for("the node has found the leader", |cluster| cluster.is_ready(2));
}

#[test]
fn the_first_node_returns_to_its_cluster_after_its_whole_data_folder_was_lost() {
    let _alone = alone();
    let mut cluster = Cluster::start(NODE, MASTERS, 1);
    let room = Room::new(NODE);
    let (_, id) = cluster.identity(0).expect("the node belongs to the cluster");
    let all: Vec<_> = (0..MASTERS).map(|node| number(&cluster, node)).collect();
    // A node must also live on if it cannot store the new voters. This folder is in its way. It
    // would end the master if this had not stored anything yet.
    cluster.wait_for("the last node's master has stored something", |cluster| {
        let stored = fs::read_to_string(cluster.data(2).join("identity.json"));
        stored.is_ok_and(|it| it.contains("\"formed\": true"))
    });
    let obstacle = cluster.data(2).join(".identity.json.new");
    fs::create_dir(&obstacle).expect("it is ours");
    for masters in 2..=MASTERS {
        let set = all[..masters].join(",");
        cluster.wait_for("one more master votes", |cluster| {
            voters(&room, cluster, 0, &["--set", &set]).code == Some(0)
        });
    }
    cluster.wait_for("the node reports that it cannot store the voters", |cluster| {
        cluster.logs().contains("the node continues and tries again")
    });
    assert!(!cluster.has_ended(2), "{}", cluster.logs());
    fs::remove_dir(obstacle).expect("it is ours");
    cluster.wait_for("the node has stored the voters", |cluster| {
        let stored = fs::read_to_string(cluster.data(2).join("identity.json"));
        stored.is_ok_and(|it| it.contains(&all[1]))
    });

    let lose = |cluster: &mut Cluster| {
        cluster.kill_node(0);
        fs::remove_dir_all(cluster.data(0)).expect("it was there");
    };
    let joins = |cluster: &mut Cluster| {
        cluster.start_node(0);
        cluster.wait_for("the node belongs to a cluster", |cluster| cluster.identity(0).is_some());
        cluster.identity(0).expect("it belongs to one").1
    };
    let returns = |cluster: &mut Cluster| {
        lose(cluster);
        joins(cluster) == id
    };
    assert!(returns(&mut cluster), "{}", cluster.logs());

    // If no other node answers, it cannot know of the cluster, and creates another one. The other
    // nodes must continue nevertheless.
    lose(&mut cluster);
    [1, 2].into_iter().for_each(|node| cluster.signal(node, "STOP"));
    let other = joins(&mut cluster);
    [1, 2].into_iter().for_each(|node| cluster.signal(node, "CONT"));
    assert_ne!(other, id);
    cluster.wait_for("the other nodes report it", |cluster| {
        cluster.logs().matches("this node ignores it").count() >= 2
    });
    assert!(!cluster.has_ended(1) && !cluster.has_ended(2), "{}", cluster.logs());
    // The message says what to do.
    assert!(returns(&mut cluster), "{}", cluster.logs());
    cluster.wait_for("the node is ready", |cluster| cluster.is_ready(0));
}
