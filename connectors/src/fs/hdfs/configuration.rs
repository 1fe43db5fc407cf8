//! Reads from Hadoop's configuration which name nodes a cluster has, or why that is unknown.
//!
//! The client library reads the configuration too, but it does not report what is missing. It also
//! keeps asking a name node whose machine is down. Gear therefore needs the list of name nodes, to
//! create a client that asks another one first.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

const SCHEME: &str = "hdfs://";
/// The files that the client library reads. If both set a property, the later file wins.
const FILES: [&str; 2] = ["core-site.xml", "hdfs-site.xml"];
const DEFAULT_HDFS: &str = "fs.defaultFS";
const SERVICES: &str = "dfs.ha.namenodes.";
const ADDRESS: &str = "dfs.namenode.rpc-address.";
const WEB_ADDRESS: &str = "dfs.namenode.http-address";
/// The host in the address of a name node that listens on all addresses of its machine.
const ANY_HOST: &str = "0.0.0.0";
const RANDOM_ORDER: &str = "dfs.client.failover.random.order.";
const PROVIDER: &str = "dfs.client.failover.proxy.provider.";
/// The way to reach name nodes that asks only the active one. The client library could also ask
/// observers, but then the first answers of a process may be older than the last write.
const ACTIVE_ONLY: &str =
    "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider";

/// A property and its value.
pub(crate) type Property = (String, String);

/// Hadoop's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Configuration {
    /// No environment variable names a folder.
    Unnamed,
    /// The folder that the environment names has no configuration.
    Missing(PathBuf),
    /// This parser does not understand the configuration; the client library may.
    Unclear,
    /// The configuration was read.
    Known {
        /// Its folder.
        folder: PathBuf,
        /// The properties by name.
        properties: BTreeMap<String, String>,
    },
}

impl Configuration {
    /// Reads the folder that `HADOOP_CONF_DIR` names, or else `HADOOP_HOME`, as the client library
    /// does.
    pub(crate) fn of_environment() -> Self {
        let home = || Some(Path::new(&std::env::var_os("HADOOP_HOME")?).join("etc/hadoop"));
        let Some(folder) = std::env::var_os("HADOOP_CONF_DIR").map(PathBuf::from).or_else(home)
        else {
            return Self::Unnamed;
        };
        let mut texts = Vec::new();
        for name in FILES {
            let path = folder.join(name);
            match std::fs::read_to_string(&path) {
                Ok(text) => texts.push(text),
                Err(_) if !path.exists() => {}
                Err(_) => return Self::Unclear,
            }
        }
        Self::parse(folder, &texts)
    }

    /// Parses the files of a folder.
    pub(super) fn parse(folder: PathBuf, texts: &[String]) -> Self {
        if texts.is_empty() {
            return Self::Missing(folder);
        }
        match super::properties::read(&folder, texts) {
            Some(properties) => Self::Known { folder, properties },
            None => Self::Unclear,
        }
    }

