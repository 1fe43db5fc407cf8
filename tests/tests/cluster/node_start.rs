//! Nodes that cannot start with their options or data. Each must say why, and what to do.

use std::fs;
use std::net::{TcpListener, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use gear_tests::cluster::{Cluster, free_address};
use gear_tests::process::{Ended, Room};

const NODE: &str = env!("CARGO_BIN_EXE_node_program");

fn room() -> Room {
    Room::new(NODE)
}

/// Any free ports.
const ANYWHERE: [&str; 4] = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];

fn refused(room: &Room, arguments: &[&str], says: &[&str]) -> Ended {
    let ended = room.run(&[&["start"], arguments].concat());
    assert!(ended.out.is_empty(), "the node reported that it started: {ended:?}");
    ended.refused(says)
}

#[test]
fn a_port_in_use_is_named_and_so_is_what_to_do() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("there is a port");
    let at = taken.local_addr().expect("it has an address").to_string();
    refused(
        &room(),
        &["--listen", &at, ANYWHERE[2], ANYWHERE[3]],
        &["--listen", &at, "in use", "address of its own"],
    );
    // A port that the kernel chooses for UDP may be in use for TCP.
    let taken = UdpSocket::bind(free_address()).expect("the port is free");
    let at = taken.local_addr().expect("it has an address").to_string();
    refused(
        &room(),
        &["--listen", &at, ANYWHERE[2], ANYWHERE[3]],
        &["--listen", &at, "UDP", "in use"],
    );
}

#[test]
fn what_an_option_does_not_mean_is_named() {
    let room = room();
    refused(&room, &["--listen", "nowhere"], &["--listen nowhere"]);
    refused(&room, &["--masters", "0"], &["--masters 0", "1, 3 or 5"]);
    refused(&room, &["--memory", "lots"], &["--memory lots", "512M"]);
    let odd_store = [&ANYWHERE[..], &["--checkpoints", "s3:bucket"]].concat();
    refused(&room, &odd_store, &["s3:bucket", "file:///mnt/gear"]);
    refused(&room, &["--config", "gone.toml"], &["gone.toml"]);
    room.write("odd.toml", "mastres = 3\n");
    refused(&room, &["--config", "odd.toml"], &["odd.toml", "mastres"]);
}

#[test]
fn a_data_folder_is_one_node_s() {
    let cluster = Cluster::start(NODE, 1, 1);
    let room = room();
    let data = cluster.path("node-0");
    let data = data.to_str().expect("it is text");
    refused(&room, &["--data", data, "--listen", "127.0.0.1:0"], &["in use by process", "--data"]);
}

#[test]
fn a_data_folder_of_another_cluster_is_refused() {
    let mut one = Cluster::start(NODE, 1, 1);
    let mut other = Cluster::start(NODE, 1, 1);
    let node = one.add();
    one.start_node(node);
    one.wait_for("the node belongs to the first cluster", |one| one.identity(node).is_some());
    assert_eq!(one.stop_node(node), Some(0));
    one.join(node, other.listens(0));
    one.start_node(node);
    one.wait_for("the node has refused to start", |one| one.has_ended(node));
    let logs = one.logs();
    assert!(logs.contains("belongs to cluster") && logs.contains("another folder"), "{logs}");
    assert!(other.leader().is_some(), "the other cluster must not be affected");
}

fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp").arg("-r").arg(from).arg(to).status();
    assert!(status.expect("the command `cp` could not be started").success());
}

#[test]
fn a_cloned_machine_does_not_take_the_place_of_the_original() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    let clone = cluster.add();
    copy(cluster.data(0), cluster.data(clone));
    cluster.start_node(clone);
    cluster.wait_for("the clone has refused to start", |cluster| cluster.has_ended(clone));
    let logs = cluster.logs();
    assert!(logs.contains("another machine runs this node with a copy"), "{logs}");
    assert!(cluster.is_ready(0), "{logs}");
}

