//! The tokens of users and nodes, and their roles.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock};
use std::time::{Duration, Instant, SystemTime};

use gear_connectors::internal::durable::{self, PRIVATE_FILE, PRIVATE_FOLDER};
use hmac::{Hmac, KeyInit as _, Mac as _};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;
use utoipa::ToSchema;

use super::{hex, random, unhex};
use crate::cluster::checked_json;

/// The prefix of all tokens, by which secret scanners can find a leaked one.
const PREFIX: &str = "gear_";
/// Random bytes of a token. This many cannot be guessed, so a plain hash is enough to store it.
const TOKEN_BYTES: usize = 32;
/// Maximum number of tokens in a file: each request is compared with all of them.
pub(crate) const TOKENS_MAX: usize = 1_000;
/// Maximum number of bytes that are read of a secret's file.
const FILE_BYTES_MAX: u64 = 1024 * 1024;
/// How often the file of the tokens is checked for changes: a revoked token is rejected after at
/// most this time.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// The role of a token. Each role includes the rights of those before it.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    ToSchema,
    clap::ValueEnum,
)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Role {
    /// Sees the cluster and its apps, but neither records nor logs.
    Viewer,
    /// Also stops and restarts apps, drains nodes, and sees records and logs.
    Operator,
    /// Also submits jobs, whose code runs on the nodes, and changes the voters.
    Admin,
    /// Another node of the cluster.
    #[value(skip)]
    Node,
}

impl std::fmt::Display for Role {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Viewer => "viewer",
            Self::Operator => "operator",
            Self::Admin => "admin",
            Self::Node => "node",
        })
    }
}

/// The authenticated sender of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Principal {
    /// The name of the token, for logs.
    pub name: String,
    /// Its role.
    pub role: Role,
}

/// Why tokens cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TokenError {
    /// The file cannot be read or written.
    #[error("{}: {error}", path.display())]
    Unusable {
        /// The file.
        path: PathBuf,
        /// What the operating system says.
        error: io::Error,
    },
    /// Other users can read the file.
    #[error(
        "other users can read {} (mode {mode:o}): run `chmod 600` on it, and replace the secrets \
         in it if this machine has other users", path.display()
    )]
    Readable {
        /// The file.
        path: PathBuf,
        /// Its mode.
        mode: u32,
    },
    /// The content of the file is not valid.
    #[error(
        "{} is damaged ({reason}): restore it from a backup, or create new tokens", path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// The name is in use or not valid.
    #[error("{0}")]
    BadName(String),
}

/// A token as stored in its file, which holds only its hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredToken {
    name: String,
    role: Role,
    /// SHA-256 of the token, in hexadecimal digits.
    sha256: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Content {
    /// The field of [`checked_json`].
    #[serde(default, rename = "crc32c", skip_serializing)]
    _checksum: Option<String>,
    tokens: Vec<StoredToken>,
}

/// A file of tokens, readable only by its owner.
#[derive(Clone, Debug)]
pub(crate) struct TokenFile(PathBuf);

impl TokenFile {
    /// The file at a path, which need not exist.
    #[must_use]
    pub(crate) fn at(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    fn read(&self) -> Result<Vec<StoredToken>, TokenError> {
        Ok(self.read_if_exists()?.unwrap_or_default())
    }

    /// The tokens in the file; `None` if it does not exist.
    fn read_if_exists(&self) -> Result<Option<Vec<StoredToken>>, TokenError> {
        let path = &self.0;
        let text = match read_secret(path) {
            Err(TokenError::Unusable { error, .. }) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(None);
            }
            text => text?,
        };
        let damaged = |reason: String| TokenError::Damaged { path: path.clone(), reason };
        let content: Content = checked_json::decode(text.as_bytes()).map_err(damaged)?;
        if content.tokens.len() > TOKENS_MAX {
            return Err(damaged(format!("it has more than {TOKENS_MAX} tokens")));
        }
        let is_digest = |kept: &StoredToken| unhex(&kept.sha256).is_some_and(|it| it.len() == 32);
        if let Some(bad) = content.tokens.iter().find(|it| !is_digest(it) || it.role == Role::Node)
        {
            return Err(damaged(format!("the entry of the token `{}` is invalid", bad.name)));
        }
        Ok(Some(content.tokens))
    }

