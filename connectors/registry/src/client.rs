//! The requests of Confluent's protocol that Gear needs.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use gear_connectors::formats::avro::Schema;
use gear_connectors::internal::http;
use gear_connectors::internal::reason;
use gear_connectors::internal::secret_in;
use gear_connectors::kit::Failure;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Registry, Side};

const TIMEOUT: Duration = Duration::from_secs(10);
const CONFLICT_PAUSE: Duration = Duration::from_secs(1);
/// The largest answer, in bytes. Confluent's cloud accepts schemas of 1 MB.
const ANSWER_BYTES_MAX: usize = 16 * 1_024 * 1_024;
/// The most schemas that one schema can refer to, directly or through others.
const REFERENCES_MAX: usize = 1_000;
/// The codes with which a registry says that it has no such subject, version or schema.
const NOT_FOUND: [u32; 3] = [40_401, 40_402, 40_403];

/// Names the schema of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum SchemaId {
    Number(u32),
    Guid(u128),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Guid(guid) => {
                let hex = format!("{guid:032x}");
                let parts = [0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &hex[range]);
                f.write_str(&parts.join("-"))
            }
        }
    }
}

/// A schema, or why no record can be read with it.
pub(crate) type Found = Result<Schema, String>;

/// Why the registry has not answered a request.
pub(crate) enum Trouble {
    /// It is away or busy.
    Away(Failure),
    /// The job's settings are wrong, or have become so.
    Refused(String),
}

impl Trouble {
    /// A refusal ends the job, unless the same settings have worked before.
    pub(crate) fn failure(self, has_worked: bool) -> Failure {
        match self {
            Self::Away(failure) => failure,
            Self::Refused(reason) if has_worked => Failure::again(reason),
            Self::Refused(reason) => Failure::stop(reason),
        }
    }
}

impl From<reqwest::Error> for Trouble {
    fn from(error: reqwest::Error) -> Self {
        Self::Away(error.without_url().into())
    }
}

/// The fields of all answers.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    id: Option<u32>,
    subject: Option<String>,
    schema: Option<String>,
    #[serde(rename = "schemaType")]
    kind: Option<String>,
    references: Option<Vec<Reference>>,
    #[serde(rename = "ruleSet")]
    rules: Value,
    error_code: Option<u32>,
    message: Option<String>,
}

impl Answer {
    /// The enabled rules of a kind, which Confluent's clients run. `mode` is `READ` or `WRITE`.
    fn rules(&self, kind: &str, mode: &str) -> impl Iterator<Item = &Value> {
        let sets = ["domainRules", "encodingRules"].map(|set| self.rules[set].as_array());
        sets.into_iter().flatten().flatten().filter(move |rule| {
            let applies = rule["mode"] == mode || rule["mode"] == "WRITEREAD";
            applies && rule["kind"] == kind && rule["disabled"] != true
        })
    }

    /// Refuses a rule that changes values, such as the encryption of fields.
    fn check_rules(&self, mode: &str) -> Result<(), String> {
        self.rules("TRANSFORM", mode).next().map_or(Ok(()), |rule| {
            let kind = reason(&rule["type"]);
            Err(format!("it has a rule of the type {kind}, which Gear cannot apply to the values"))
        })
    }

    fn version(&self) -> Result<SubjectVersion, Trouble> {
        let conditions = self.rules("CONDITION", "WRITE").map(|rule| reason(&rule["name"]));
        let id = self.id.ok_or_else(not_a_registry)?;
        Ok(SubjectVersion { id, conditions: conditions.collect() })
    }
}

/// A version of a subject, with which a sink can write.
pub(crate) struct SubjectVersion {
    pub(crate) id: u32,
    /// The names of the rules by which Confluent's serializer would refuse records.
    pub(crate) conditions: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct Reference {
    subject: String,
    version: i64,
}

/// The references of a schema of this subject. One without a context, such as `:.staging:`, is in
/// that of the subject. The registry would prefer a namesake in its default context.
fn references(found: Option<Vec<Reference>>, subject: &str) -> Vec<Reference> {
    let context = subject.strip_prefix(":.").and_then(|rest| rest.split_once(':'));
    let qualify = |reference: Reference| match context {
        Some((context, _)) if !reference.subject.starts_with(":.") => {
            Reference { subject: format!(":.{context}:{}", reference.subject), ..reference }
        }
        _ => reference,
    };
    found.into_iter().flatten().map(qualify).collect()
}

impl Registry {
    pub(crate) fn shown(&self) -> String {
        format!("the schema registry at {}", http::shown(&self.url))
    }

    /// The schema with an id in a topic. A number is unique only in the context of its subject.
    pub(crate) async fn schema(
        &self,
        topic: &str,
        side: Side,
        id: SchemaId,
    ) -> Result<Found, Trouble> {
        let kind = match id {
            SchemaId::Number(_) => "ids",
            SchemaId::Guid(_) => "guids",
        };
        let (client, subject) = (self.client(Policy::default())?, side.subject(topic));
        let query = (kind == "ids" && !topic.is_empty()).then_some(("subject", &*subject));
        match self.ask(&client, &["schemas", kind, &id.to_string()], query, None).await? {
            Some(answer) => self.parse(&client, answer, &subject, "READ").await,
            None => Ok(Err(format!("{} does not have it", self.shown()))),
        }
    }

    /// A version of a subject with its schema, by default the latest, if there is one.
    pub(crate) async fn find(
        &self,
        subject: &str,
        version: Option<u32>,
    ) -> Result<Option<(SubjectVersion, Found)>, Trouble> {
        let client = self.client(Policy::default())?;
        let version = version.map_or_else(|| "latest".to_owned(), |it| it.to_string());
        let answer =
            self.ask(&client, &["subjects", subject, "versions", &version], None, None).await?;
        let Some(answer) = answer else { return Ok(None) };
        Ok(Some((answer.version()?, self.parse(&client, answer, subject, "WRITE").await?)))
    }