/// A node that has moved asks at its former address whether it still runs there.
#[test]
fn a_node_can_be_told_to_end_while_its_former_address_does_not_answer() {
    // The node waits 15 s for an answer.
    const AT_ONCE: Duration = Duration::from_secs(10);
    let mut cluster = Cluster::start(NODE, 1, 1);
    assert_eq!(cluster.stop_node(0), Some(0));
    let silent = TcpListener::bind("127.0.0.1:0").expect("there is a port");
    let at = silent.local_addr().expect("it has an address").to_string();
    let path = cluster.path("node-0/identity.json");
    let identity = fs::read_to_string(&path).expect("it is there");
    let moved = identity.replace(&cluster.serves(0).to_string(), &at);
    let moved: String = moved.split_inclusive('\n').filter(|it| !it.contains("crc32c")).collect();
    fs::write(&path, moved).expect("it can be written");
    silent.set_nonblocking(true).expect("it is a socket");
    cluster.start_node(0);
    let mut question = None;
    cluster.wait_for("the node asks at its former address", |_| {
        question = silent.accept().ok();
        question.is_some()
    });
    let began = Instant::now();
    assert_eq!(cluster.stop_node(0), Some(0), "{}", cluster.logs());
    assert!(began.elapsed() < AT_ONCE, "it took {:?}", began.elapsed());
}

#[test]
fn damage_in_the_data_folder_is_refused_and_never_believed() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    assert_eq!(cluster.stop_node(0), Some(0));
    let disk = cluster.path("node-0/masters.redb");
    let intact = fs::read(&disk).expect("it is there");
    fs::write(&disk, &intact[..intact.len() / 2]).expect("it can be written");
    cluster.start_node(0);
    cluster.wait_for("the node has refused to start", |cluster| cluster.has_ended(0));
    assert!(cluster.logs().contains("masters.redb is damaged"), "{}", cluster.logs());
    fs::write(&disk, &intact).expect("it can be written");
    fs::write(cluster.path("node-0/identity.json"), "{").expect("it can be written");
    cluster.start_node(0);
    cluster.wait_for("the node has refused to start", |cluster| cluster.has_ended(0));
    assert!(cluster.logs().contains("identity.json is damaged"), "{}", cluster.logs());
}

#[test]
fn a_master_whose_disk_is_gone_does_not_vote() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    assert_eq!(cluster.stop_node(0), Some(0));
    fs::remove_file(cluster.path("node-0/masters.redb")).expect("it is there");
    cluster.start_node(0);
    cluster.wait_for("it says so", |cluster| cluster.logs().contains("does not vote"));
    assert_eq!(cluster.leader(), None);
}

/// The folder of a store is empty while its disk is not mounted.
#[test]
fn a_node_does_not_start_with_a_checkpoint_store_in_which_apps_would_start_over() {
    let mut cluster = Cluster::start(NODE, 1, 1);
    assert_eq!(cluster.stop_node(0), Some(0));
    let (store, disk) = (cluster.path("checkpoints"), cluster.path("disk"));
    fs::rename(&store, &disk).expect("the node has created it");
    cluster.start_node(0);
    cluster.wait_for("the node has refused to start", |cluster| cluster.has_ended(0));
    assert!(cluster.logs().contains("has lost its content"), "{}", cluster.logs());
    fs::remove_dir_all(&store).expect("the node has created it again");
    fs::rename(&disk, &store).expect("it is ours");
    cluster.start_node(0);
    cluster.wait_for("the node is ready", |cluster| cluster.is_ready(0));

    let other = format!("file://{}", cluster.path("other").display());
    cluster.keep_checkpoints_at(&other, &[]);
    let node = cluster.add();
    cluster.start_node(node);
    cluster.wait_for("the other node has refused to start", |cluster| cluster.has_ended(node));
    assert!(cluster.logs().contains("is not that of the other nodes"), "{}", cluster.logs());
    assert!(cluster.is_ready(0), "{}", cluster.logs());
}

