//! The secrets that close a node on `127.0.0.1` to the other users of its machine. They are in a
//! folder of the user who starts it, where that user's commands and further nodes find them.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use gear_connectors::internal::durable::{self, PRIVATE_FOLDER};

use super::certificates::{CertificateError, init_authority, node};
use super::tokens::{new_token, read_secret, write_secret};
use super::{hex, random, tls};

/// The certificates of a user are never renewed.
const DAYS: u64 = 36_500;

/// Why the secrets of a user cannot be made.
#[derive(Debug, thiserror::Error)]
#[error(
    "the secrets that close the node to other users cannot be stored: {0}; set XDG_STATE_HOME to a \
     folder of this user, for the node and for its commands, or give --insecure"
)]
pub(crate) struct LocalSecretsError(String);

/// The folder with the secrets of one user.
#[derive(Clone, Debug)]
pub(crate) struct LocalSecrets(PathBuf);

impl LocalSecrets {
    /// Those of the user who runs this process. The folder need not exist.
    pub(crate) fn of_user() -> Result<Self, LocalSecretsError> {
        let named = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from);
        let state = named.filter(|it| it.is_absolute());
        let state = state.or_else(|| Some(std::env::home_dir()?.join(".local/state")));
        let state = state.ok_or_else(|| LocalSecretsError("the user has no home".into()))?;
        Ok(Self::at(state.join("gear")))
    }

    pub(crate) const fn at(folder: PathBuf) -> Self {
        Self(folder)
    }

    /// The certificate that the user's nodes show each other, and the file of their cluster key.
    /// The first node makes them.
    pub(crate) fn for_nodes(&self) -> Result<(tls::Files, PathBuf), LocalSecretsError> {
        let folder = self.0.join("nodes");
        if !folder.exists() {
            // Nodes that start at the same time must all get the files of one of them.
            let new = self.0.join(format!(".new-{}", hex(&random::<8>())));
            let made = make_for_nodes(&new).map_err(|error| error.to_string());
            let made = made.and_then(|()| durable::rename(&new, &folder).map_err(at(&folder)));
            // The rename has taken it away, unless another node was first.
            let _ = fs::remove_dir_all(&new);
            if !folder.exists() {
                made.map_err(LocalSecretsError)?;
            }
        }
        let [authority, certificate, key, cluster_key] =
            ["ca.pem", "node.pem", "node.key", "cluster.key"].map(|name| folder.join(name));
        Ok((tls::Files { authority, certificate, key }, cluster_key))
    }

    fn token_file(&self, rest: SocketAddr) -> PathBuf {
        self.0.join("tokens").join(rest.to_string())
    }

    /// Makes the token of the owner for the node that holds the port of `rest`.
    ///
    /// It is new at each start, and goes to that address only. So another user who takes the port
    /// while the node is down learns nothing of use from the clients that still call there.
    pub(crate) fn publish_token(&self, rest: SocketAddr) -> Result<OwnerToken, LocalSecretsError> {
        let (path, secret) = (self.token_file(rest), new_token());
        write_secret(&path, secret.as_bytes()).map_err(|it| LocalSecretsError(it.to_string()))?;
        let held = File::open(&path).and_then(|file| file.lock().map(|()| file));
        let _lock = held.map_err(at(&path)).map_err(LocalSecretsError)?;
        Ok(OwnerToken { secret, path, _lock })
    }

    /// The token of the user's node at this address, if one runs there.
    pub(crate) fn token(&self, rest: SocketAddr) -> Option<String> {
        let path = self.token_file(rest);
        // A node that was killed has left its file, and a tunnel may have its port now.
        let is_held = File::open(&path).ok()?.try_lock_shared().is_err();
        read_secret(&path).ok().filter(|_| is_held)
    }
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> String + '_ {
    move |error| format!("{}: {error}", path.display())
}

fn make_for_nodes(folder: &Path) -> Result<(), CertificateError> {
    let unusable = |error| super::TokenError::Unusable { path: folder.into(), error };
    durable::create_folder(folder, PRIVATE_FOLDER).map_err(unusable)?;
    let authority = init_authority(folder, DAYS)?;
    node(folder, "node", &["localhost".into()], DAYS)?;
    fs::remove_file(authority.key).map_err(unusable)?;
    Ok(write_secret(&folder.join("cluster.key"), hex(&random::<32>()).as_bytes())?)
}

/// The token of a node's owner, which is in its file for as long as this exists.
pub(crate) struct OwnerToken {
    secret: String,
    path: PathBuf,
    _lock: File,
}

impl OwnerToken {
    pub(crate) fn secret(&self) -> &str {
        &self.secret
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

impl std::fmt::Debug for OwnerToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("OwnerToken").field("path", &self.path).finish_non_exhaustive()
    }
}

impl Drop for OwnerToken {
    fn drop(&mut self) {
        // The next node at this port may have replaced the file already.
        if read_secret(&self.path).is_ok_and(|found| found == self.secret) {
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn nodes_that_start_together_get_the_same_private_secrets() {
        let room = tempfile::tempdir().unwrap();
        let secrets = LocalSecrets::at(room.path().join("state/gear"));
        let key = || {
            let (files, key) = secrets.for_nodes().unwrap();
            tls::server(&files).expect("the files belong together");
            read_secret(&key).unwrap()
        };
        let keys = std::thread::scope(|all| [(); 4].map(|()| all.spawn(key)).map(|it| it.join()));
        assert!(keys.into_iter().all(|it| it.unwrap() == key()));
        assert_eq!(fs::metadata(&secrets.0).unwrap().permissions().mode() & 0o777, 0o700);
        assert_eq!(fs::read_dir(&secrets.0).unwrap().count(), 1);
    }

    #[test]
    fn a_token_is_found_only_for_its_address_and_while_its_node_runs() {
        let room = tempfile::tempdir().unwrap();
        let secrets = LocalSecrets::at(room.path().into());
        let [here, there] = ["127.0.0.1:7480", "127.0.0.1:7481"].map(|it| it.parse().unwrap());
        let first = secrets.publish_token(here).unwrap();
        assert_eq!(secrets.token(here).as_deref(), Some(first.secret()));
        assert_eq!(secrets.token(there), None);
        let second = secrets.publish_token(here).unwrap();
        assert_ne!(first.secret(), second.secret());
        drop(first);
        assert_eq!(secrets.token(here).as_deref(), Some(second.secret()));
        write_secret(&secrets.token_file(there), b"of a node that was killed").unwrap();
        assert_eq!(secrets.token(there), None);
    }
}
