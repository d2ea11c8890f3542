//! Externalized values: the placeholders `${file:PATH:KEY}`, `${dir:PATH:FILE}` and `${env:NAME}` of `config.providers`
//! (KIP-297), and the secret files of Kafka's images. Static settings are resolved once, at startup. Of the dynamic
//! ones, only keystore and truststore settings are resolved, by `CredentialReloader`.

use super::{ConfigError, RawConfig, listeners, properties};
use broker::config::broker::is_secret;
use std::fs;
use std::path::Path;

/// The key that lists the providers. It is also the prefix of their settings.
pub(crate) const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";
/// Where the images look for the files that their variables name.
const SECRETS: &str = "/etc/kafka/secrets";

/// Replaces the placeholders. One that cannot be resolved fails the start; Kafka would keep its text, which would
/// become the password.
pub(super) fn resolve(raw: &mut RawConfig) -> Result<(), ConfigError> {
    let declared = raw.settings.keys().filter_map(|key| key.strip_prefix("config.providers.")?.strip_suffix(".class"));
    let starts = Vec::from_iter(declared.chain(["file", "dir", "env"]).map(|provider| format!("${{{provider}:")));
    // In a JAAS configuration the placeholder is in the middle of the value.
    let is_meant = |key: &str, value: &str| {
        starts.iter().any(|start| value.starts_with(start) || is_secret(key) && value.contains(start))
    };
    let is_needed = |key: &str| {
        (!listeners::are_plaintext(raw) || super::console::has_tls(raw))
            && raw.value(key).is_some_and(|it| is_meant(key, it))
    };
    let keys = Vec::from_iter(raw.settings.keys().filter(|key| raw.is_set(PROVIDERS) || is_needed(key)).cloned());
    for key in keys {
        let value = substitute(raw.value(&key).unwrap_or_default(), &|key| raw.value(key).map(str::to_owned));
        let value = value.map_err(|why| raw.unusable(&key, why))?;
        raw.settings.entry(key).and_modify(|(old, _)| *old = value.trim().to_owned());
    }
    Ok(())
}

/// `text` with its placeholders filled by the providers that `setting` describes; blocks.
pub(crate) fn substitute(text: &str, setting: &dyn Fn(&str) -> Option<String>) -> Result<String, String> {
    let (mut rest, mut value) = (text, String::new());
    while let Some((before, behind)) = rest.split_once("${")
        && let Some((inner, behind)) = behind.split_once('}')
    {
        value += before;
        match inner.split_once(':') {
            Some((provider, what)) => value += &look_up(setting, provider, what)?,
            None => value += &format!("${{{inner}}}"),
        }
        rest = behind;
    }
    Ok(value + rest)
}

fn look_up(setting: &dyn Fn(&str) -> Option<String>, provider: &str, what: &str) -> Result<String, String> {
    let own = |key: &str| setting(&format!("{PROVIDERS}.{provider}.{key}"));
    let is_listed = setting(PROVIDERS).unwrap_or_default().split(',').any(|name| name.trim() == provider);
    let class = own("class")
        .filter(|_| is_listed)
        .ok_or_else(|| format!("`{provider}` is not in {PROVIDERS}, or has no {PROVIDERS}.{provider}.class"))?;
    let (path, key) = what.split_once(':').unwrap_or(("", what));
    let read = |path: &Path| {
        let real = path.canonicalize().map_err(|error| format!("{}: {error}", path.display()))?;
        let is_below =
            |allowed: &str| Path::new(allowed.trim()).canonicalize().is_ok_and(|allowed| real.starts_with(allowed));
        match own("param.allowed.paths") {
            Some(allowed) if !allowed.split(',').any(is_below) => {
                Err(format!("{} is not among the provider's allowed.paths", path.display()))
            }
            _ => fs::read(&real).map_err(|error| format!("{}: {error}", path.display())),
        }
    };
    match class.strip_prefix(PACKAGE) {
        Some("FileConfigProvider") => {
            let entries = properties::parse(&read(Path::new(path))?)
                .map_err(|error| format!("{path}:{}: not a properties file: {error}", error.line))?;
            entries
                .into_iter()
                .rfind(|entry| entry.key == key)
                .map(|entry| entry.value)
                .ok_or_else(|| format!("{path} has no {key}"))
        }
        // A secret that was written with `echo` ends in a newline.
        Some("DirectoryConfigProvider") => {
            // A generated secret may be any bytes.
            let bytes = read(&Path::new(path).join(key))?;
            let text = client::input::text(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into_owned());
            Ok(text.trim_end().to_owned())
        }
        Some("EnvVarConfigProvider") => {
            let allowed =
                regex::Regex::new(&format!("^(?:{})$", own("param.allowlist.pattern").as_deref().unwrap_or(".*")));
            match allowed
                .map_err(|_| "the provider's allowlist.pattern is not a valid regular expression")?
                .is_match(key)
            {
                true => std::env::var(key).map_err(|_| format!("the variable {key} is not set")),
                false => Err(format!("{key} does not match the provider's allowlist.pattern")),
            }
        }
        _ => Err(format!(
            "{class} cannot be loaded; the supported providers are FileConfigProvider, DirectoryConfigProvider and \
             EnvVarConfigProvider of {PACKAGE}*"
        )),
    }
}

/// Translates `KAFKA_SSL_KEYSTORE_FILENAME`, `KAFKA_SSL_KEY_CREDENTIALS` and similar variables as Kafka's images do.
pub(super) fn translate_image_variables(raw: &mut RawConfig) -> Result<(), ConfigError> {
    for store in ["ssl.keystore", "ssl.truststore", "ssl.key"] {
        if let Some((name, place)) = raw.settings.remove(&format!("{store}.filename")) {
            raw.set(format!("{store}.location"), format!("{SECRETS}/{name}"), place);
        }
        let key = format!("{store}.credentials");
        if let Some(path) = raw.value(&key).map(|name| Path::new(SECRETS).join(name)) {
            let password = client::input::read(&path)
                .map_err(|error| raw.unusable(&key, format!("{}: {error}", path.display())))?;
            raw.set(format!("{store}.password"), password.trim_end(), raw.origin(&key));
            raw.settings.remove(&key);
        }
    }
    Ok(())
}
