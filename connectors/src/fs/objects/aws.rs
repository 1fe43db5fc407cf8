//! AWS beyond the buckets of the environment: keys that a server hands out, and Signature Version 4
//! for other services.

use std::sync::{Arc, OnceLock};

use object_store::aws::{
    AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, AwsAuthorizer, AwsCredential,
    AwsCredentialProvider,
};
use object_store::client::HttpRequest;
use object_store::{ClientConfigKey, StaticCredentialProvider};
use reqwest::Url;

use super::bucket::withheld;
use super::upload::{ObjectAccess, TIMEOUT};
use super::{S3, clients, describe};

/// Keys for S3 that a catalog has handed out. The environment has the settings that they lack.
#[derive(Clone, Default)]
pub struct VendedKeys {
    /// The access key's id.
    pub id: String,
    /// Its secret.
    pub secret: String,
    /// The session token of temporary keys.
    pub token: Option<String>,
    /// The region of the buckets.
    pub region: Option<String>,
    /// The URL of another server than AWS.
    pub endpoint: Option<String>,
    /// True if that server wants the bucket in the name of its host.
    pub is_virtual_hosted: bool,
    /// How the server has to encrypt objects, as in Iceberg's `s3.sse.type`.
    pub encryption: Option<String>,
    /// The key for that.
    pub encryption_key: Option<String>,
    /// True if the keys have come without TLS, so that their use needs none either.
    pub allows_http: bool,
}

/// The signer panics on a text that a header cannot have.
fn fits_header(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// True for a name such as that of a region, which becomes a part of a host's name.
fn is_label(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

impl VendedKeys {
    /// Requests with these keys, and never with those of the environment.
    pub fn into_access(self) -> Result<ObjectAccess, &'static str> {
        if !self.token.iter().chain([&self.id]).all(|it| fits_header(it)) {
            return Err("a key has a blank or a control character");
        } else if self.region.as_deref().is_some_and(|it| !is_label(it)) {
            return Err("their region is not the name of one");
        }
        let is_url = |text: &str| {
            let url = Url::parse(text).ok().filter(|_| fits_header(text));
            url.is_some_and(|it| matches!(it.scheme(), "http" | "https"))
        };
        if self.endpoint.as_deref().is_some_and(|it| !is_url(it)) {
            return Err("their endpoint is not a URL that begins with https:// or http://");
        }
        self.encrypted(AmazonS3Builder::new())?;
        Ok(ObjectAccess::with_client(move |bucket| self.client(bucket)))
    }

    fn encrypted(&self, builder: AmazonS3Builder) -> Result<AmazonS3Builder, &'static str> {
        let with_type = |builder: AmazonS3Builder, name| {
            let key = "aws_server_side_encryption".parse().expect("object_store has this setting");
            builder.with_config(key, name)
        };
        let kind = self.encryption.as_deref().unwrap_or("none").to_ascii_lowercase();
        Ok(match (&*kind, &self.encryption_key) {
            ("none", _) => builder,
            ("s3", _) => with_type(builder, "AES256"),
            ("kms", None) => with_type(builder, "aws:kms"),
            ("kms", Some(key)) => builder.with_sse_kms_encryption(key),
            ("dsse-kms", None) => with_type(builder, "aws:kms:dsse"),
            ("dsse-kms", Some(key)) => builder.with_dsse_kms_encryption(key),
            ("custom", Some(key)) => builder.with_ssec_encryption(key),
            _ => return Err("they ask for an unknown encryption in `s3.sse.type`"),
        })
    }

    fn client(&self, bucket: &str) -> Result<AmazonS3, String> {
        let Self { id, secret, token, region, endpoint, allows_http, .. } = self.clone();
        let keys = AwsCredential { key_id: id, secret_key: secret, token };
        let mut builder = self
            .encrypted(AmazonS3Builder::from_env())?
            .with_credentials(Arc::new(StaticCredentialProvider::new(keys)))
            .with_skip_signature(false)
            // S3 Tables has no such request.
            .with_disable_bulk_delete(true);
        if let Some(region) = region {
            builder = builder.with_region(region);
        }
        if let Some(endpoint) = endpoint {
            // As for Amazon's clients, a server without a domain always has buckets in the path.
            let has_domain = Url::parse(&endpoint)
                .is_ok_and(|it| it.domain().is_some_and(|it| it.contains('.')));
            let is_virtual_hosted = self.is_virtual_hosted && has_domain && is_label(bucket);
            let endpoint = match is_virtual_hosted {
                true => endpoint.replacen("://", &format!("://{bucket}."), 1),
                false => endpoint,
            };
            builder = builder.with_config(Key::S3Endpoint, endpoint.trim_end_matches('/'));
            builder = builder.with_virtual_hosted_style_request(is_virtual_hosted);
            if allows_http {
                builder = builder.with_config(Key::Client(ClientConfigKey::AllowHttp), "true");
            }
        }
        clients::s3_of(builder, bucket, TIMEOUT)
    }
}

/// The source of the environment's keys. It renews temporary ones, and is kept so that it does not
/// ask a metadata service for each request.
fn environment() -> Result<&'static AwsCredentialProvider, String> {
    static PROVIDER: OnceLock<AwsCredentialProvider> = OnceLock::new();
    if let Some(known) = PROVIDER.get() {
        return Ok(known);
    }
    let client = clients::s3("s3://any", None)?;
    Ok(PROVIDER.get_or_init(|| Arc::clone(client.credentials())))
}

/// Signs a request to a service of AWS with the keys that S3 would get.
pub async fn sign(
    request: &mut reqwest::Request,
    service: &str,
    region: &str,
) -> Result<(), String> {
    if !is_label(service) || !is_label(region) {
        return Err("name a service such as `glue`, and a region such as `eu-west-1`".into());
    }
    let keys = async { environment()?.get_credential().await.map_err(|it| describe(&it)) };
    let keys = keys.await.map_err(|reason| reason + &withheld(S3.scheme))?;
    if !keys.token.iter().chain([&keys.key_id]).all(|it| fits_header(it)) {
        return Err("a key in the environment has a blank or a control character".into());
    }
    let body = request.body().and_then(reqwest::Body::as_bytes).unwrap_or_default();
    let mut signed = HttpRequest::new(body.to_vec().into());
    *signed.uri_mut() = request.url().as_str().parse().map_err(|it| describe(&it))?;
    *signed.method_mut() = request.method().clone();
    *signed.headers_mut() = request.headers().clone();
    let signer = AwsAuthorizer::new(&keys, service, region);
    signer.try_authorize(&mut signed, None).map_err(|it| describe(&it))?;
    *request.headers_mut() = signed.into_parts().0.headers;
    Ok(())
}