/// Earlier versions have given no id to a store, and a copy of its content may lack it.
#[test]
fn nodes_start_with_a_checkpoint_store_that_has_no_id() {
    let mut cluster = Cluster::start(NODE, 2, 1);
    let [id, apps] = ["store-id", "apps"].map(|it| cluster.path("checkpoints").join(it));
    let first = fs::read(&id).expect("the first node has written it");
    for is_restored in [true, false] {
        (0..2).for_each(|node| cluster.kill_node(node));
        fs::remove_file(&id).expect("it is there");
        if is_restored {
            fs::create_dir_all(apps.join("app-1")).expect("it is ours");
        } else {
            fs::remove_dir_all(&apps).expect("it is ours");
            for node in 0..2 {
                fs::remove_file(cluster.data(node).join("store.json")).expect("it is there");
            }
        }
        cluster.start_node(0);
        // This is too early for the second node to find the id that the first one writes.
        sleep(Duration::from_millis(700));
        cluster.start_node(1);
        cluster
            .wait_for("both nodes are ready", |cluster| (0..2).all(|node| cluster.is_ready(node)));
        assert_eq!(fs::read(&id).expect("it is there again") == first, is_restored);
    }

    // An earlier version has started the second node without the disk of the store, and an app has
    // begun there from nothing.
    assert_eq!(cluster.stop_node(1), Some(0));
    fs::remove_file(cluster.data(1).join("store.json")).expect("it is there");
    let other = cluster.path("other");
    fs::create_dir_all(other.join("apps/app-1")).expect("it is ours");
    cluster.keep_checkpoints_at(&format!("file://{}", other.display()), &[]);
    cluster.start_node(1);
    cluster.wait_for("the second node is ready", |cluster| cluster.is_ready(1));
    assert!(!other.join("store-id").exists(), "the folder must not count as a store");
    assert!(cluster.logs().contains("this node runs no processes"), "{}", cluster.logs());
}

#[test]
fn a_seed_that_is_killed_while_it_waits_makes_no_second_cluster() {
    let mut cluster = Cluster::new(NODE, 3);
    for _ in 0..3 {
        cluster.add();
    }
    cluster.start_node(0);
    cluster.start_node(1);
    cluster.wait_for("it waits for one more", |cluster| cluster.logs().contains("2 of 3 masters"));
    assert_eq!(cluster.identity(0), None, "nothing is decided yet");
    cluster.kill_node(0);
    cluster.start_node(2);
    cluster.start_node(0);
    cluster.wait_for("a master leads", |cluster| cluster.leader().is_some());
    cluster.wait_for("all nodes belong to the cluster", |cluster| {
        (0..3).all(|node| cluster.identity(node).is_some())
    });
    let clusters: Vec<_> = (0..3).filter_map(|node| Some(cluster.identity(node)?.1)).collect();
    assert_eq!(clusters, [clusters[0]; 3]);
    // Restart all nodes at once: they must find each other again.
    for node in 0..3 {
        cluster.kill_node(node);
    }
    for node in 0..3 {
        cluster.start_node(node);
    }
    cluster.wait_for("a master leads again", |cluster| cluster.leader().is_some());
}

#[test]
fn a_job_without_keys_says_that_its_node_has_kept_them() {
    let mock = TcpListener::bind("127.0.0.1:0").expect("there is a port");
    mock.set_nonblocking(true).expect("it is a socket");
    let url = format!("http://{}", mock.local_addr().expect("it has an address"));
    let mut cluster = Cluster::new(NODE, 1);
    let home = cluster.path("home");
    cluster.set_variable("HOME", &home.to_string_lossy());
    cluster.set_variable("XDG_STATE_HOME", &gear_tests::owner::state_home().to_string_lossy());
    cluster.set_variable("AWS_ACCESS_KEY_ID", "of-the-node");
    cluster.set_variable("AWS_EC2_METADATA_DISABLED", "true");
    cluster.set_variable("AWS_EC2_METADATA_SERVICE_ENDPOINT", &url);
    cluster.start_nodes(1);
    let out = cluster.path("out").to_string_lossy().into_owned();
    let job = Path::new(env!("CARGO_BIN_EXE_job_word_count"));
    let app = cluster.submit(job, 1, &["s3://bucket/words", "--out", &out]);
    let mut said = String::new();
    cluster.wait_for("the app names the variable", |cluster| {
        said = format!("{:?}", cluster.app(app));
        said.contains("The node has AWS_ACCESS_KEY_ID")
    });
    assert!(!said.contains("of-the-node") && mock.accept().is_err(), "{said}");
}
