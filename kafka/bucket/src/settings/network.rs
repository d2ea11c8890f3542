//! The settings for reaching a service: the trusted CAs, and a proxy.
//!
//! The variable `HTTPS_PROXY` is not read. It is often set for other programs, and would divert every upload.

use super::{Endpoint, Secret, SettingsError, Values, keys, path, secret, token};
use std::path::PathBuf;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Network {
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) proxy: Option<Proxy>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Proxy {
    pub(crate) endpoint: Endpoint,
    /// `USERNAME:PASSWORD`
    pub(crate) login: Option<Secret>,
}

impl Network {
    pub(super) fn parse(values: Values<'_>) -> Result<Network, SettingsError> {
        let missing = |key, other| Err(SettingsError::new(key, format!("this also needs {other}")));
        let login = match (values.get(keys::PROXY_USERNAME, token)?, values.get(keys::PROXY_PASSWORD, secret)?) {
            (Some(username), Some(password)) => Some(Secret(format!("{username}:{}", password.0))),
            (Some(_), None) => return missing(keys::PROXY_USERNAME, keys::PROXY_PASSWORD),
            (None, Some(_)) => return missing(keys::PROXY_PASSWORD, keys::PROXY_USERNAME),
            (None, None) => None,
        };
        let proxy = values.get(keys::PROXY_URL, proxy_endpoint)?.map(|endpoint| Proxy { endpoint, login });
        Ok(Network { ca_file: values.get(keys::CA_FILE, path)?, proxy })
    }

    /// For a service on this machine. A proxy would respond with its own machine's credentials, or see ours.
    pub(crate) fn without_proxy(&self) -> Network {
        Network { ca_file: self.ca_file.clone(), proxy: None }
    }
}

fn proxy_endpoint(text: &str) -> Result<Endpoint, &'static str> {
    Endpoint::parse(text).map_err(|_| {
        "expected http://HOST:PORT or https://HOST:PORT. Credentials belong in remote.log.storage.proxy.username and \
         remote.log.storage.proxy.password"
    })
}