    /// The value of a property.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        match self {
            Self::Known { properties, .. } => properties.get(name).map(String::as_str),
            Self::Unnamed | Self::Missing(_) | Self::Unclear => None,
        }
    }

    /// Extra properties for the clients of a cluster such as `hdfs://service`. There is one list
    /// per client, and each client asks another name node first. An empty list means that the
    /// client needs no extra properties.
    ///
    /// # Errors
    /// Why the cluster is unknown, and what the user can do.
    pub(crate) fn clients(&self, authority: &str) -> Result<Vec<Vec<Property>>, String> {
        let named = authority.strip_prefix(SCHEME).unwrap_or(authority);
        let (folder, properties) = match self {
            Self::Known { folder, properties } => (folder, properties),
            Self::Unclear => return Ok(vec![Vec::new()]),
            Self::Unnamed | Self::Missing(_) if has_port(named) => return Ok(vec![Vec::new()]),
            Self::Unnamed => {
                return Err(format!("{}, and HADOOP_CONF_DIR is not set; {ADVICE}", what(named)));
            }
            Self::Missing(folder) => {
                return Err(format!(
                    "{}, and there is neither core-site.xml nor hdfs-site.xml in {}, which \
                     HADOOP_CONF_DIR or HADOOP_HOME names; {ADVICE}",
                    what(named),
                    folder.display()
                ));
            }
        };
        let folder = folder.display();
        let default = || properties.get(DEFAULT_HDFS).and_then(|it| it.strip_prefix(SCHEME));
        let service = if named.is_empty() { default().unwrap_or_default() } else { named };
        let service = service.split('/').next().unwrap_or_default();
        if service.is_empty() {
            return Err(format!(
                "the URL does not name an HDFS, and neither does {DEFAULT_HDFS} in {folder} \
                 (HADOOP_CONF_DIR); {ADVICE}"
            ));
        }
        if has_port(service) {
            return Ok(vec![Vec::new()]);
        }
        let Some(nodes) = properties.get(&format!("{SERVICES}{service}")) else {
            let known = properties.keys().filter_map(|name| name.strip_prefix(SERVICES));
            let known: Vec<_> = known.map(|name| format!("`{name}`")).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            return Err(format!(
                "`{service}` is not a name service of the configuration in {folder} \
                 (HADOOP_CONF_DIR), which defines {known}; {ADVICE}"
            ));
        };
        // The client library treats spaces as part of a name or an address, and ignores name nodes
        // without an address.
        let address = |node| {
            let name = format!("{ADDRESS}{service}.{node}");
            Some((name.clone(), properties.get(&name)?.clone()))
        };
        let nodes = nodes.split(',').map(str::trim);
        let (mut nodes, addresses): (VecDeque<_>, Vec<Property>) =
            nodes.filter_map(|node| Some((node, address(node)?))).unzip();
        if nodes.is_empty() {
            return Err(format!(
                "the name service `{service}` has no name node with an address: set \
                 {SERVICES}{service} and {ADDRESS}{service}.NODE in {folder} (HADOOP_CONF_DIR)"
            ));
        }
        let clients = (0..nodes.len()).map(|_| {
            let order = nodes.make_contiguous().join(",");
            nodes.rotate_left(1);
            let own = [
                (format!("{SERVICES}{service}"), order),
                (format!("{RANDOM_ORDER}{service}"), "false".to_owned()),
                (format!("{PROVIDER}{service}"), ACTIVE_ONLY.to_owned()),
            ];
            own.into_iter().chain(addresses.iter().cloned()).collect()
        });
        Ok(clients.collect())
    }

    /// The addresses at which the name nodes of a cluster serve HTTP, as far as the configuration
    /// has them.
    pub(super) fn web_addresses(&self, authority: &str) -> Vec<String> {
        let Self::Known { properties, .. } = self else { return Vec::new() };
        let default = properties.get(DEFAULT_HDFS).and_then(|it| it.strip_prefix(SCHEME));
        let default = default.and_then(|it| it.split('/').next()).unwrap_or_default();
        let named = authority.strip_prefix(SCHEME).unwrap_or(authority);
        let service = if named.is_empty() { default } else { named };
        let nodes: Vec<String> = match properties.get(&format!("{SERVICES}{service}")) {
            Some(nodes) => {
                nodes.split(',').map(|node| format!(".{service}.{}", node.trim())).collect()
            }
            None if service == default => vec![String::new()],
            None => Vec::new(),
        };
        let address = |node: &String| {
            let (host, port) = properties.get(&format!("{WEB_ADDRESS}{node}"))?.rsplit_once(':')?;
            if host != ANY_HOST {
                return Some(format!("{host}:{port}"));
            }
            let rpc = properties.get(&format!("{}{node}", ADDRESS.trim_end_matches('.')));
            let (host, _) = rpc.map_or(service, String::as_str).rsplit_once(':')?;
            Some(format!("{host}:{port}"))
        };
        nodes.iter().filter_map(address).collect()
    }
}

const ADVICE: &str = "write hdfs://host:port/path, or set HADOOP_CONF_DIR to the folder of the \
                      configuration that defines the name";

fn what(named: &str) -> String {
    if named.is_empty() {
        return "the URL does not name an HDFS".to_owned();
    }
    format!("`{named}` has no port, so it must be a name service")
}

