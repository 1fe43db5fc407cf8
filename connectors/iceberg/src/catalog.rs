//! The requests of Iceberg's REST protocol that the sinks need.

use std::time::Duration;

use gear_connectors::internal::http;
use gear_connectors::internal::reason;
use gear_connectors::internal::secret_in;
use gear_connectors::kit::Failure;
use reqwest::{Client, RequestBuilder, StatusCode, Url};
use serde::Deserialize;
use serde_json::{Value, json};

use super::commit::Transactions;
use super::metadata::Metadata;
use super::{Login, Table};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The largest answer, in bytes. That to a commit lists all snapshots, at about 600 bytes each.
const ANSWER_BYTES_MAX: usize = 256 * 1_024 * 1_024;
/// Separates the levels of a namespace in a URL.
const LEVELS: &str = "\x1f";

/// The client for one table and one batch. Its token is new, so it does not have to be refreshed.
pub(crate) struct Session<'a> {
    client: Client,
    url: &'a str,
    token: Option<String>,
    /// What the catalog wants behind `/v1`.
    prefix: String,
    namespace: Vec<&'a str>,
    name: &'a str,
    /// A refused login then does not end the job: a person can renew the token.
    has_worked: bool,
}

enum Answer {
    Body(Vec<u8>),
    NotFound,
    Conflict,
}

impl<'a> Session<'a> {
    pub(crate) async fn open(table: &'a Table, has_worked: bool) -> Result<Self, Failure> {
        let (catalog, mut namespace) = (&table.catalog, table.name.split('.').collect::<Vec<_>>());
        let name = namespace.pop().filter(|_| !namespace.is_empty());
        let name = name.ok_or_else(|| Failure::stop("name the table as `namespace.name`"))?;
        let (url, prefix) = (&*catalog.url, String::new());
        let client =
            http::client(url, catalog.authority.as_deref(), TIMEOUT, http::keeping_the_method());
        let client = client.map_err(Failure::stop)?;
        let mut session = Self { client, url, token: None, prefix, namespace, name, has_worked };
        session.token = match &catalog.login {
            None => None,
            Some(Login::Token(path)) => Some(session.secret(path)?),
            Some(Login::Client { url, id, secret, scope }) => {
                let (mut form, secret) =
                    (http::below(url, &[]).map_err(Failure::stop)?, session.secret(secret)?);
                let request = session.client.post(form.clone());
                let pairs = [("client_id", &**id), ("client_secret", &secret), ("scope", scope)];
                form.query_pairs_mut()
                    .clear()
                    .append_pair("grant_type", "client_credentials")
                    .extend_pairs(pairs);
                let request = request.header("Content-Type", "application/x-www-form-urlencoded");
                let answer =
                    session.value(request.body(form.query().unwrap_or("").to_owned())).await?;
                Some(answer["access_token"].as_str().ok_or_else(not_a_catalog)?.to_owned())
            }
        };
        let mut url = session.below(&["config"])?;
        if let Some(warehouse) = &catalog.warehouse {
            url.query_pairs_mut().append_pair("warehouse", warehouse);
        }
        let config = session.value(session.client.get(url)).await?;
        let prefix = ["overrides", "defaults"].iter().find_map(|it| config[it]["prefix"].as_str());
        prefix.unwrap_or_default().clone_into(&mut session.prefix);
        Ok(session)
    }

    fn secret(&self, path: &std::path::Path) -> Result<String, Failure> {
        secret_in(path).map_err(|reason| self.refusal(reason))
    }

    fn refusal(&self, reason: String) -> Failure {
        if self.has_worked { Failure::again(reason) } else { Failure::stop(reason) }
    }

    fn below(&self, path: &[&str]) -> Result<Url, Failure> {
        // The catalog has escaped its prefix.
        http::below(&format!("{}/v1/{}", self.url, self.prefix), path).map_err(Failure::stop)
    }

    fn table_url(&self) -> Result<Url, Failure> {
        self.below(&["namespaces", &self.namespace.join(LEVELS), "tables", self.name])
    }

