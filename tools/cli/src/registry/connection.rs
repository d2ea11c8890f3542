//! Finds the registry and its credentials, and turns its errors into exit codes and hints.

use crate::client::Settings;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::progress::{Progress, ProgressMode};
use clap::Args;
use registry_client::{Client, Error, Remedy};
use std::collections::BTreeMap;

const URL_KEY: &str = "schema.registry.url";
const URL_VARIABLE: &str = "RINGLOG_REGISTRY_URL";
const DEFAULT_URL: &str = "http://127.0.0.1:8081";

/// The client properties that configure the connection to a registry.
pub(crate) const KEYS: &[&str] = &[
    URL_KEY,
    "basic.auth.credentials.source",
    "basic.auth.user.info",
    "bearer.auth.credentials.source",
    "bearer.auth.token",
    "schema.registry.basic.auth.credentials.source",
    "schema.registry.basic.auth.user.info",
    "schema.registry.bearer.auth.credentials.source",
    "schema.registry.bearer.auth.token",
    "schema.registry.ssl.endpoint.identification.algorithm",
    "schema.registry.ssl.key.password",
    "schema.registry.ssl.keystore.certificate.chain",
    "schema.registry.ssl.keystore.key",
    "schema.registry.ssl.keystore.location",
    "schema.registry.ssl.keystore.password",
    "schema.registry.ssl.keystore.type",
    "schema.registry.ssl.truststore.certificates",
    "schema.registry.ssl.truststore.location",
    "schema.registry.ssl.truststore.password",
    "schema.registry.ssl.truststore.type",
];

/// Whether a property of a formatter or reader is meant for the connection.
pub(crate) fn is_registry_key(key: &str) -> bool {
    ["schema.registry.", "basic.auth.", "bearer.auth.", "ssl."].iter().any(|prefix| key.starts_with(prefix))
}

#[derive(Clone, Debug, Default, Args)]
pub(crate) struct RegistryArgs {
    /// The schema registry [default: $RINGLOG_REGISTRY_URL, else schema.registry.url, else http://127.0.0.1:8081].
    #[arg(help_heading = "Schema registry", long, value_name = "URL", global = true)]
    pub(crate) registry_url: Option<String>,
}

/// A client, with what the hints need to know about its settings.
#[derive(Clone, Debug)]
pub(crate) struct Registry {
    pub(crate) client: Client,
    /// The URL is the default, not one that the user gave.
    pub(super) is_default: bool,
    /// The broker's client has SASL credentials, which the user may expect to apply here too.
    pub(super) has_sasl: bool,
    /// The properties have a bearer token.
    pub(super) has_token: bool,
}

impl RegistryArgs {
    /// The registry for a client with these settings, and these values of [`KEYS`].
    ///
    /// It shares the client's TLS settings. It never gets the SASL password, because the registry can be someone else's
    /// server.
    pub(crate) fn open(
        &self,
        settings: &Settings,
        entries: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Registry, Failure> {
        let tls = settings.tls.iter().map(|it| (it.key.clone(), it.value.clone()));
        let properties = BTreeMap::from_iter(tls.chain(entries));
        let url = self.registry_url.clone().or_else(url_variable);
        Ok(Registry { has_sasl: !settings.sasl.0.is_empty(), ..Registry::at(url, properties, settings.signs)? })
    }
}

fn url_variable() -> Option<String> {
    std::env::var(URL_VARIABLE).ok().filter(|url| !url.is_empty())
}

impl Registry {
    /// The registry that the properties of a formatter or reader name. They are options, and so override the
    /// environment.
    pub(crate) fn of_tool(properties: BTreeMap<String, String>) -> Result<Registry, Failure> {
        Registry::at(properties.get(URL_KEY).cloned().or_else(url_variable), properties, ProgressMode::Lines)
    }

    /// The registry at `url`, or else the one that the properties name. No request is sent yet.
    pub(super) fn at(
        url: Option<String>,
        mut properties: BTreeMap<String, String>,
        progress_mode: ProgressMode,
    ) -> Result<Registry, Failure> {
        // librdkafka's name, which the broker's client accepts too.
        if let Some(path) = properties.remove("ssl.ca.location") {
            properties.entry("ssl.truststore.location".to_owned()).or_insert(path);
        }
        let url = url.or_else(|| properties.get(URL_KEY).cloned());
        let client = Client::with_properties(url.as_deref().unwrap_or(DEFAULT_URL), &properties);
        let client = client.map_err(|error| Failure::usage(error.to_string()))?;
        let client =
            client.with_guard(move || Progress::begin(progress_mode, "waiting for the schema registry to respond"));
        Ok(Registry {
            client,
            is_default: url.is_none(),
            has_sasl: false,
            has_token: properties.contains_key("bearer.auth.token"),
        })
    }