    fn write(&self, tokens: Vec<StoredToken>) -> Result<(), TokenError> {
        let content = Content { tokens, ..Content::default() };
        write_secret(&self.0, &checked_json::encode(&content))
    }

    /// The names and roles of all tokens.
    ///
    /// # Errors
    /// If the file cannot be used.
    pub(crate) fn list(&self) -> Result<Vec<(String, Role)>, TokenError> {
        Ok(self.read()?.into_iter().map(|kept| (kept.name, kept.role)).collect())
    }

    /// Creates a token and returns it. It cannot be read from the file later.
    ///
    /// # Errors
    /// If the name is in use, or the file cannot be used.
    pub(crate) fn create(&self, name: &str, role: Role) -> Result<String, TokenError> {
        let mut tokens = self.read()?;
        let fits = |c: char| c.is_ascii_alphanumeric() || "-_.@".contains(c);
        if name.is_empty() || name.len() > 64 || !name.chars().all(fits) {
            let what = "use 1 to 64 letters, digits and any of -_.@";
            return Err(TokenError::BadName(format!(
                "`{name}` cannot be the name of a token: {what}"
            )));
        }
        if tokens.iter().any(|kept| kept.name == name) {
            return Err(TokenError::BadName(format!(
                "there is already a token `{name}`: choose another name, or revoke it first"
            )));
        }
        if tokens.len() == TOKENS_MAX {
            let what = format!(
                "there are already {TOKENS_MAX} tokens, which is the limit: revoke one first"
            );
            return Err(TokenError::BadName(what));
        }
        let token = new_token();
        tokens.push(StoredToken { name: name.into(), role, sha256: hex(&digest(&token)) });
        self.write(tokens)?;
        Ok(token)
    }

    /// Revokes a token; false if there is none of this name.
    ///
    /// # Errors
    /// If the file cannot be used.
    pub(crate) fn revoke(&self, name: &str) -> Result<bool, TokenError> {
        let mut tokens = self.read()?;
        let count = tokens.len();
        tokens.retain(|kept| kept.name != name);
        let found = tokens.len() < count;
        if found {
            self.write(tokens)?;
        }
        Ok(found)
    }
}

/// Reads a secret's file, and checks that no other user can read it.
///
/// # Errors
/// If it cannot be read, or if other users can read it.
pub(crate) fn read_secret(path: &Path) -> Result<String, TokenError> {
    use std::io::Read as _;
    let unusable = |error| TokenError::Unusable { path: path.into(), error };
    let file = fs::File::open(path).map_err(unusable)?;
    let metadata = file.metadata().map_err(unusable)?;
    let mode = metadata.permissions().mode() & 0o777;
    // The group may read the file, because Kubernetes mounts secrets with a group of the pod.
    if metadata.is_file() && mode & 0o037 != 0 {
        return Err(TokenError::Readable { path: path.into(), mode });
    }
    let mut text = String::new();
    file.take(FILE_BYTES_MAX).read_to_string(&mut text).map_err(unusable)?;
    Ok(text)
}

/// Writes a file that no other user can read, atomically and durably.
///
/// # Errors
/// What the operating system says.
pub(crate) fn write_secret(path: &Path, content: &[u8]) -> Result<(), TokenError> {
    durable::create_folder(path.parent().unwrap_or(path), PRIVATE_FOLDER)
        .and_then(|()| durable::write(path, content, PRIVATE_FILE))
        .map_err(|error| TokenError::Unusable { path: path.into(), error })
}

pub(super) fn new_token() -> String {
    format!("{PREFIX}{}", hex(&random::<TOKEN_BYTES>()))
}

fn digest(token: &str) -> [u8; 32] {
    Sha256::digest(token.as_bytes()).into()
}

/// The secret that the nodes of a cluster share.
#[derive(Clone)]
pub(crate) struct ClusterKey(Vec<u8>);

impl std::fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClusterKey(..)")
    }
}

impl ClusterKey {
    /// A key of these bytes.
    #[must_use]
    pub(crate) fn new(bytes: impl Into<Vec<u8>>) -> Self {
        Self(bytes.into())
    }

    /// Derives a key for one purpose. The cluster key and the keys for other purposes cannot be
    /// computed from it.
    #[must_use]
    pub(crate) fn derive(&self, purpose: &str) -> [u8; 32] {
        let mut mac = Hmac::<Sha256>::new_from_slice(&self.0).expect("it takes keys of any length");
        mac.update(purpose.as_bytes());
        mac.finalize().into_bytes().into()
    }
}

