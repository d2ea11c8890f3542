//! `ringlog principal`: shows the principal that a file's mapping rules give a certificate, before the rules lock a
//! client out.

use crate::config::Config;
use crate::failure::failed;
use crate::start_args::StartArgs;
use clap::Args;
use cli::failure::{Failure, Outcome};
use cli::io::Io;
use client::text::escaped;
use security::listener::Certificates;
use security::tls::{Trusted, read_store};
use std::path::PathBuf;

/// Which broker, and which client.
#[derive(Debug, Args)]
pub struct PrincipalArgs {
    /// The broker's server.properties.
    #[arg(value_name = "server.properties")]
    file: PathBuf,
    /// The client's certificate as PEM; the first of a chain is used.
    certificate: PathBuf,
}

impl PrincipalArgs {
    /// Prints a line for each listener that asks for certificates. Fails if one of them has no rule for it.
    pub fn run(&self, io: &mut Io<'_>) -> Outcome {
        let args = StartArgs { properties: Some(self.file.clone()), ..StartArgs::default() };
        let config = Config::load(&args).map_err(failed)?;
        let unread = |why: String| Failure::failed(format!("{}: {why}", self.certificate.display()));
        let chain = read_store(&self.certificate).and_then(|text| Trusted::from_pem(&text));
        let subject = chain.map_err(|why| unread(why.to_string()))?.first_subject();
        let subject = subject.ok_or_else(|| unread("its subject cannot be read".to_owned()))?;
        let listeners = config.security.listeners.iter();
        let with_mtls = listeners.filter(|(_, it)| it.certificates != Certificates::None && !it.protocol.has_sasl());
        let users = Vec::from_iter(with_mtls.map(|(name, it)| (name, it.rules.apply(&subject), &it.rules)));
        if users.is_empty() {
            return Err(Failure::failed("no listener derives principals from client certificates")
                .hint("mTLS needs an SSL listener with ssl.client.auth=required"));
        }
        for (name, user, rules) in &users {
            match user {
                Some(user) => writeln!(io.out, "{name}: User:{}", escaped(user))?,
                None => writeln!(io.out, "{name}: refused by {rules}")?,
            }
        }
        if users.iter().all(|(_, user, _)| user.is_some()) {
            return Ok(());
        }
        Err(Failure::failed(format!("no rule matches the whole of {}", escaped(&subject)))
            .hint("a backslash is written twice in a properties file; DEFAULT as the last rule takes every subject"))
    }
}