/// True for the address of a name node. An IPv6 address contains colons itself.
fn has_port(named: &str) -> bool {
    named.rsplit_once(']').map_or(named, |(_, after)| after).contains(':')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known(properties: &[(&str, &str)]) -> Configuration {
        let text = |(name, value): &(&str, &str)| {
            format!("<property><name>{name}</name><value>\n {value} </value></property>")
        };
        let text: String = properties.iter().map(text).collect();
        let text = format!("<?xml version=\"1.0\"?>\n<configuration>{text}</configuration>");
        Configuration::parse("/etc/hadoop".into(), &[text])
    }

    fn pair() -> Configuration {
        known(&[
            ("fs.defaultFS", "hdfs://gear/"),
            ("dfs.ha.namenodes.gear", "one, two ,three"),
            (
                "dfs.client.failover.proxy.provider.gear",
                "org.apache.hadoop.hdfs.server.namenode.ha.ObserverReadProxyProvider",
            ),
            ("dfs.namenode.rpc-address.gear.one", "a:8020"),
            ("dfs.namenode.rpc-address.gear.two", "b:8020"),
        ])
    }

    #[test]
    fn each_client_of_a_name_service_asks_another_node_first() {
        for url in ["hdfs://gear", "hdfs://"] {
            let clients = pair().clients(url).unwrap();
            let order = |client: &Vec<Property>| client[0].clone();
            let name = "dfs.ha.namenodes.gear".to_owned();
            assert_eq!(
                clients.iter().map(order).collect::<Vec<_>>(),
                [(name.clone(), "one,two".to_owned()), (name, "two,one".to_owned())]
            );
            let all = [
                ("dfs.client.failover.random.order.gear", "false"),
                ("dfs.client.failover.proxy.provider.gear", ACTIVE_ONLY),
                ("dfs.namenode.rpc-address.gear.one", "a:8020"),
                ("dfs.namenode.rpc-address.gear.two", "b:8020"),
            ];
            let all = all.map(|(name, value)| (name.to_owned(), value.to_owned()));
            assert!(clients.iter().all(|client| client[1..] == all), "{clients:?}");
        }
    }

    #[test]
    fn an_address_needs_no_configuration() {
        let missing = Configuration::Missing("/none".into());
        for configuration in [Configuration::Unnamed, missing, pair(), Configuration::Unclear] {
            for url in ["hdfs://h:8020", "hdfs://[::1]:8020"] {
                assert_eq!(configuration.clients(url), Ok(vec![Vec::new()]), "{configuration:?}");
            }
        }
        let single = known(&[("fs.defaultFS", "hdfs://h:8020")]);
        assert_eq!(single.clients("hdfs://"), Ok(vec![Vec::new()]));
    }

    #[test]
    fn the_web_addresses_are_those_of_the_configuration() {
        let service = known(&[
            ("fs.defaultFS", "hdfs://gear/"),
            ("dfs.ha.namenodes.gear", "one, two,three"),
            ("dfs.namenode.rpc-address.gear.two", "b:8020"),
            ("dfs.namenode.http-address.gear.one", "a:9870"),
            ("dfs.namenode.http-address.gear.two", "0.0.0.0:9871"),
        ]);
        for url in ["hdfs://gear", "hdfs://"] {
            assert_eq!(service.web_addresses(url), ["a:9870", "b:9871"]);
        }
        let web = ("dfs.namenode.http-address", "0.0.0.0:9870");
        let single = known(&[("fs.defaultFS", "hdfs://h:8020"), web]);
        assert_eq!(single.web_addresses("hdfs://h:8020"), ["h:9870"]);
        for (unknown, url) in
            [(single, "hdfs://other:8020"), (Configuration::Unnamed, "hdfs://h:8020")]
        {
            assert_eq!(unknown.web_addresses(url), [] as [&str; 0]);
        }
    }

    #[test]
    fn what_is_not_known_is_said_with_what_to_do() {
        let missing = Configuration::Missing("/none".into());
        let lame = known(&[("dfs.ha.namenodes.gear", "one")]);
        let unset = known(&[("dfs.replication", "3")]);
        for (configuration, url, says) in [
            (Configuration::Unnamed, "hdfs://service", "HADOOP_CONF_DIR is not set"),
            (Configuration::Unnamed, "hdfs://", "does not name an HDFS"),
            (missing, "hdfs://service", "nor hdfs-site.xml in /none"),
            (pair(), "hdfs://service", "which defines `gear`"),
            (unset.clone(), "hdfs://service", "which defines none"),
            (unset, "hdfs://", "fs.defaultFS in /etc/hadoop"),
            (lame, "hdfs://gear", "set dfs.ha.namenodes.gear and dfs.namenode.rpc-address.gear"),
        ] {
            let error = configuration.clients(url).unwrap_err();
            assert!(error.contains(says) && error.contains("HADOOP_CONF_DIR"), "{error}");
        }
    }

    #[test]
    fn what_is_not_understood_is_left_to_the_client() {
        for text in ["no XML", "<configuration>&other;</configuration>"] {
            let unclear = Configuration::parse("/etc/hadoop".into(), &[text.to_owned()]);
            assert_eq!(unclear, Configuration::Unclear);
            assert_eq!(unclear.clients("hdfs://gear"), Ok(vec![Vec::new()]));
        }
        let none = Configuration::parse("/etc/hadoop".into(), &[]);
        assert_eq!(none, Configuration::Missing("/etc/hadoop".into()));
    }
}