    /// Creates the namespace, and the table with this schema and these partitions. Another task may
    /// be faster.
    pub(crate) async fn create(&self, mut table: Value) -> Result<(), Failure> {
        table["name"] = self.name.into();
        let tables = self.below(&["namespaces", &self.namespace.join(LEVELS), "tables"])?;
        if let Answer::NotFound = self.post(tables.clone(), &table).await? {
            let url = self.below(&["namespaces"])?;
            let add = |depth| json!({"namespace": self.namespace[..depth]});
            // Some catalogs want the parents first, and others forbid creating them.
            if let Answer::NotFound = self.post(url.clone(), &add(self.namespace.len())).await? {
                for depth in 1..=self.namespace.len() {
                    self.post(url.clone(), &add(depth)).await?;
                }
            }
            self.post(tables, &table).await?;
        }
        Ok(())
    }

    async fn post(&self, url: Url, body: &Value) -> Result<Answer, Failure> {
        let request = self.client.post(url).header("Content-Type", "application/json");
        self.ask(request.body(body.to_string())).await
    }

    async fn value(&self, request: RequestBuilder) -> Result<Value, Failure> {
        let Answer::Body(body) = self.ask(request).await? else { return Err(not_a_catalog()) };
        serde_json::from_slice(&body).map_err(|_| not_a_catalog())
    }

    async fn ask(&self, mut request: RequestBuilder) -> Result<Answer, Failure> {
        if let Some(token) = &self.token {
            request = request.bearer_auth(token);
        }
        let response = request.send().await.map_err(reqwest::Error::without_url)?;
        let status = response.status();
        let body =
            http::body(response, ANSWER_BYTES_MAX).await.map_err(reqwest::Error::without_url)?;
        let large = "the catalog's answer has more than 256 MiB; expire old snapshots of the table";
        let body = body.ok_or_else(|| Failure::again(large))?;
        if status.is_success() {
            return Ok(Answer::Body(body));
        }
        let error = serde_json::from_slice::<Value>(&body).unwrap_or_default();
        let message = error["error"]["message"].as_str();
        // In an answer of OAuth, the error is only a code.
        let of_login =
            error["error"].as_str().map(|it| error["error_description"].as_str().unwrap_or(it));
        let said = message.or(of_login).map(|it| format!(" ({})", reason(it.escape_debug())));
        let said = said.unwrap_or_default();
        let said = format!("the catalog answers {status}{said}");
        Err(match status {
            // The page of a proxy does not say that the table is gone.
            StatusCode::NOT_FOUND if message.is_some() => return Ok(Answer::NotFound),
            StatusCode::NOT_FOUND => self.refusal(not_a_catalog().to_string()),
            StatusCode::CONFLICT => return Ok(Answer::Conflict),
            // The protocol has 419 for a token that has expired.
            _ if matches!(status.as_u16(), 401 | 403 | 419) => {
                self.refusal(format!("{said}; look at `.token_file(..)` and at the token's rights"))
            }
            StatusCode::BAD_REQUEST if of_login.is_some() => {
                self.refusal(format!("{said}; look at `.oauth(..)` and at its secret"))
            }
            _ if status.is_redirection() => {
                self.refusal(format!("{said}; give the job the URL to which it redirects"))
            }
            StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => Failure::again(said),
            _ if status.is_client_error() => Failure::stop(said),
            _ => Failure::again(said),
        })
    }

    async fn metadata(&self, query: &str) -> Result<Option<Metadata>, Failure> {
        #[derive(Deserialize)]
        struct Loaded {
            metadata: Metadata,
        }
        let mut url = self.table_url()?;
        url.set_query(Some(query));
        let Answer::Body(body) = self.ask(self.client.get(url)).await? else { return Ok(None) };
        let loaded = serde_json::from_slice(&body).map_err(|error| {
            Failure::stop(format_args!("it is not a table of format 2: {}", reason(error)))
        });
        let Loaded { metadata } = loaded?;
        metadata.check().map_err(Failure::stop)?;
        Ok(Some(metadata))
    }
}

impl Transactions for Session<'_> {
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
        Ok(matches!(self.post(self.table_url()?, change).await?, Answer::Body(_)))
    }
}

fn not_a_catalog() -> Failure {
    Failure::stop(
        "its answer is not one of Iceberg's REST protocol; look at the URL, which ends before \
         `/v1`, and at the warehouse",
    )
}
