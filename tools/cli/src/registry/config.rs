//! `ringlog schemas config`: shows, sets and clears the settings of a subject, a context or the registry.

use super::Registry;
use super::connection::{found, setting_path};
use crate::failure::{Failure, Outcome};
use crate::io::Io;
use crate::options::{Output, print_json};
use crate::table::{Table, or_dash};
use clap::Args;
use serde_json::{Map, Value, json};

const LEVEL: &str = "compatibility";
const MODE: &str = "mode";

/// Every setting, by its name in the REST API.
const SETTINGS: &[(&str, Kind)] = &[
    (LEVEL, Kind::Choice),
    (MODE, Kind::Choice),
    ("compatibilityPolicy", Kind::Choice),
    ("compatibilityGroup", Kind::Text),
    ("alias", Kind::Text),
    ("aliasForDeks", Kind::Text),
    ("normalize", Kind::Flag),
    ("validateNewSchemas", Kind::Flag),
    ("validateFields", Kind::Flag),
    ("validateRules", Kind::Flag),
    ("defaultMetadata", Kind::Object),
    ("overrideMetadata", Kind::Object),
    ("defaultRuleSet", Kind::Object),
    ("overrideRuleSet", Kind::Object),
];

#[derive(Clone, Copy, Debug)]
enum Kind {
    /// A word in upper case, which the registry checks.
    Choice,
    Text,
    Flag,
    Object,
}

/// A setting's name and its new value. Null clears it.
type Change = (String, Value);

#[derive(Clone, Debug, Args)]
pub(super) struct ConfigArgs {
    /// The subject [default: the global settings].
    subject: Option<String>,
    /// BACKWARD, FORWARD or FULL, each also with _TRANSITIVE; or NONE.
    #[arg(long, value_name = "LEVEL")]
    compatibility: Option<String>,
    /// READWRITE, READONLY or IMPORT.
    #[arg(long, value_name = "MODE")]
    mode: Option<String>,
    /// Set IMPORT mode even if there are schemas already.
    #[arg(long)]
    force: bool,
    /// Change a setting; may be repeated. compatibilityPolicy is STRICT or LENIENT. normalize, validateNewSchemas,
    /// validateFields and validateRules are true or false. alias is another subject, which then gets all requests for this one.
    /// aliasForDeks and compatibilityGroup are text. defaultMetadata,
    /// overrideMetadata, defaultRuleSet and overrideRuleSet are JSON objects.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_set)]
    set: Vec<Change>,
    /// Clear one of those settings, compatibility or mode, so that it is inherited; may be repeated.
    #[arg(long, value_name = "NAME", value_parser = parse_unset)]
    unset: Vec<Change>,
    /// Also print the other settings that apply.
    #[arg(long)]
    all: bool,
    /// Remove the subject's own settings, so that the global ones apply.
    #[arg(long, requires = "subject", conflicts_with_all = ["compatibility", "mode", "set", "unset"])]
    reset: bool,
}

pub(super) fn run(registry: &Registry, args: &ConfigArgs, output: Output, io: &mut Io<'_>) -> Outcome {
    let mut changes = args.changes()?;
    let new_mode = changes.remove(MODE);
    let scope = args.subject.as_deref().unwrap_or_default();
    let (config_path, mode_path) = (setting_path("config", scope), setting_path(MODE, scope));
    let query = if args.force { "?force=true" } else { "" };

    let (config, mode) = registry.run(|client| {
        let change_mode = || match &new_mode {
            None => Ok(()),
            Some(Value::Null) => found(client.call("DELETE", &mode_path, None)).map(drop),
            Some(mode) => client.call("PUT", &format!("{mode_path}{query}"), Some(&json!({"mode": mode}))).map(drop),
        };
        // A read-only registry refuses a new config.
        let is_mode_last = new_mode.as_ref().and_then(Value::as_str).is_some_and(|it| it.starts_with("READONLY"));
        if !is_mode_last {
            change_mode()?;
        }
        if !changes.is_empty() {
            client.call("PUT", &config_path, Some(&Value::Object(changes.clone())))?;
        }
        if is_mode_last {
            change_mode()?;
        }
        if args.reset {
            found(client.call("DELETE", &mode_path, None))?;
            found(client.call("DELETE", &config_path, None))?;
        }
        let effective = |path: &str| client.call("GET", &format!("{path}?defaultToGlobal=true"), None);
        Ok((effective(&config_path)?, effective(&mode_path)?))
    })?;

    // A registry silently drops a setting that it does not know.
    let is_dropped = |name: &str, value: &Value| name != LEVEL && !value.is_null() && config[name].is_null();
    if let Some((name, _)) = changes.iter().find(|(name, value)| is_dropped(name, value)) {
        let failure = Failure::failed(format!("the registry has ignored the setting {name}"));
        return Err(failure.hint("it may be too old for that setting"));
    }
    print(args, &config, mode[MODE].as_str(), output, io)
}

