//! What the URL of a database says.

use std::net::IpAddr;

use gear_connectors::internal::mirror::ConnectorUser;
use percent_encoding::percent_decode_str;
use url::Url;

const PORT_DEFAULT: u16 = 5_432;

/// What is wrong with a URL. It does not repeat the URL, which may have a password.
#[derive(Clone, Copy, Debug)]
pub(crate) enum UrlFault {
    Form,
    Password,
    Setting,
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
                "the only settings of the URL are `sslmode=disable`, `verify-ca` and \
                 `verify-full`; see also `{password}` and `{authority}`"
            ),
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
}

impl ServerAddress {
    pub(crate) fn parse(url: &str) -> Result<Self, UrlFault> {
        let url = Url::parse(url).map_err(|_| UrlFault::Form)?;
        let text = |part| percent_decode_str(part).decode_utf8_lossy().into_owned();
        if url.password().is_some() {
            return Err(UrlFault::Password);
        }
        let (mut is_encrypted, mut takes_any_name) = (None, false);
        for (name, value) in url.query_pairs() {
            takes_any_name = value == "verify-ca";
            is_encrypted = Some(match (&*name, &*value) {
                ("sslmode", "disable") => false,
                ("sslmode", "require" | "verify-ca" | "verify-full") => true,
                _ => return Err(UrlFault::Setting),
            });
        }
        let address = Self {
            host: url.host_str().unwrap_or_default().to_owned(),
            port: url.port().unwrap_or(PORT_DEFAULT),
            user: text(url.username()),
            database: text(url.path().trim_start_matches('/')),
            is_encrypted,
            takes_any_name,
        };
        let is_whole = ![&address.host, &address.user, &address.database].contains(&&String::new());
        (is_whole && matches!(url.scheme(), "postgres" | "postgresql"))
            .then_some(address)
            .ok_or(UrlFault::Form)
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
}