    /// Registers a schema, unless the subject has it already.
    pub(crate) async fn add(&self, subject: &str, schema: &str) -> Result<SubjectVersion, Trouble> {
        let (path, body) = (["subjects", subject, "versions"], json!({"schema": schema}));
        let client = self.client(http::keeping_the_method())?;
        let post = || self.ask(&client, &path, None, Some(body.clone()));
        let answer = match post().await {
            // Apicurio refuses one of two processes that create a subject at the same moment.
            Err(Trouble::Refused(_)) => {
                tokio::time::sleep(CONFLICT_PAUSE).await;
                post().await?
            }
            answer => answer?,
        };
        // A new version inherits the rules of its subject.
        let answer = answer.ok_or_else(not_a_registry)?;
        answer.check_rules("WRITE").map_err(Trouble::Refused)?;
        answer.version()
    }

    /// Parses a schema of a subject with those that it refers to.
    async fn parse(
        &self,
        client: &Client,
        answer: Answer,
        subject: &str,
        mode: &str,
    ) -> Result<Found, Trouble> {
        if let Err(reason) = answer.check_rules(mode) {
            return Ok(Err(reason));
        }
        if let Some(kind) = answer.kind.filter(|kind| kind != "AVRO") {
            return Ok(Err(format!("it is one of {}, not of Avro", reason(kind))));
        }
        // Only the registry knows in which context it has found an id.
        let mut wanted =
            references(answer.references, answer.subject.as_deref().unwrap_or(subject));
        let (mut seen, mut referenced) = (BTreeSet::new(), Vec::new());
        while let Some(reference) = wanted.pop() {
            if !seen.insert(reference.clone()) {
                continue;
            }
            let path = ["subjects", &reference.subject, "versions", &reference.version.to_string()];
            // Old records still need a version that was deleted after those that refer to it.
            let found = self.ask(client, &path, Some(("deleted", "true")), None).await?;
            let Some(found) = found.filter(|_| seen.len() <= REFERENCES_MAX) else {
                return Ok(Err(format!(
                    "its reference `{}` is missing",
                    reason(reference.subject)
                )));
            };
            wanted.extend(references(found.references, &reference.subject));
            referenced.push(found.schema.ok_or_else(not_a_registry)?);
        }
        let referenced: Vec<&str> = referenced.iter().map(String::as_str).collect();
        let schema = Schema::parse_with(&answer.schema.ok_or_else(not_a_registry)?, &referenced);
        Ok(schema.map_err(|error| error.to_string()))
    }

    /// Requests are rare, so no connection is kept.
    fn client(&self, redirects: Policy) -> Result<Client, Trouble> {
        let authority = self.authority.as_deref();
        http::client(&self.url, authority, TIMEOUT, redirects).map_err(Trouble::Refused)
    }

    /// Gets a path, or posts a body there. `None` only if the registry itself says that it has no
    /// such thing: the page of a proxy must not put records aside.
    async fn ask(
        &self,
        client: &Client,
        path: &[&str],
        query: Option<(&str, &str)>,
        body: Option<Value>,
    ) -> Result<Option<Answer>, Trouble> {
        let refuse = |reason: &str| Trouble::Refused(reason.to_owned());
        let mut url = http::below(&self.url, path).map_err(refuse)?;
        if let Some((name, value)) = query {
            url.query_pairs_mut().append_pair(name, value);
        }
        let mut request = match body {
            None => client.get(url),
            Some(body) => {
                let kind = "application/vnd.schemaregistry.v1+json";
                client.post(url).header("Content-Type", kind).body(body.to_string())
            }
        };
        if let Some((user, path)) = &self.login {
            request = request.basic_auth(user, Some(secret_in(path).map_err(Trouble::Refused)?));
        }
        let response = request.send().await?;
        let status = response.status();
        let text = http::body(response, ANSWER_BYTES_MAX).await?.ok_or_else(not_a_registry)?;
        // serde would also take a list for the fields, such as that of a subject's versions.
        let object = serde_json::from_slice::<Value>(&text).ok().filter(Value::is_object);
        let answer = object.and_then(|object| Answer::deserialize(object).ok());
        if status.is_success() {
            return answer.map(Some).ok_or_else(not_a_registry);
        }
        let Answer { error_code, message, .. } = answer.unwrap_or_default();
        let said =
            message.map(|it| format!(" ({})", reason(it.escape_debug()))).unwrap_or_default();
        Err(match status {
            _ if error_code.is_some_and(|code| NOT_FOUND.contains(&code)) => return Ok(None),
            StatusCode::NOT_FOUND => not_a_registry(),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => refuse(&format!(
                "it answers {status}{said}; look at `.password_file(..)` and the user's rights"
            )),
            StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS => {
                Trouble::Away(Failure::again(format_args!("it answers {status}")))
            }
            _ if status.is_redirection() => {
                refuse(&format!("it answers {status}; give the job the URL to which it redirects"))
            }
            _ if status.is_client_error() => refuse(&format!("it answers {status}{said}")),
            _ => Trouble::Away(Failure::again(format_args!("it answers {status}{said}"))),
        })
    }
}

fn not_a_registry() -> Trouble {
    let reason = "its answer is not one of Confluent's protocol; look at the URL, which for \
                  Apicurio ends with /apis/ccompat/v7";
    Trouble::Refused(reason.to_owned())
}
