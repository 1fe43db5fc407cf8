//! The files of `node/deploy`. Their values have to fit each other, and what runs them.

use std::fs;

/// The number after the first of these texts in a file of `node/deploy`.
fn number(file: &str, before: &str) -> u64 {
    let text = text(file);
    let (_, rest) = text.split_once(before).unwrap_or_else(|| panic!("{file} has no {before}"));
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().unwrap_or_else(|_| panic!("{file}: a number has to follow {before}"))
}

fn text(file: &str) -> String {
    let path = gear_tidy::root().join("node/deploy").join(file);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[test]
fn jobs_use_up_only_a_part_of_the_memory_whose_end_ends_the_whole_pod() {
    let manifest = "kubernetes/gear.yaml";
    let jobs = number(manifest, "GEAR_NODE_MEMORY, value: \"");
    let pod = number(manifest, "limits:\n              memory: ");
    assert!(5 * jobs <= 4 * pod, "{jobs} GB for jobs of {pod} GiB");
}

#[test]
fn a_node_that_is_stopped_has_time_to_move_its_work() {
    let manifest = "kubernetes/gear.yaml";
    let drain = number(manifest, "GEAR_NODE_DRAIN_TIMEOUT, value: ");
    assert!(number(manifest, "terminationGracePeriodSeconds: ") > drain);
    let drain = number("gear-node.toml", "drain-timeout = \"");
    assert!(number("gear-node.service", "\nTimeoutStopSec=") > drain);
}

/// With `minAvailable`, the voters could go at once if someone adds pods to their set.
#[test]
fn neither_a_drain_nor_the_loss_of_a_machine_takes_two_masters() {
    let manifest = text("kubernetes/gear.yaml");
    assert_eq!(number("kubernetes/gear.yaml", "\n  maxUnavailable: "), 1);
    assert!(!manifest.contains("minAvailable"), "{manifest}");
    let rule = "/spec/template/spec/affinity/podAntiAffinity/\
                requiredDuringSchedulingIgnoredDuringExecution";
    let keys = keys(&manifest);
    for key in ["topologyKey", "labelSelector/matchLabels/app"] {
        assert!(keys.contains(&format!("{rule}/{key}")), "{key}: {keys:?}");
    }
    assert!(manifest.contains("- topologyKey: kubernetes.io/hostname\n"), "{manifest}");
}

#[test]
fn the_page_names_the_user_that_must_own_shared_volumes() {
    let user = number("kubernetes/gear.yaml", "runAsUser: ");
    assert_eq!(number("Dockerfile", "\nUSER "), user);
    let page = fs::read_to_string(gear_tidy::root().join("docs/operate/kubernetes.md"));
    assert!(page.expect("it is there").contains(&format!("`chown {user}:{user}`")));
}

/// By default, systemd gives up after five failures within ten seconds.
#[test]
fn a_node_is_started_until_what_it_needs_is_there() {
    let unit = text("gear-node.service");
    let (head, _) = unit.split_once("\n[Service]\n").expect("it has a section for the service");
    assert!(head.contains("\nStartLimitIntervalSec=0\n"), "{head}");
    assert!(unit.contains("\nRestart=always\n"), "{unit}");
}

#[test]
fn the_image_trusts_the_certificates_of_public_authorities() {
    let image = text("Dockerfile");
    let (_, last) = image.rsplit_once("\nFROM ").expect("it has a last stage");
    assert!(last.contains("apt-get install") && last.contains("ca-certificates"), "{last}");
}

/// The command in the file sends the whole repository to Docker, except what this file names.
#[test]
fn an_image_is_built_without_what_was_built_here() {
    assert!(text("Dockerfile").contains("docker build -f node/deploy/Dockerfile -t gear-node ."));
    let ignored = fs::read_to_string(gear_tidy::root().join(".dockerignore"));
    let ignored = ignored.expect("it is in the folder from which the image is built");
    for name in [".git", "**/target"] {
        assert!(ignored.lines().any(|line| line == name), "{name}: {ignored}");
    }
}

/// Certificates are created in `--dir`, and a node keeps its secrets in `--data`.
#[test]
fn the_keys_that_the_guides_create_reach_neither_git_nor_docker() {
    let mut folders = vec!["gear-certs", "gear-data", "machines"];
    let pages = gear_tidy::documents::pages().unwrap_or_else(|error| panic!("{error}"));
    for block in pages.iter().flat_map(|page| &page.blocks) {
        let words: Vec<_> = block.text.split_whitespace().collect();
        let named = words.windows(2).filter(|pair| ["--data", "--dir"].contains(&pair[0]));
        let relative = named.map(|pair| pair[1]).filter(|it| it.starts_with(char::is_lowercase));
        folders.extend(relative.filter_map(|path| path.split('/').next()));
    }
    assert!(folders.contains(&"certs"), "{folders:?}");
    for file in [".gitignore", ".dockerignore"] {
        let ignored = fs::read_to_string(gear_tidy::root().join(file)).expect("it is there");
        for folder in &folders {
            let is_ignored = ignored
                .lines()
                .any(|line| line.trim_start_matches(['*', '/']).trim_end_matches('/') == *folder);
            assert!(is_ignored, "{file} lacks {folder}");
        }
    }
}

/// Otherwise the node is the first process there, which gets the programs that jobs leave behind.
#[test]
fn containers_have_a_first_process_that_reaps_others() {
    let (image, pod) = (text("Dockerfile"), text("kubernetes/gear.yaml"));
    assert!(image.contains("docker run --init "), "{image}");
    assert!(pod.lines().any(|line| line == "      shareProcessNamespace: true"), "{pod}");
}

/// The unit lets the service write only below its own folder.
#[test]
fn the_folder_of_a_shared_checkpoint_store_can_be_made_writable_and_waited_for() {
    let (unit, options) = (text("gear-node.service"), text("gear-node.toml"));
    assert!(options.contains("\n# checkpoints = \"file:///mnt/gear\""), "{options}");
    let (head, service) = unit.split_once("\n[Service]\n").expect("it has a section for it");
    assert!(head.contains("\n# RequiresMountsFor=/mnt/gear\n"), "{head}");
    let (service, _) = service.split_once("\n[Install]\n").expect("another section follows");
    for line in ["ProtectSystem=strict", "# ReadWritePaths=/mnt/gear"] {
        assert!(service.lines().any(|it| it == line), "{line}: {service}");
    }
}

/// Jobs run as the user of the service, and other users need what they write.
#[test]
fn other_users_can_read_the_output_of_jobs_and_not_their_state() {
    let unit = text("gear-node.service");
    assert!(!unit.contains("\nUMask="), "it would count for the output too: {unit}");
    for line in ["StateDirectoryMode=0700", "# ReadWritePaths=/mnt/results"] {
        assert!(unit.lines().any(|it| it == line), "{line}: {unit}");
    }
}

/// The keys of a text in YAML that consists of maps and lists, each behind the keys around it.
fn keys(yaml: &str) -> Vec<String> {
    let mut around: Vec<(usize, String)> = Vec::new();
    let mut found = Vec::new();
    for line in yaml.lines() {
        // An entry of a list is as deep as its text.
        let text = line.trim_start_matches([' ', '-']);
        let depth = line.len() - text.len();
        around.retain(|(at, _)| *at < depth);
        let mut path = around.last().map_or(String::new(), |(_, path)| path.clone());
        let (key, map) = text.split_once('{').unwrap_or((text, ""));
        if let Some((key, _)) = key.split_once(':') {
            path = format!("{path}/{key}");
            around.push((depth, path.clone()));
            found.push(path.clone());
        }
        let inner = map.split(", ").filter_map(|it| it.split_once(": "));
        found.extend(inner.map(|(key, _)| format!("{path}/{key}")));
    }
    found
}

/// The configurations of Prometheus: that for machines, and that for pods.
fn scrape_configurations() -> [String; 2] {
    let page = fs::read_to_string(gear_tidy::root().join("docs/reference/metrics.md"));
    let page = page.expect("it is there");
    let blocks = page.split("\n```yaml\n").skip(1);
    let blocks = blocks.map(|it| it.split("\n```\n").next().unwrap_or_default().to_owned());
    blocks.collect::<Vec<_>>().try_into().expect("the page has two configurations")
}

#[test]
fn prometheus_gets_what_it_needs_to_read_the_metrics_of_machines() {
    let [yaml, _] = scrape_configurations();
    let expected = [
        "/scrape_configs",
        "/scrape_configs/job_name",
        "/scrape_configs/scheme",
        "/scrape_configs/authorization",
        "/scrape_configs/authorization/credentials_file",
        "/scrape_configs/tls_config",
        "/scrape_configs/tls_config/ca_file",
        "/scrape_configs/static_configs",
        "/scrape_configs/static_configs/targets",
    ];
    assert_eq!(keys(&yaml), expected);
    // These are the nodes of the page about several machines.
    let page = fs::read_to_string(gear_tidy::root().join("docs/operate/production.md"));
    let nodes = ["gear-1:7480", "gear-2:7480", "gear-3:7480"];
    assert!(page.expect("it is there").contains(&format!("GEAR_CLUSTER={}`", nodes.join(","))));
    assert!(yaml.ends_with(&format!("- targets: [{}]", nodes.join(", "))), "{yaml}");
}

#[test]
fn prometheus_gets_what_it_needs_to_read_the_metrics_of_the_pods() {
    let [_, yaml] = scrape_configurations();
    // Prometheus refuses a configuration with any other key.
    let expected = [
        "/scrape_configs",
        "/scrape_configs/job_name",
        "/scrape_configs/scheme",
        "/scrape_configs/authorization",
        "/scrape_configs/authorization/credentials_file",
        "/scrape_configs/tls_config",
        "/scrape_configs/tls_config/ca_file",
        "/scrape_configs/tls_config/server_name",
        "/scrape_configs/dns_sd_configs",
        "/scrape_configs/dns_sd_configs/names",
        "/scrape_configs/dns_sd_configs/type",
        "/scrape_configs/dns_sd_configs/port",
    ];
    assert_eq!(keys(&yaml), expected);
    // The certificate of the pods has this name, and they serve REST at this port.
    let value = |key: &str| {
        let (_, rest) = yaml.split_once(key).expect("the key is there");
        rest.split(['\n', '}']).next().expect("a text has a begin").trim().to_owned()
    };
    let manifest = text("kubernetes/gear.yaml");
    let (head, _) = manifest.split_once("\napiVersion: ").expect("comments come first");
    assert!(head.contains(&value("server_name:")), "{head}");
    assert!(manifest.contains(&format!("{{name: https, containerPort: {}, ", value("port:"))));
}

/// A shell empties the file of a `>` before `token create` refuses a name that exists.
#[test]
fn commands_that_are_run_again_keep_the_token() {
    let pages = gear_tidy::documents::pages().unwrap_or_else(|error| panic!("{error}"));
    let blocks = pages.iter().flat_map(|page| &page.blocks).filter(|it| it.language == "sh");
    let lines = blocks.flat_map(|block| block.text.lines());
    let lines: Vec<_> =
        lines.filter(|it| it.contains("token create ") && it.contains('>')).collect();
    assert!(!lines.is_empty(), "no page creates a token");
    for line in lines {
        assert!(line.contains("set -C; gear-node token create "), "{line}");
    }
}
