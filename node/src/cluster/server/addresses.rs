//! The addresses that a node tells others, and a warning if other machines cannot use them.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use gear_core::protocol::control::Address;
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::config::Config;
use crate::cluster::security::OwnerToken;
use crate::runtime::print;

/// Tells the person who has started the node where it is.
pub(super) fn show(
    listen: &Address,
    rest: SocketAddr,
    has_tls: bool,
    owner: Option<&OwnerToken>,
    folder: &Path,
) {
    let scheme = if has_tls { "https" } else { "http" };
    let (dashboard, folder) = (reached_at(rest, listen), folder.display());
    let shown = owner.filter(|_| print::make_private(rustix::stdio::stdout()));
    let sign_in = shown.map(|it| format!("#token={}", it.secret())).unwrap_or_default();
    let file = owner.map(|it| format!("token file  {}\n", it.path().display())).unwrap_or_default();
    // A node runs whether or not anything reads its output.
    let _ = print::show(format_args!(
        "the node listens at {listen}\nREST        {scheme}://{rest}\ndashboard   \
         {scheme}://{dashboard}/{sign_in}\ndata folder {folder}\n{file}"
    ));
}

/// Time limit for the name of another node. The start of this node waits for it.
const NAME_TIMEOUT: Duration = Duration::from_secs(1);

/// The address at which others can reach a socket. If it is bound to all addresses of the machine,
/// its host is that of `listen`.
pub(super) fn reached_at(bound: SocketAddr, listen: &Address) -> String {
    match listen.0.rsplit_once(':') {
        Some((host, _)) if bound.ip().is_unspecified() => format!("{host}:{}", bound.port()),
        _ => bound.to_string(),
    }
}

/// The warning for a node whose options keep other machines from reaching it at `listen`; none if
/// they do not.
pub(super) async fn warning(config: &Config, listen: &Address) -> Option<String> {
    let bound = config.listen;
    if bound.ip().is_unspecified() && config.advertise.is_none() {
        return Some(format!(
            "other machines cannot reach this node at {listen}, the address that it tells them: \
             start it with --advertise and the host name of this machine"
        ));
    }
    if !bound.ip().is_loopback() {
        return None;
    }
    for name in &config.join {
        // An unknown name has a message of its own, and may become known.
        let Ok(found) = timeout(NAME_TIMEOUT, lookup_host(name)).await else { return None };
        let Ok(mut found) = found else { continue };
        if !found.any(|it| it.ip().is_loopback()) {
            return Some(format!(
                "only this machine can reach this node at {listen}: if {name} is another machine, \
                 start the node with --listen 0.0.0.0:{}, and with --advertise and the host name \
                 of this machine",
                bound.port()
            ));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::super::config::StartOptions;
    use super::*;

    #[tokio::test]
    async fn a_node_that_other_machines_cannot_reach_says_how_to_start_it() {
        let warning = async |listen: &str, advertise: Option<&str>, join: &str| {
            let config = Config::resolve(StartOptions {
                listen: Some(listen.into()),
                advertise: advertise.map(str::to_owned),
                join: vec![join.into()],
                ..StartOptions::default()
            });
            warning(&config.expect("it is valid"), &Address(listen.into())).await
        };
        let (here, elsewhere) = ("127.0.0.1:7400", "192.0.2.1:7400");
        let unnamed = warning("0.0.0.0:7400", None, elsewhere).await.expect("it has no address");
        assert!(unnamed.contains("at 0.0.0.0:7400") && unnamed.contains("--advertise"));
        assert_eq!(warning("0.0.0.0:7400", Some("gear-2"), elsewhere).await, None);
        let hidden = warning("127.0.0.1:7401", None, elsewhere).await.expect("it is hidden");
        assert!(hidden.contains("--listen 0.0.0.0:7401") && hidden.contains(elsewhere), "{hidden}");
        assert_eq!(warning("127.0.0.1:7401", None, here).await, None);
    }

    #[test]
    fn rest_is_reached_by_the_name_of_the_node_if_it_listens_everywhere() {
        let reached = |bound: &str, listen: &str| {
            reached_at(bound.parse().expect("it is an address"), &Address(listen.into()))
        };
        assert_eq!(reached("0.0.0.0:7480", "gear-1:7400"), "gear-1:7480");
        assert_eq!(reached("[::]:7480", "[2001:db8::1]:7400"), "[2001:db8::1]:7480");
        assert_eq!(reached("192.0.2.1:7480", "gear-1:7400"), "192.0.2.1:7480");
    }
}
