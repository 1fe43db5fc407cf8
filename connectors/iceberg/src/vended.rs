//! Credential vending: with a table, a catalog hands out temporary keys for its files.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::lock::Mutex;
use gear_connectors::internal::mirror::ConnectorUser;
use gear_connectors::internal::objects::{ObjectAccess, VendedKeys};
use gear_connectors::kit::Failure;
use reqwest::Url;
use serde::Deserialize;
use serde_json::Value;

use super::client::{Answer, CatalogClient, not_a_catalog};
use super::commit::now_ms;
use super::storage::with_s3_scheme;
use super::{Catalog, Login};

/// How long before their end keys are renewed, as by Iceberg's own clients.
const RENEWAL_LEAD: Duration = Duration::from_secs(300);
/// The pause after an early renewal has failed. The present keys still work then.
const RENEWAL_PAUSE: Duration = Duration::from_secs(30);

/// The part of a loaded table that has keys. It has no types, so that no error can quote one.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct KeyOffer {
    pub(crate) config: Value,
    pub(crate) storage_credentials: Value,
}

/// The keys of one answer.
#[derive(Default)]
pub(crate) struct Grants {
    /// By the beginning of the URLs for which they count.
    keys: Vec<(String, Result<ObjectAccess, &'static str>)>,
    signs_remotely: bool,
    has_other_cloud: bool,
    used_by: ConnectorUser,
    /// How long they can be used before a renewal, if the catalog says when they end.
    pub(crate) lifetime: Option<Duration>,
}

impl Grants {
    /// `settings` are those of the whole catalog.
    pub(crate) fn of(
        offer: &KeyOffer,
        catalog: &Catalog,
        settings: [&Value; 2],
        now_ms: i64,
    ) -> Self {
        let general = [&offer.config, settings[0], settings[1]];
        let special = offer.storage_credentials.as_array().into_iter().flatten();
        let special = special.filter_map(|it| Some((it["prefix"].as_str()?, &it["config"])));
        let mut grants = Self { used_by: catalog.used_by, ..Self::default() };
        for (prefix, own) in special.chain(general.map(|it| ("", it))) {
            let text = |level: &Value, name| {
                level[name].as_str().filter(|it| !it.is_empty()).map(str::to_owned)
            };
            let setting = |name| [own].iter().chain(&general).find_map(|it| text(it, name));
            let mut names = own.as_object().into_iter().flat_map(|it| it.keys());
            grants.has_other_cloud |=
                names.any(|it| it == "gcs.oauth2.token" || it.starts_with("adls.sas-token"));
            grants.signs_remotely |= text(own, "s3.signer").is_some()
                || text(own, "s3.remote-signing-enabled").is_some_and(|it| it == "true");
            // A token fits only the keys beside it, so these parts are not inherited.
            let keys = text(own, "s3.access-key-id").zip(text(own, "s3.secret-access-key"));
            let Some((id, secret)) = keys else { continue };
            let signed_region = match &catalog.login {
                Some(Login::Sigv4 { region, .. }) => Some(region.clone()),
                _ => None,
            };
            let keys = VendedKeys {
                id,
                secret,
                token: text(own, "s3.session-token"),
                region: setting("s3.region").or_else(|| setting("client.region")).or(signed_region),
                endpoint: setting("s3.endpoint"),
                is_virtual_hosted: setting("s3.path-style-access").is_some_and(|it| it == "false"),
                encryption: setting("s3.sse.type"),
                encryption_key: setting("s3.sse.key"),
                allows_http: catalog.url.starts_with("http:"),
            };
            grants.keys.push((with_s3_scheme(prefix).into_owned(), keys.into_access()));
            // An end in the past comes from a wrong clock, or stands for none.
            let end = text(own, "s3.session-token-expires-at-ms").and_then(|it| it.parse().ok());
            let left = end.filter(|end: &i64| *end > now_ms).map(|end| end.abs_diff(now_ms));
            // Keys for only a few minutes would otherwise be renewed for each request.
            let usable = left.map(Duration::from_millis).map(|it| it - RENEWAL_LEAD.min(it / 2));
            grants.lifetime = grants.lifetime.into_iter().chain(usable).min();
        }
        grants
    }