/// The token that nodes send with requests to each other.
#[derive(Clone)]
pub(crate) struct NodeToken(String);

impl std::fmt::Debug for NodeToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("NodeToken(..)")
    }
}

impl NodeToken {
    /// The node token of a cluster, which is derived from its key.
    #[must_use]
    pub(crate) fn of(key: &ClusterKey) -> Self {
        Self(format!("{PREFIX}node_{}", hex(&key.derive("gear rest between nodes 1"))))
    }

    /// The token that the owner's other nodes send to a node without TLS. It follows from that
    /// node's token of the owner, so it is of no use beyond that node's life.
    #[must_use]
    pub(crate) fn of_owner(token: &str) -> Self {
        Self::of(&ClusterKey::new(token))
    }

    /// The text that is sent in requests.
    #[must_use]
    pub(crate) fn secret(&self) -> &str {
        &self.0
    }
}

/// The valid tokens, and when they were read.
#[derive(Debug)]
struct ValidTokens {
    tokens: Vec<(Principal, [u8; 32])>,
    looked: Instant,
    changed: Option<SystemTime>,
    /// True if the file had tokens and was removed while the node runs. This revokes them, and does
    /// not open the node to everyone.
    is_removed: bool,
    /// Why the file could not be read again, as the operator was last told; empty if it could.
    problem: String,
}

/// Decides by their tokens who may send which requests.
#[derive(Debug)]
pub(crate) struct Access {
    file: Option<TokenFile>,
    node: Option<[u8; 32]>,
    owner: Option<[u8; 32]>,
    /// If there are no tokens, requests without a token get the role admin.
    open: bool,
    known: RwLock<ValidTokens>,
}

impl Access {
    /// Accepts the tokens of a file and that of the nodes. With `open`, and as long as the file has
    /// no tokens, requests without a token get full access: the operator gave `--insecure`.
    ///
    /// # Errors
    /// If the file cannot be used.
    pub(crate) fn new(
        file: Option<TokenFile>,
        node: Option<&NodeToken>,
        open: bool,
    ) -> Result<Self, TokenError> {
        let known = RwLock::new(ValidTokens {
            tokens: Vec::new(),
            looked: Instant::now(),
            changed: None,
            is_removed: false,
            problem: String::new(),
        });
        let access = Self { file, node: node.map(|it| digest(&it.0)), owner: None, open, known };
        access.read()?;
        Ok(access)
    }

    /// Also accepts the token of the user who has started the node.
    #[must_use]
    pub(crate) fn with_owner(self, token: Option<&str>) -> Self {
        Self { owner: token.map(digest), ..self }
    }

