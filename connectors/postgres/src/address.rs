//! What the URL of a database says.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use gear_connectors::internal::mirror::ConnectorUser;
use percent_encoding::percent_decode_str;
use url::Url;

const PORT_DEFAULT: u16 = 5_432;
const CONNECT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);

/// What is wrong with a URL. It does not repeat the URL, which may have a password.
#[derive(Clone, Copy, Debug)]
pub(crate) enum UrlFault {
    Form,
    Password,
    Setting,
    /// It demands that the server proves its identity, and switches that proof off.
    UnverifiedBinding,
}

pub(crate) const fn password_setting(user: ConnectorUser) -> &'static str {
    user.pick(".password_file(..)", "--password-file")
}

pub(crate) const fn authority_setting(user: ConnectorUser) -> &'static str {
    user.pick(".ca_file(..)", "--ca-file")
}

impl UrlFault {
    pub(crate) fn explain(self, user: ConnectorUser) -> String {
        let (password, authority) = (password_setting(user), authority_setting(user));
        match self {
            Self::Form => "the URL must look like postgres://user@host:5432/database".into(),
            Self::Password => {
                format!("the URL has a password, which others could see; give it with `{password}`")
            }
            Self::Setting => format!(
                "a setting of the URL is unknown, or has a wrong value; it can have `sslmode`, \
                 `sslrootcert`, `channel_binding`, `connect_timeout`, `application_name` and \
                 `options`. See also `{password}` and `{authority}`"
            ),
            Self::UnverifiedBinding => "for `channel_binding=require`, Gear verifies the name in \
                the server's certificate; remove it, or use `sslmode=verify-full`"
                .into(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServerAddress {
    /// An address of IPv6 has its brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) user: String,
    pub(crate) database: String,
    /// `None` unless the URL says it.
    pub(crate) is_encrypted: Option<bool>,
    /// `sslmode=verify-ca`.
    pub(crate) takes_any_name: bool,
    /// `sslrootcert`.
    pub(crate) authority: Option<PathBuf>,
    pub(crate) connect_timeout: Duration,
    pub(crate) application_name: String,
    /// The server's command-line options, by which some hosts find the database.
    pub(crate) options: Option<String>,
}

impl ServerAddress {
    pub(crate) fn parse(url: &str) -> Result<Self, UrlFault> {
        let url = Url::parse(url).map_err(|_| UrlFault::Form)?;
        let text = |part| percent_decode_str(part).decode_utf8_lossy().into_owned();
        if url.password().is_some() {
            return Err(UrlFault::Password);
        }
        let mut address = Self {
            host: url.host_str().unwrap_or_default().to_owned(),
            port: url.port().unwrap_or(PORT_DEFAULT),
            user: text(url.username()),
            database: text(url.path().trim_start_matches('/')),
            is_encrypted: None,
            takes_any_name: false,
            authority: None,
            connect_timeout: CONNECT_TIMEOUT_DEFAULT,
            application_name: "gear".into(),
            options: None,
        };
        address.take_settings(&url)?;
        let is_whole = ![&address.host, &address.user, &address.database].contains(&&String::new());
        (is_whole && matches!(url.scheme(), "postgres" | "postgresql"))
            .then_some(address)
            .ok_or(UrlFault::Form)
    }

    /// No value of a setting makes the connection less safe than it is without, except for
    /// `sslmode=disable` and `verify-ca`.
    fn take_settings(&mut self, url: &Url) -> Result<(), UrlFault> {
        let mut needs_binding = false;
        for (name, value) in url.query_pairs() {
            match (&*name, &*value) {
                ("sslmode", "allow" | "prefer") | ("channel_binding", "disable" | "prefer") => {}
                ("sslmode", "disable" | "require" | "verify-ca" | "verify-full") => {
                    self.is_encrypted = Some(value != "disable");
                    self.takes_any_name = value == "verify-ca";
                }
                ("channel_binding", "require") => needs_binding = true,
                ("sslrootcert", path) => self.authority = (path != "system").then(|| path.into()),
                ("connect_timeout", seconds) => {
                    let seconds: u16 = seconds.parse().map_err(|_| UrlFault::Setting)?;
                    // With 0, libpq waits for ever. A job tries again instead.
                    if seconds > 0 {
                        self.connect_timeout = Duration::from_secs(seconds.into());
                    }
                }
                ("application_name", _) => self.application_name = value.into_owned(),
                ("options", _) => self.options = Some(value.into_owned()),
                _ => return Err(UrlFault::Setting),
            }
        }
        if needs_binding && (self.is_encrypted.replace(true) == Some(false) || self.takes_any_name)
        {
            return Err(UrlFault::UnverifiedBinding);
        }
        Ok(())
    }

    pub(crate) fn bare_host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    pub(crate) fn is_this_machine(&self) -> bool {
        self.host == "localhost"
            || self.bare_host().parse().is_ok_and(|it: IpAddr| it.is_loopback())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_user_host_and_database_and_never_a_password() {
        let address =
            ServerAddress::parse("postgresql://a%40b@[::1]:7/my%20shop?sslmode=require").unwrap();
        assert_eq!((&*address.user, &*address.database, address.port), ("a@b", "my shop", 7));
        assert!(address.is_this_machine() && address.is_encrypted == Some(true));
        assert!(
            !ServerAddress::parse("postgres://a@localhost.example/b").unwrap().is_this_machine()
        );
        for url in ["postgres://a:sesame@h/d", "postgres://a@h/d?password=sesame", "postgres://h/d"]
        {
            assert!(!crate::connect(url).name().unwrap_err().contains("sesame"));
            assert!(!format!("{0} {0:?}", crate::connect(url)).contains("sesame"));
        }
    }

    #[test]
    fn the_settings_that_hosted_databases_hand_out_are_taken() {
        let parse = |settings| ServerAddress::parse(&format!("postgres://a@h/d?{settings}"));
        assert_eq!(parse("sslmode=prefer&connect_timeout=0").unwrap(), parse("").unwrap());
        assert_eq!(parse("channel_binding=require").unwrap(), parse("sslmode=require").unwrap());
        let all = "sslmode=verify-ca&sslrootcert=ca.pem&connect_timeout=30&application_name=lake&\
                   options=endpoint%3Dep-1";
        let address = parse(all).unwrap();
        assert!(address.takes_any_name && address.authority == Some("ca.pem".into()));
        assert_eq!((address.connect_timeout.as_secs(), &*address.application_name), (30, "lake"));
        assert_eq!(address.options.as_deref(), Some("endpoint=ep-1"));
        for wrong in ["sslmode=off", "connect_timeout=x", "sslmode=disable&channel_binding=require"]
        {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