fn print(args: &ConfigArgs, config: &Value, mode: Option<&str>, output: Output, io: &mut Io<'_>) -> Outcome {
    let level = config["compatibilityLevel"].as_str();
    let mut others = config.as_object().cloned().unwrap_or_default();
    others.retain(|name, value| name != "compatibilityLevel" && !value.is_null());
    if output == Output::Json {
        let document = json!({
            "schema": "ringlog.schemas.config/v1", "subject": args.subject, "compatibility": level, "mode": mode,
            "settings": others,
        });
        return print_json(io, &document);
    }

    let mut table = Table::new(&["SUBJECT", "COMPATIBILITY", "MODE"]);
    table.row([args.subject.as_deref(), level, mode].map(or_dash).into());
    table.print(io.out)?;
    let shows_others = args.all || !args.set.is_empty() || !args.unset.is_empty();
    if shows_others && !others.is_empty() {
        let mut table = Table::new(&["SETTING", "VALUE"]);
        for (name, value) in others {
            table.row(vec![name, value.as_str().map_or_else(|| value.to_string(), str::to_owned)]);
        }
        writeln!(io.out)?;
        table.print(io.out)?;
    }
    Ok(())
}

impl ConfigArgs {
    fn changes(&self) -> Result<Map<String, Value>, Failure> {
        let own = [(LEVEL, &self.compatibility), (MODE, &self.mode)].into_iter();
        let own = own.filter_map(|(name, value)| Some((name.to_owned(), Value::from(value.as_ref()?.to_uppercase()))));
        let mut changes = Map::new();
        for (name, value) in own.chain(self.set.iter().chain(&self.unset).cloned()) {
            if changes.insert(name.clone(), value).is_some() {
                return Err(Failure::usage(format!("the setting {name} is given twice")));
            }
        }
        Ok(changes)
    }
}

fn parse_set(text: &str) -> Result<Change, String> {
    let (name, text) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    let (name, kind) = setting(name)?;
    let value = match kind {
        _ if text.is_empty() => return Err(format!("the value is empty; --unset {name} clears the setting")),
        Kind::Choice => Value::from(text.to_uppercase()),
        Kind::Text => Value::from(text),
        Kind::Flag => Value::Bool(text.to_lowercase().parse::<bool>().map_err(|_| "expected true or false")?),
        Kind::Object => {
            Value::Object(serde_json::from_str(text).map_err(|error| format!("expected a JSON object: {error}"))?)
        }
    };
    Ok((name.to_owned(), value))
}

fn parse_unset(name: &str) -> Result<Change, String> {
    Ok((setting(name)?.0.to_owned(), Value::Null))
}

fn setting(name: &str) -> Result<(&'static str, Kind), String> {
    let known = SETTINGS.iter().find(|it| it.0.eq_ignore_ascii_case(name)).copied();
    known.ok_or_else(|| format!("expected one of {}", client::text::joined(SETTINGS.iter().map(|it| it.0), ", ")))
}
