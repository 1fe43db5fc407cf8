//! The clients of the clouds. Keys, regions and other settings come from the environment, as for
//! each cloud's own tools. Errors are texts for the user.

#![allow(clippy::missing_errors_doc, reason = "the module says it for all functions")]

use std::time::Duration;

use object_store::{ClientConfigKey, RetryConfig};

use super::describe;

/// The client library does not retry a request that has taken longer than this. After a timeout,
/// the same transfers at the same time would only time out again.
pub const RETRY_TIME_MAX: Duration = Duration::from_secs(2);

/// How often the client library itself retries a request when the server is busy: for less than a
/// second in total, because the caller retries too, and tells the user about it.
#[must_use]
pub fn retries() -> RetryConfig {
    const RETRIES: usize = 2;
    const WAIT_MIN: Duration = Duration::from_millis(100);
    const WAIT_MAX: Duration = Duration::from_millis(400);
    let mut retries = RetryConfig { max_retries: RETRIES, ..Default::default() };
    retries.retry_timeout = RETRY_TIME_MAX;
    retries.backoff.init_backoff = WAIT_MIN;
    retries.backoff.max_backoff = WAIT_MAX;
    retries
}

/// What all clouds have in common. `$timeout` counts unless the variable `$variable` is set.
macro_rules! build {
    ($builder:expr, $key:ty, $url:expr, $timeout:expr, $variable:literal) => {{
        crate::common::tls::install_provider();
        let mut builder = $builder.with_url($url).with_retry(retries());
        if let Some(timeout) = $timeout.filter(|_| std::env::var_os($variable).is_none()) {
            let key = <$key>::Client(ClientConfigKey::Timeout);
            builder = builder.with_config(key, format!("{}s", timeout.as_secs()));
        }
        builder.build().map_err(|error| describe(&error))
    }};
}

/// The client for the bucket of a URL. `timeout` replaces the default limit for one request.
#[cfg(feature = "s3")]
pub fn s3(url: &str, timeout: Option<Duration>) -> Result<object_store::aws::AmazonS3, String> {
    let mut builder = object_store::aws::AmazonS3Builder::from_env();
    for (key, value) in super::profile::settings(&|name| std::env::var(name).ok())? {
        builder = builder.with_config(key, value);
    }
    s3_of(with_metadata_service(builder)?, url, timeout)
}

/// The same with these keys and settings.
#[cfg(feature = "s3")]
pub(super) fn s3_of(
    builder: object_store::aws::AmazonS3Builder,
    url: &str,
    timeout: Option<Duration>,
) -> Result<object_store::aws::AmazonS3, String> {
    use object_store::aws::{AmazonS3ConfigKey as Key, S3ConditionalPut};

    let endpoint =
        [Key::S3Endpoint, Key::Endpoint].iter().find_map(|it| builder.get_config_value(it));
    let allowed = builder.get_config_value(&Key::Client(ClientConfigKey::AllowHttp));
    let is_plain = endpoint.is_some_and(|it| it.starts_with("http:"));
    if is_plain && allowed.is_none_or(|it| it == "false") {
        let reason = "its endpoint (AWS_ENDPOINT_URL) is plain HTTP: set AWS_ALLOW_HTTP=true if \
                      you want that, or give an https endpoint";
        return Err(reason.into());
    }
    build!(
        builder.with_conditional_put(S3ConditionalPut::ETagMatch),
        Key,
        url,
        timeout,
        "AWS_TIMEOUT"
    )
}

/// Applies the variables by which the tools of AWS find the instance metadata service, or leave it
/// alone. The library asks that service whenever it has no other source of keys.
#[cfg(feature = "s3")]
fn with_metadata_service(
    builder: object_store::aws::AmazonS3Builder,
) -> Result<object_store::aws::AmazonS3Builder, String> {
    use object_store::aws::AmazonS3ConfigKey as Key;

    let has = |keys: &[Key]| keys.iter().all(|key| builder.get_config_value(key).is_some());
    let is_true = |text: String| ["1", "on", "true", "y", "yes"].contains(&&*text.to_lowercase());
    let needs_service = !(has(&[Key::AccessKeyId])
        || has(&[Key::SecretAccessKey])
        || has(&[Key::WebIdentityTokenFile, Key::RoleArn])
        || has(&[Key::ContainerCredentialsRelativeUri])
        || has(&[Key::ContainerCredentialsFullUri, Key::ContainerAuthorizationTokenFile])
        || builder.get_config_value(&Key::SkipSignature).is_some_and(is_true));
    if needs_service && std::env::var("AWS_EC2_METADATA_DISABLED").is_ok_and(is_true) {
        let reason = "the environment has no access keys, and AWS_EC2_METADATA_DISABLED forbids \
                      to ask the metadata service for those of this machine: set \
                      AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or put them into ~/.aws";
        return Err(reason.into());
    }
    Ok(match std::env::var("AWS_EC2_METADATA_SERVICE_ENDPOINT") {
        Ok(url) => builder.with_metadata_endpoint(url.trim_end_matches('/')),
        Err(_) => builder,
    })
}

/// The client for the bucket of a URL. `timeout` replaces the default limit for one request.
#[cfg(feature = "gcs")]
pub fn gcs(
    url: &str,
    timeout: Option<Duration>,
) -> Result<object_store::gcp::GoogleCloudStorage, String> {
    use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};

    build!(GoogleCloudStorageBuilder::from_env(), GoogleConfigKey, url, timeout, "GOOGLE_TIMEOUT")
}

/// The client for the container of a URL. `timeout` replaces the default limit for one request.
#[cfg(feature = "azure")]
pub fn azure(
    url: &str,
    timeout: Option<Duration>,
) -> Result<object_store::azure::MicrosoftAzure, String> {
    use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};

    build!(MicrosoftAzureBuilder::from_env(), AzureConfigKey, url, timeout, "AZURE_TIMEOUT")
}
