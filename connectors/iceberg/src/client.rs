//! The connection to a REST catalog: its login, and what its errors mean.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use gear_connectors::internal::{http, objects, reason, secret_in};
use gear_connectors::kit::Failure;
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, Response, StatusCode, Url};
use serde_json::Value;

use super::{Catalog, Login};

const TIMEOUT: Duration = Duration::from_secs(60);
/// The largest answer, in bytes. That to a commit lists all snapshots, at about 600 bytes each.
const ANSWER_BYTES_MAX: usize = 256 * 1_024 * 1_024;
/// The header in which a service of AWS names the kind of an error.
const AWS_ERROR_TYPE: &str = "x-amzn-errortype";

/// The client for one batch.
pub(crate) struct CatalogClient {
    client: Client,
    pub(crate) catalog: Catalog,
    /// A slow delivery can outlast it.
    token: Mutex<Option<String>>,
    /// What the catalog says about itself, as `defaults` and `overrides`.
    config: Value,
    /// A refused login then does not end the job: a person can renew the token.
    has_worked: bool,
}

pub(crate) enum Answer {
    Body(Vec<u8>),
    NotFound,
    Conflict,
}

impl CatalogClient {
    pub(crate) async fn open(catalog: &Catalog, has_worked: bool) -> Result<Self, Failure> {
        // A signature is for one URL, and another host must not get the session token.
        let is_signed = matches!(catalog.login, Some(Login::Sigv4 { .. }));
        let redirects = if is_signed { Policy::none() } else { http::keeping_the_method() };
        let client = http::client(&catalog.url, catalog.authority.as_deref(), TIMEOUT, redirects);
        let (client, config) = (client.map_err(Failure::stop)?, Value::Null);
        let mut new =
            Self { client, catalog: catalog.clone(), token: Mutex::default(), config, has_worked };
        new.token = Mutex::new(new.log_in().await?);
        let mut url = new.below(&["config"])?;
        if let Some(warehouse) = &catalog.warehouse {
            url.query_pairs_mut().append_pair("warehouse", warehouse);
            // Servers that check a signature disagree on whether a `+` is a blank.
            url.set_query(url.query().map(|it| it.replace('+', "%20")).as_deref());
        }
        new.config = value_of(new.get(url).await?)?;
        Ok(new)
    }

    async fn log_in(&self) -> Result<Option<String>, Failure> {
        let secret_in = |path| secret_in(path).map_err(|reason| self.refusal(reason));
        let (url, id, secret, scope) = match &self.catalog.login {
            None | Some(Login::Sigv4 { .. }) => return Ok(None),
            Some(Login::Token(path)) => return secret_in(path).map(Some),
            Some(Login::Client { url, id, secret, scope }) => (url, id, secret, scope),
        };
        let (mut form, secret) =
            (http::below(url, &[]).map_err(Failure::stop)?, secret_in(secret)?);
        let request = self.client.post(form.clone());
        form.query_pairs_mut()
            .clear()
            .append_pair("grant_type", "client_credentials")
            .extend_pairs([("client_id", id), ("client_secret", &secret), ("scope", scope)]);
        let request = request.header("Content-Type", "application/x-www-form-urlencoded");
        let response = self.send(request.body(form.query().unwrap_or("").to_owned()), None).await?;
        let answer = value_of(self.read(response).await?)?;
        Ok(Some(answer["access_token"].as_str().ok_or_else(not_a_catalog)?.to_owned()))
    }

    /// The settings of the catalog, those with the highest precedence first.
    pub(crate) fn settings(&self) -> [&Value; 2] {
        [&self.config["overrides"], &self.config["defaults"]]
    }

    pub(crate) fn refusal(&self, reason: String) -> Failure {
        if self.has_worked { Failure::again(reason) } else { Failure::stop(reason) }
    }

    pub(crate) fn below(&self, path: &[&str]) -> Result<Url, Failure> {
        // The catalog has escaped its prefix.
        let prefix = self.settings().iter().find_map(|it| it["prefix"].as_str()).unwrap_or("");
        http::below(&format!("{}/v1/{prefix}", self.catalog.url), path).map_err(Failure::stop)
    }

    /// Loads a table, with the keys of its files if the job wants them.
    pub(crate) async fn load(&self, url: Url) -> Result<Answer, Failure> {
        let mut request = self.client.get(url);
        if self.catalog.vends {
            request = request.header("X-Iceberg-Access-Delegation", "vended-credentials");
        }
        self.ask(request).await
    }

    pub(crate) async fn get(&self, url: Url) -> Result<Answer, Failure> {
        self.ask(self.client.get(url)).await
    }

    pub(crate) async fn post(&self, url: Url, body: &Value) -> Result<Answer, Failure> {
        let request = self.client.post(url).header("Content-Type", "application/json");
        self.ask(request.body(body.to_string())).await
    }

    fn token(&self) -> MutexGuard<'_, Option<String>> {
        self.token.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// If the token has expired, logs in again and repeats the request.
    async fn ask(&self, request: RequestBuilder) -> Result<Answer, Failure> {
        let (copy, token) = (request.try_clone(), self.token().clone());
        let mut response = self.send(request, token.as_deref()).await?;
        let has_expired = token.is_some() && matches!(response.status().as_u16(), 401 | 419);
        if let Some(copy) = copy.filter(|_| has_expired) {
            let token = self.log_in().await?;
            self.token().clone_from(&token);
            response = self.send(copy, token.as_deref()).await?;
        }
        self.read(response).await
    }