    /// The keys with the longest prefix of a URL, or else those of the environment.
    pub(crate) fn access(&self, url: &str) -> Result<ObjectAccess, String> {
        let is_s3 = url.starts_with("s3://");
        let fitting = self.keys.iter().filter(|(prefix, _)| is_s3 && url.starts_with(prefix));
        let advice = self.used_by.pick(
            "give the job keys in its environment, and remove `.vended_credentials()`",
            "give the mirror keys in its environment, and remove `--vended-credentials`",
        );
        match fitting.rev().max_by_key(|(prefix, _)| prefix.len()) {
            Some((_, keys)) => keys.clone().map_err(|reason| {
                format!("the keys that the catalog hands out cannot be used: {reason}; {advice}")
            }),
            None if is_s3 && self.signs_remotely => Err(format!(
                "the catalog hands out no keys and offers remote signing, which Gear lacks; let it \
                 vend credentials, or {advice}"
            )),
            None if !is_s3 && self.has_other_cloud => Err(format!(
                "Gear takes keys from a catalog only for S3, and not for {url}; {advice}"
            )),
            None => Ok(ObjectAccess::default()),
        }
    }
}

/// Keeps the keys of one table fresh.
pub(crate) struct CredentialVendor {
    client: Arc<CatalogClient>,
    table: Url,
    /// Locked during a renewal, so that requests which run side by side share it.
    present: Mutex<PresentKeys>,
}

#[derive(Default)]
struct PresentKeys {
    grants: Grants,
    /// Counts the answers, from 1.
    generation: u64,
    renews_at: Option<Instant>,
}

impl PresentKeys {
    fn is_due(&self) -> bool {
        self.generation == 0 || self.renews_at.is_some_and(|at| at <= Instant::now())
    }
}

impl CredentialVendor {
    pub(crate) fn new(client: Arc<CatalogClient>, table: Url) -> Self {
        Self { client, table, present: Mutex::default() }
    }

    /// Takes the keys of a table that was just loaded, if it needs some: new keys cost new
    /// connections.
    pub(crate) async fn offer(&self, offer: &KeyOffer) {
        let present = &mut *self.present.lock().await;
        if present.is_due() {
            self.adopt(offer, present);
        }
    }

    fn adopt(&self, offer: &KeyOffer, present: &mut PresentKeys) {
        let grants = Grants::of(offer, &self.client.catalog, self.client.settings(), now_ms());
        present.generation += 1;
        // The keys of the environment may be those of another identity.
        if grants.keys.is_empty() && !present.grants.keys.is_empty() {
            present.renews_at = Some(Instant::now() + RENEWAL_PAUSE);
        } else {
            present.renews_at = grants.lifetime.and_then(|it| Instant::now().checked_add(it));
            present.grants = grants;
        }
    }

    /// The keys for a URL, and their generation. It is a later one than `refused`.
    pub(crate) async fn access(
        &self,
        url: &str,
        refused: Option<u64>,
    ) -> Result<(ObjectAccess, u64), Failure> {
        let present = &mut *self.present.lock().await;
        let has_none = present.generation == refused.unwrap_or(0);
        if has_none || present.is_due() {
            match self.load().await {
                Ok(offer) => self.adopt(&offer, present),
                Err(failure) if has_none => return Err(failure),
                Err(_) => present.renews_at = Some(Instant::now() + RENEWAL_PAUSE),
            }
        }
        let access = present.grants.access(url).map_err(|reason| self.client.refusal(reason))?;
        Ok((access, present.generation))
    }

    /// Makes keys due that have an end.
    #[cfg(test)]
    pub(crate) async fn let_time_pass(&self) {
        self.present.lock().await.renews_at.iter_mut().for_each(|at| *at = Instant::now());
    }

    async fn load(&self) -> Result<KeyOffer, Failure> {
        let Answer::Body(body) = self.client.load(self.table.clone()).await? else {
            return Err(Failure::again("the table was dropped while its files were in use"));
        };
        serde_json::from_slice(&body).map_err(|_| not_a_catalog())
    }
}