    /// Runs calls of the client, and explains their error.
    pub(crate) fn run<T>(&self, calls: impl FnOnce(&Client) -> Result<T, Error>) -> Result<T, Failure> {
        calls(&self.client).map_err(|error| self.failure(&error))
    }

    /// Exit code 1 is kept for a registry that works and refuses, so that CI can distinguish a bad schema from an
    /// outage.
    pub(crate) fn failure(&self, error: &Error) -> Failure {
        let exit = match error {
            _ if error.is_not_found() => Exit::NotFound,
            Error::Settings(_) => Exit::Usage,
            Error::Rejected { status: 401 | 403, .. } => Exit::Denied,
            Error::Rejected { status: 400 | 409 | 413 | 422, .. } | Error::Schema(_) => Exit::Failed,
            Error::Rejected { .. } | Error::Unreachable(_) | Error::Malformed(_) => Exit::Unreachable,
        };
        let message = error.to_string();
        let mut failure = match Remedy::split(&message) {
            Some((problem, remedy)) => Failure::new(exit, problem).hint(hint(&remedy)),
            None => Failure::new(exit, message.as_str()),
        };

        if exit == Exit::Unreachable && self.is_default {
            failure = failure.hint("`ringlog --registry` starts a broker with a registry");
            failure =
                failure.hint("--registry-url URL names another registry, as does the property schema.registry.url");
        } else if matches!(error, Error::Unreachable(why) if why.contains("CertificateRequired")) {
            failure = failure
                .hint("the registry requires a client certificate: --command-config FILE supplies ssl.keystore.*");
            failure = failure.hint(
                "a node's ssl.client.auth applies to its registry too; listener.name.NAME.ssl.client.auth does not",
            );
        } else if matches!(error, Error::Unreachable(why) if why.contains("its certificate")) {
            failure = failure.hint("--command-config FILE supplies the ssl.truststore.* properties");
        } else if matches!(error, Error::Unreachable(_) | Error::Rejected { code: 404, .. }) {
            failure = failure.hint(
                "check the URL's scheme, port and path; a registry's port is not the broker's, and is usually 8081",
            );
        }
        if matches!(error, Error::Rejected { code: 40401, .. }) {
            failure =
                failure.hint("`ringlog schemas list` shows the subjects; a topic's are TOPIC-value and TOPIC-key");
        }
        if matches!(error, Error::Rejected { status: 401, .. }) && !self.has_token {
            if self.has_sasl {
                failure = failure.hint("the SASL credentials are for the brokers, and are not sent to a registry");
            }
            failure =
                failure.hint("set basic.auth.user.info=USER:PASSWORD or bearer.auth.token=TOKEN in the properties");
        }
        failure
    }
}

fn hint(remedy: &Remedy) -> String {
    match remedy {
        Remedy::SetMode { scope, mode } if scope.is_empty() => {
            format!("`ringlog schemas config --mode {mode}` changes the global mode")
        }
        Remedy::SetMode { scope, mode } => format!("`ringlog schemas config {scope} --mode {mode}` changes its mode"),
        Remedy::Force => "add --force to set IMPORT mode anyway; the existing schemas stay".to_owned(),
        Remedy::DeletePermanently => {
            "nothing is left to delete softly; --permanent also removes the schema, which records may still need"
                .to_owned()
        }
        Remedy::SkipValidation => {
            "`ringlog schemas config SUBJECT --set validateNewSchemas=false` accepts it anyway".to_owned()
        }
    }
}

/// Maps a not-found error to `None`.
pub(super) fn found<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.is_not_found() => Ok(None),
        other => other.map(Some),
    }
}

/// The path of `config` or `mode` for a subject or context, or the global one if `scope` is empty.
pub(super) fn setting_path(setting: &str, scope: &str) -> String {
    if scope.is_empty() { format!("/{setting}") } else { format!("/{setting}/{}", registry_client::escape(scope)) }
}