    async fn send(
        &self,
        mut request: RequestBuilder,
        token: Option<&str>,
    ) -> Result<Response, Failure> {
        if let Some(token) = token {
            request = request.bearer_auth(token);
        }
        let mut request = request.build().map_err(reqwest::Error::without_url)?;
        if let Some(Login::Sigv4 { service, region }) = &self.catalog.login {
            let signed = objects::sign(&mut request, service, region).await;
            let setting = self.catalog.used_by.pick(".sigv4(..)", "--sigv4");
            signed.map_err(|it| self.refusal(format!("`{setting}` cannot sign: {it}")))?;
        }
        Ok(self.client.execute(request).await.map_err(reqwest::Error::without_url)?)
    }

    async fn read(&self, response: Response) -> Result<Answer, Failure> {
        let status = response.status();
        let aws_type = response.headers().get(AWS_ERROR_TYPE).and_then(|it| it.to_str().ok());
        let aws_type = aws_type.and_then(|it| it.split(':').next()).map(str::to_owned);
        let body =
            http::body(response, ANSWER_BYTES_MAX).await.map_err(reqwest::Error::without_url)?;
        let large = "the catalog's answer has more than 256 MiB; expire old snapshots of the table";
        let body = body.ok_or_else(|| Failure::again(large))?;
        if status.is_success() {
            return Ok(Answer::Body(body));
        }
        self.judge(status, &serde_json::from_slice(&body).unwrap_or_default(), aws_type.as_deref())
    }

    /// What an answer with an error means.
    fn judge(
        &self,
        status: StatusCode,
        error: &Value,
        aws_type: Option<&str>,
    ) -> Result<Answer, Failure> {
        let message = error["error"]["message"].as_str();
        // In an answer of OAuth, the error is only a code.
        let of_login =
            error["error"].as_str().map(|it| error["error_description"].as_str().unwrap_or(it));
        let of_aws = error["message"].as_str().or(error["Message"].as_str());
        let mut said = message.or(of_login).or(of_aws);
        if let Some(Login::Sigv4 { .. }) = self.catalog.login {
            // After its first line, AWS quotes a wrongly signed request with the session token.
            said = said.and_then(|it| it.lines().next());
        }
        let said = said.map(|it| format!(" ({})", reason(it.escape_debug()))).unwrap_or_default();
        let said = format!("the catalog answers {status}{said}");
        let kind = aws_type.or(error["error"]["type"].as_str());
        // The protocol has 419 for a token that has expired, and AWS has 400.
        let is_refused = matches!(status.as_u16(), 401 | 403 | 419)
            || matches!(kind, Some("ExpiredTokenException" | "AccessDeniedException"));
        Err(match status {
            // The page of a proxy does not say that the table is gone.
            StatusCode::NOT_FOUND if message.is_some() => return Ok(Answer::NotFound),
            StatusCode::NOT_FOUND => self.refusal(not_a_catalog().to_string()),
            StatusCode::CONFLICT => return Ok(Answer::Conflict),
            _ if is_refused => {
                self.refusal(format!("{said}; {}", login_advice(&self.catalog, aws_type.is_some())))
            }
            StatusCode::BAD_REQUEST if of_login.is_some() => {
                let setting = self.catalog.used_by.pick(".oauth(..)", "--oauth-url");
                self.refusal(format!("{said}; look at `{setting}` and at its secret"))
            }
            _ if status.is_redirection() => {
                self.refusal(format!("{said}; give the job the URL to which it redirects"))
            }
            _ if kind == Some("ThrottlingException") => Failure::again(said),
            StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => Failure::again(said),
            _ if status.is_client_error() => Failure::stop(said),
            _ => Failure::again(said),
        })
    }
}

fn value_of(answer: Answer) -> Result<Value, Failure> {
    let Answer::Body(body) = answer else { return Err(not_a_catalog()) };
    serde_json::from_slice(&body).map_err(|_| not_a_catalog())
}

/// What to do if the catalog refuses a login. `is_aws` is true if its answer looks like one of AWS.
pub(crate) fn login_advice(catalog: &Catalog, is_aws: bool) -> String {
    let url = Url::parse(&catalog.url).ok();
    let host = url.as_ref().and_then(Url::host_str).unwrap_or_default();
    let is_aws = is_aws
        || host.ends_with(".amazonaws.com")
            && host.split('.').any(|label| matches!(label, "glue" | "s3tables"));
    let user = catalog.used_by;
    match catalog.login {
        Some(Login::Sigv4 { .. }) => format!(
            "look at the service and region of `{}`, at the keys of AWS and their rights, and at \
             this machine's clock",
            user.pick(".sigv4(..)", "--sigv4")
        ),
        _ if is_aws => format!(
            "AWS wants signed requests: {}",
            user.pick("call `.sigv4(service, region)`", "add `--sigv4 SERVICE:REGION`")
        ),
        _ => format!(
            "look at `{}` and at the token's rights",
            user.pick(".token_file(..)", "--token-file")
        ),
    }
}

pub(crate) fn not_a_catalog() -> Failure {
    Failure::stop(
        "its answer is not one of Iceberg's REST protocol; look at the URL, which ends before \
         `/v1`, and at the warehouse",
    )
}
