//! The profiles in `~/.aws`. As for the tools of AWS, variables count before them.

use std::collections::BTreeMap;
use std::{fs, io};

use object_store::aws::AmazonS3ConfigKey as Key;

/// The variables whose keys count before those of a profile, and those that count behind them.
const OF_KEYS: [&str; 2] = ["AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE"];
const OF_CONTAINER: [&str; 2] =
    ["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"];
const CONTAINER_TOKEN: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
/// The entries of a profile whose keys come from a login or from another program.
const INDIRECT: [&str; 5] =
    ["role_arn", "sso_session", "sso_start_url", "credential_process", "login_session"];

/// The settings of the chosen profile that no variable has. `variable` reads the environment.
///
/// # Errors
/// Why the profile cannot be used, without its secrets.
pub(super) fn settings(
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Vec<(Key, String)>, String> {
    let has = |names: &[&str]| names.iter().any(|name| variable(name).is_some());
    let chosen = variable("AWS_PROFILE").filter(|name| !name.is_empty());
    let name = chosen.as_deref().unwrap_or("default");
    let in_config = if name == "default" { name.to_owned() } else { format!("profile {name}") };
    let mut entries = BTreeMap::new();
    for (file, named_by, title) in [
        ("config", "AWS_CONFIG_FILE", in_config.as_str()),
        ("credentials", "AWS_SHARED_CREDENTIALS_FILE", name),
    ] {
        let in_home = || variable("HOME").map(|home| format!("{home}/.aws/{file}"));
        let Some(path) = variable(named_by).or_else(in_home) else { continue };
        match fs::read_to_string(&path) {
            Ok(text) => entries.extend(section(&text, title)),
            // A service often has a home that it may not enter.
            Err(error) if error.kind() == io::ErrorKind::NotFound || chosen.is_none() => {}
            Err(error) => return Err(format!("{path} cannot be read: {error}")),
        }
    }
    let has_keys =
        has(&OF_KEYS) || has(&OF_CONTAINER) && !entries.contains_key("aws_access_key_id");
    if entries.is_empty() && chosen.is_some() && !has_keys {
        return Err(format!(
            "AWS_PROFILE names `{name}`, but neither ~/.aws/credentials nor ~/.aws/config has it"
        ));
    }
    // `object_store` would ask the machine's metadata service instead, which has another role.
    let is_token_missing = has(&OF_CONTAINER[1..]) && !has(&[OF_CONTAINER[0], CONTAINER_TOKEN]);
    if has_keys && !has(&OF_KEYS) && is_token_missing {
        return Err(format!(
            "Gear takes keys from {} only with a token in {CONTAINER_TOKEN}; set that, or give the \
             job other keys",
            OF_CONTAINER[1]
        ));
    }
    let mut wanted = Vec::new();
    if !has_keys {
        if let Some(entry) = INDIRECT.iter().find(|entry| entries.contains_key(**entry)) {
            // A node that has the role of its machine may also have such a default profile.
            if chosen.is_none() {
                return Ok(Vec::new());
            }
            return Err(format!(
                "the AWS profile `{name}` gets its keys through `{entry}`, which Gear does not do; \
                 run `eval \"$(aws configure export-credentials --format env)\"` before the job"
            ));
        }
        wanted.extend([
            (Key::AccessKeyId, "aws_access_key_id"),
            (Key::SecretAccessKey, "aws_secret_access_key"),
            (Key::Token, "aws_session_token"),
        ]);
    }
    if !has(&["AWS_REGION", "AWS_DEFAULT_REGION"]) {
        wanted.push((Key::Region, "region"));
    }
    if !has(&["AWS_ENDPOINT", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"]) {
        wanted.push((Key::Endpoint, "endpoint_url"));
    }
    Ok(wanted.into_iter().filter_map(|(key, entry)| Some((key, entries.remove(entry)?))).collect())
}

/// The entries of a section, without those that are nested below the name of a service.
fn section(text: &str, title: &str) -> Vec<(String, String)> {
    let (mut entries, mut is_inside, mut is_nested) = (Vec::new(), false, false);
    for line in text.lines().filter(|line| !line.trim_start().starts_with(['#', ';'])) {
        if let Some((found, _)) = line.trim().strip_prefix('[').and_then(|it| it.split_once(']')) {
            (is_inside, is_nested) = (found.split_whitespace().eq(title.split_whitespace()), false);
        } else if let Some((name, value)) = line.split_once('=')
            && is_inside
            && !(is_nested && line.starts_with([' ', '\t']))
        {
            is_nested = value.trim().is_empty();
            entries.push((name.trim().to_ascii_lowercase(), value.trim().to_owned()));
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "[default]\nregion = eu-west-1\n[profile  lake] # ours\r\nregion=mars-1\
                          \r\ns3 =\n  region = nested\n[profile login]\nsso_session = firm\n";
    const CREDENTIALS: &str = "[default]\naws_access_key_id = A\naws_secret_access_key = a=\n\
                               ; aws_session_token = old\n[lake]\nAWS_ACCESS_KEY_ID = L\n";

    fn found(variables: &[(&str, &str)]) -> Result<Vec<String>, String> {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join(".aws")).unwrap();
        fs::write(home.path().join(".aws/config"), CONFIG).unwrap();
        fs::write(home.path().join(".aws/credentials"), CREDENTIALS).unwrap();
        let all = [variables, &[("HOME", home.path().to_str().unwrap())]].concat();
        let variable = |name: &str| all.iter().find(|it| it.0 == name).map(|it| it.1.to_owned());
        Ok(settings(&variable)?.into_iter().map(|(_, value)| value).collect())
    }

    #[test]
    fn a_profile_gives_what_the_variables_lack() {
        assert_eq!(found(&[]).unwrap(), ["A", "a=", "eu-west-1"]);
        assert_eq!(found(&[("AWS_PROFILE", "lake")]).unwrap(), ["L", "mars-1"]);
        assert_eq!(found(&[("AWS_REGION", "here")]).unwrap(), ["A", "a="]);
        assert_eq!(found(&[(OF_CONTAINER[0], "/role")]).unwrap(), ["A", "a=", "eu-west-1"]);
        // The secret of a profile must not meet the key id of a variable.
        assert_eq!(found(&[("AWS_ACCESS_KEY_ID", "B")]).unwrap(), ["eu-west-1"]);
    }

    #[test]
    fn a_profile_that_cannot_be_used_is_not_replaced_by_another() {
        assert!(found(&[("AWS_PROFILE", "lkae")]).unwrap_err().contains("`lkae`"));
        assert!(found(&[("AWS_PROFILE", "login")]).unwrap_err().contains("export-credentials"));
        let container = [("AWS_PROFILE", "none"), (OF_CONTAINER[1], "http://127.0.0.1:1")];
        assert!(found(&container).unwrap_err().contains(CONTAINER_TOKEN));
        assert!(found(&[container[0], container[1], (CONTAINER_TOKEN, "/token")]).is_ok());
    }
}