    /// Gives everybody full access.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn everybody() -> Self {
        Self::new(None, None, true).expect("there is no file")
    }

    /// True if requests need no token.
    #[must_use]
    pub(crate) fn is_open(&self) -> bool {
        self.principal(None).is_some()
    }

    fn changed(&self) -> Option<SystemTime> {
        fs::metadata(&self.file.as_ref()?.0).ok()?.modified().ok()
    }

    fn read(&self) -> Result<(), TokenError> {
        let Some(file) = &self.file else { return Ok(()) };
        let changed = self.changed();
        let found = file.read_if_exists()?;
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        let is_removed = found.is_none() && (known.is_removed || !known.tokens.is_empty());
        if is_removed && !known.is_removed {
            tracing::warn!(
                target: "gear::api",
                "{} was removed, so this node accepts no token of a user until the file is back",
                file.0.display()
            );
        }
        let bytes = |kept: &StoredToken| unhex(&kept.sha256)?.try_into().ok();
        let tokens = found.unwrap_or_default().into_iter().filter_map(|kept| {
            let digest = bytes(&kept)?;
            Some((Principal { name: kept.name, role: kept.role }, digest))
        });
        let (tokens, looked, problem) = (tokens.collect(), Instant::now(), String::new());
        *known = ValidTokens { tokens, looked, changed, is_removed, problem };
        Ok(())
    }

    /// Reads the file again if it has changed. If it cannot be read, the known tokens stay valid.
    fn refresh(&self) {
        let known = self.known.read().unwrap_or_else(PoisonError::into_inner);
        let (looked, changed, is_removed) = (known.looked, known.changed, known.is_removed);
        drop(known);
        // A file that is missing may be back in a moment, with other tokens.
        if looked.elapsed() < LOOK_AGAIN && !is_removed {
            return;
        }
        self.known.write().unwrap_or_else(PoisonError::into_inner).looked = Instant::now();
        if self.changed() == changed {
            return;
        }
        let Err(error) = self.read() else { return };
        let error = error.to_string();
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        if known.problem != error {
            tracing::warn!(
                target: "gear::api",
                "the file of the tokens has changed and cannot be used; the node keeps the tokens \
                 that it read before: {error}"
            );
            known.problem = error;
        }
    }

    /// The sender of a request with this token, or without one; none if the request must be
    /// rejected.
    #[must_use]
    pub(crate) fn principal(&self, token: Option<&str>) -> Option<Principal> {
        self.refresh();
        let known = self.known.read().unwrap_or_else(PoisonError::into_inner);
        let Some(token) = token else {
            // As soon as there are tokens, requests need one.
            let open = self.open && known.tokens.is_empty() && !known.is_removed;
            return open.then(|| Principal { name: "anybody".into(), role: Role::Admin });
        };
        let digest = digest(token);
        // All tokens are compared, so that the response time does not reveal which one matched.
        let mut found = None;
        for (principal, kept) in &known.tokens {
            if bool::from(kept.ct_eq(&digest)) {
                found = Some(principal.clone());
            }
        }
        if self.owner.is_some_and(|owner| bool::from(owner.ct_eq(&digest))) {
            found = Some(Principal { name: "the owner".into(), role: Role::Admin });
        }
        if self.node.is_some_and(|node| bool::from(node.ct_eq(&digest))) {
            found = Some(Principal { name: "a node".into(), role: Role::Node });
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    fn file() -> (TempDir, TokenFile) {
        let folder = TempDir::new().expect("there is a folder");
        let file = TokenFile::at(folder.path().join("secrets/tokens.json"));
        (folder, file)
    }

    #[test]
    fn a_token_is_known_by_its_role_and_kept_as_a_hash() {
        let (_folder, file) = file();
        let viewer = file.create("anna", Role::Viewer).expect("it is made");
        let admin = file.create("root", Role::Admin).expect("it is made");
        let text = fs::read_to_string(&file.0).expect("it was written");
        assert!(!text.contains(&viewer[PREFIX.len()..]), "{text}");
        let mode = fs::metadata(&file.0).expect("it was written").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let access = Access::new(Some(file), None, false).expect("it can be read");
        let role = |token: &str| access.principal(Some(token)).map(|it| it.role);
        assert_eq!(role(&viewer), Some(Role::Viewer));
        assert_eq!(role(&admin), Some(Role::Admin));
        assert_eq!(role("gear_00"), None);
        assert_eq!(role(""), None);
        assert_eq!(access.principal(None), None);
    }

    #[test]
    fn a_revoked_token_ends_and_a_new_one_begins_while_the_node_runs() {
        let (_folder, file) = file();
        let first = file.create("first", Role::Admin).expect("it is made");
        let access = Access::new(Some(file.clone()), None, false).expect("it can be read");
        assert!(access.principal(Some(&first)).is_some());
        assert!(file.revoke("first").expect("it can be written"));
        assert!(!file.revoke("first").expect("it can be written"));
        let second = file.create("second", Role::Admin).expect("it is made");
        // This simulates that time has passed, and that the file has a new modification time.
        {
            let mut known = access.known.write().expect("not poisoned");
            known.looked -= 2 * LOOK_AGAIN;
            known.changed = None;
        }
        assert_eq!(access.principal(Some(&first)), None);
        assert!(access.principal(Some(&second)).is_some());
    }

    #[test]
    fn a_file_that_is_removed_revokes_its_tokens_and_lets_no_one_in() {
        let (_folder, file) = file();
        let token = file.create("one", Role::Admin).expect("it is made");
        let access = Access::new(Some(file.clone()), None, true).expect("it can be read");
        let elsewhere = file.0.with_extension("old");
        fs::rename(&file.0, &elsewhere).expect("it is ours");
        access.known.write().expect("not poisoned").looked -= 2 * LOOK_AGAIN;
        for _ in 0..2 {
            assert_eq!(access.principal(Some(&token)), None);
            assert_eq!(access.principal(None), None);
        }
        fs::rename(elsewhere, &file.0).expect("it is ours");
        assert!(access.principal(Some(&token)).is_some(), "it was only being replaced");
    }

    #[test]
    fn a_file_that_is_being_written_revokes_no_token() {
        let (_folder, file) = file();
        let token = file.create("one", Role::Admin).expect("it is made");
        let access = Access::new(Some(file.clone()), None, true).expect("it can be read");
        fs::write(&file.0, "{").expect("it is ours");
        {
            let mut known = access.known.write().expect("not poisoned");
            known.looked -= 2 * LOOK_AGAIN;
            known.changed = None;
        }
        assert!(access.principal(Some(&token)).is_some());
        assert_eq!(access.principal(None), None);
        assert!(access.known.read().expect("not poisoned").problem.contains("damaged"));
    }

    #[test]
    fn with_tokens_nobody_comes_without_one() {
        let (_folder, file) = file();
        let open = Access::new(Some(file.clone()), None, true).expect("it can be read");
        assert_eq!(open.principal(None).map(|it| it.role), Some(Role::Admin));
        assert_eq!(open.principal(Some("gear_1")), None, "a wrong token is rejected");
        file.create("one", Role::Viewer).expect("it is made");
        let closed = Access::new(Some(file), None, true).expect("it can be read");
        assert_eq!(closed.principal(None), None);
    }

    #[test]
    fn files_that_others_read_and_damaged_ones_are_refused() {
        let (_folder, file) = file();
        file.create("one", Role::Viewer).expect("it is made");
        fs::set_permissions(&file.0, fs::Permissions::from_mode(0o644)).expect("it is ours");
        let error = Access::new(Some(file.clone()), None, false).expect_err("others can read it");
        assert!(error.to_string().contains("chmod 600"), "{error}");
        fs::set_permissions(&file.0, fs::Permissions::from_mode(0o600)).expect("it is ours");
        for damage in [
            "",
            "{}",
            r#"{"tokens": [{"name": "x", "role": "admin", "sha256": "00"}]}"#,
            r#"{"tokens": [{"name": "x", "role": "root", "sha256": ""}]}"#,
        ] {
            fs::write(&file.0, damage).expect("it is ours");
            let error = Access::new(Some(file.clone()), None, false).expect_err("it is damaged");
            assert!(error.to_string().contains("damaged"), "{error}");
        }
    }

    #[test]
    fn a_changed_file_is_refused_and_one_without_a_checksum_gets_one() {
        let (_folder, file) = file();
        file.create("one", Role::Viewer).expect("it is made");
        let text = fs::read_to_string(&file.0).expect("it is there");
        fs::write(&file.0, text.replace("one", "onf")).expect("it is ours");
        assert!(file.list().expect_err("a bit has flipped").to_string().contains("checksum"));
        let released: String = text.lines().filter(|line| !line.contains("crc32c")).collect();
        fs::write(&file.0, released).expect("it is ours");
        file.create("two", Role::Admin).expect("it is made");
        assert_eq!(file.list().expect("it is whole").len(), 2);
        assert!(fs::read_to_string(&file.0).expect("it is there").contains("crc32c"));
    }

    #[test]
    fn names_are_taken_once() {
        let (_folder, file) = file();
        file.create("one", Role::Viewer).expect("it is made");
        for name in ["one", "", "two words", "a/b"] {
            assert!(file.create(name, Role::Viewer).is_err(), "{name}");
        }
        assert_eq!(file.list().expect("it can be read"), [("one".into(), Role::Viewer)]);
    }

    #[test]
    fn nodes_of_a_cluster_know_each_other_by_its_key() {
        let (one, other) = (ClusterKey::new(*b"one"), ClusterKey::new(*b"other"));
        let (mine, theirs) = (NodeToken::of(&one), NodeToken::of(&other));
        let access = Access::new(None, Some(&mine), false).expect("there is no file");
        let role = |token: &NodeToken| access.principal(Some(token.secret())).map(|it| it.role);
        assert_eq!(role(&mine), Some(Role::Node));
        assert_eq!(role(&theirs), None);
        assert_ne!(one.derive("a"), one.derive("b"));
        let shown = format!("{one:?} {mine:?} {access:?}");
        assert!(!shown.contains(mine.secret()), "{shown}");
    }

    #[test]
    fn each_role_may_do_what_those_before_it_may() {
        assert!(Role::Viewer < Role::Operator);
        assert!(Role::Operator < Role::Admin);
        assert!(Role::Admin < Role::Node);
    }
}
