//! The requests of Iceberg's REST protocol that the sinks need.

use std::fmt::Write as _;
use std::sync::Arc;

use gear_connectors::internal::reason;
use gear_connectors::kit::Failure;
use reqwest::Url;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Table;
use super::client::{Answer, CatalogClient};
use super::commit::Transactions;
use super::metadata::Metadata;
use super::storage::{Storage, with_s3_scheme};
use super::vended::{CredentialVendor, KeyOffer};

/// Separates the levels of a namespace in a URL.
const LEVELS: &str = "\x1f";
/// Half of the metadata that Glue takes for one table.
const GLUE_WARNING_BYTES: usize = 10_000_000;

/// One table of a catalog, for one batch.
pub(crate) struct Session {
    client: Arc<CatalogClient>,
    namespace: Vec<String>,
    name: String,
    url: Url,
    pub(crate) vendor: Option<Arc<CredentialVendor>>,
}

impl Session {
    pub(crate) async fn open(table: &Table, has_worked: bool) -> Result<Self, Failure> {
        let (namespace, name) = split(&table.name)?;
        Self::of(Arc::new(CatalogClient::open(&table.catalog, has_worked).await?), namespace, name)
    }

    /// Several tables can share a client, and so a login.
    pub(crate) fn beside(client: &Arc<CatalogClient>, table: &str) -> Result<Self, Failure> {
        split(table).and_then(|(namespace, name)| Self::of(Arc::clone(client), namespace, name))
    }

    fn of(
        client: Arc<CatalogClient>,
        namespace: Vec<String>,
        name: String,
    ) -> Result<Self, Failure> {
        let url = client.below(&["namespaces", &namespace.join(LEVELS), "tables", &name])?;
        let vendor = || Arc::new(CredentialVendor::new(Arc::clone(&client), url.clone()));
        let vendor = client.catalog.vends.then(vendor);
        Ok(Self { client, namespace, name, url, vendor })
    }

    /// Creates the namespace, and the table with this schema and these partitions. Another task may
    /// be faster.
    pub(crate) async fn create(&self, mut table: Value) -> Result<(), Failure> {
        let (client, catalog) = (&self.client, &self.client.catalog);
        table["name"] = self.name.as_str().into();
        // The protocol has this default, but S3 Tables demands the field.
        table["stage-create"] = false.into();
        if let Some(folder) = &catalog.location {
            let namespace = Vec::from_iter(self.namespace.iter().map(|it| escaped(it))).join(".");
            let folder = with_s3_scheme(folder.trim_end_matches('/'));
            table["location"] = format!("{folder}/{namespace}/{}", escaped(&self.name)).into();
        }
        let advise = |failure: Failure| match failure.is_final() && catalog.location.is_none() {
            true if catalog.is_service("glue") => Failure::stop(format_args!(
                "{failure}; in an ordinary bucket, Glue needs a folder for tables: name it with \
                 `{}`",
                catalog.used_by.pick(".location(..)", "--location")
            )),
            _ => failure,
        };
        let namespace = client.below(&["namespaces", &self.namespace.join(LEVELS)])?;
        // In SeaweedFS, a table that comes before its namespace spoils that name. A user who may
        // only create tables is refused here, and goes on.
        if let Ok(Answer::NotFound) = client.get(namespace).await {
            self.create_namespace().await.or_else(|it| it.is_final().then_some(()).ok_or(it))?;
        }
        let tables = client.below(&["namespaces", &self.namespace.join(LEVELS), "tables"])?;
        if let Answer::NotFound = client.post(tables.clone(), &table).await.map_err(advise)? {
            self.create_namespace().await?;
            client.post(tables, &table).await.map_err(advise)?;
        }
        Ok(())
    }

    async fn create_namespace(&self) -> Result<(), Failure> {
        let (client, url) = (&self.client, self.client.below(&["namespaces"])?);
        let add = |depth| json!({"namespace": self.namespace[..depth]});
        // Some catalogs want the parents first, and others forbid creating them.
        if let Answer::NotFound = client.post(url.clone(), &add(self.namespace.len())).await? {
            for depth in 1..=self.namespace.len() {
                client.post(url.clone(), &add(depth)).await?;
            }
        }
        Ok(())
    }

    async fn metadata(&self, query: &str) -> Result<Option<Metadata>, Failure> {
        #[derive(Deserialize)]
        #[serde(rename_all = "kebab-case")]
        struct Loaded {
            metadata: Metadata,
            #[serde(default)]
            config: Value,
            #[serde(default)]
            storage_credentials: Value,
        }
        let mut url = self.url.clone();
        url.set_query(Some(query));
        let Answer::Body(body) = self.client.load(url).await? else { return Ok(None) };
        let loaded = serde_json::from_slice(&body).map_err(|error| {
            Failure::stop(format_args!("it is not a table of format 2: {}", reason(error)))
        });
        let Loaded { mut metadata, config, storage_credentials } = loaded?;
        metadata.check().map_err(Failure::stop)?;
        if let Some(vendor) = &self.vendor {
            vendor.offer(&KeyOffer { config, storage_credentials }).await;
        }
        metadata.storage = self.storage();
        Ok(Some(metadata))
    }
}

/// The levels of the namespace, and the name.
fn split(table: &str) -> Result<(Vec<String>, String), Failure> {
    let parts = table.rsplit_once('.');
    let (namespace, name) =
        parts.ok_or_else(|| Failure::stop("name the table as `namespace.name`"))?;
    Ok((namespace.split('.').map(Into::into).collect(), name.into()))
}

/// A name as one part of a path, which means the same to each reader of URLs.
pub(crate) fn escaped(name: &str) -> String {
    let mut text = String::new();
    for sign in name.chars() {
        match sign {
            '_' | '-' => text.push(sign),
            _ if sign.is_ascii_alphanumeric() => text.push(sign),
            _ => _ = write!(text, "_x{:X}", u32::from(sign)),
        }
    }
    text
}

impl Transactions for Session {
    async fn find(&self) -> Result<Option<Metadata>, Failure> {
        match self.metadata("snapshots=refs").await {
            // Apache's catalog refuses this if an older snapshot has statistics.
            Err(failure) if failure.is_final() => {
                self.find_with_history().await?.map(Some).ok_or(failure)
            }
            found => found,
        }
    }

    async fn find_with_history(&self) -> Result<Option<Metadata>, Failure> {
        self.metadata("snapshots=all").await
    }

    async fn commit(&self, change: &Value) -> Result<bool, Failure> {
        let Answer::Body(table) = self.client.post(self.url.clone(), change).await? else {
            return Ok(false);
        };
        if self.client.catalog.is_service("glue") && table.len() > GLUE_WARNING_BYTES {
            tracing::warn!(
                target: "gear",
                "the metadata of the table `{}` has {} MB, and Glue refuses a table with 20; \
                 expire its snapshots with `{}`",
                self.name,
                table.len() / 1_000_000,
                self.client.catalog.used_by.pick(".keep_history(..)", "--keep-history")
            );
        }
        Ok(true)
    }

    fn deletes_own_files(&self) -> bool {
        self.client.catalog.is_service("s3tables")
    }

    fn storage(&self) -> Storage {
        Storage::new(self.vendor.clone())
    }
}
