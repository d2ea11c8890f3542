//! Name constraints (RFC 5280 section 4.2.1.10), as Java's `NameConstraintsExtension` applies them. A name that cannot
//! be compared with a subtree of its type counts as excluded and as not permitted.

use super::encoding::{elements, is_general_name, is_hostname};
use super::names::{CanonicalName, common_name};
use std::mem::discriminant;
use std::net::IpAddr;
use x509_parser::der_parser::asn1_rs::Any;
use x509_parser::oid_registry::OID_X509_EXT_NAME_CONSTRAINTS;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// Bounds names × subtrees for one certificate and one CA, because handshakes run on the shards.
const COMPARISONS_MAX: usize = 50_000;

/// The names that a CA may issue certificates for.
#[derive(Default)]
pub(super) struct Constraints<'a> {
    permitted: Vec<GeneralName<'a>>,
    excluded: Vec<GeneralName<'a>>,
}

impl<'a> Constraints<'a> {
    /// Parses the name constraints of `ca`, if it has any. The caller prefixes an error message with the CA's name.
    pub(super) fn of(ca: &X509Certificate<'a>) -> Result<Option<Self>, String> {
        let extension = ca.extensions().iter().find(|it| it.oid == OID_X509_EXT_NAME_CONSTRAINTS);
        let unsupported = || "has malformed or unsupported name constraints".to_owned();
        extension.map(|it| Constraints::decode(it.value).ok_or_else(unsupported)).transpose()
    }

    /// x509-parser drops a list that it cannot parse and ignores minimum and maximum, which would weaken the
    /// constraints.
    fn decode(der: &'a [u8]) -> Option<Self> {
        let mut constraints = Constraints::default();
        for list in elements(Any::from_der(der).ok()?.1.data)? {
            let subtrees = match list.tag().0 {
                0 => &mut constraints.permitted,
                1 => &mut constraints.excluded,
                _ => return None,
            };
            for subtree in elements(list.data)? {
                match GeneralName::from_der(subtree.data).ok()? {
                    (_, base @ (GeneralName::Invalid(..) | GeneralName::DirectoryName(_)))
                        if !is_general_name(&base) =>
                    {
                        return None;
                    }
                    // Some CAs spell out the default minimum of 0.
                    ([] | [0x80, 1, 0], base) => subtrees.push(base),
                    _ => return None,
                }
            }
        }
        Some(constraints)
    }

    pub(super) fn check(&self, names: &[GeneralName<'_>]) -> Result<(), String> {
        if names.len() * (self.permitted.len() + self.excluded.len()) > COMPARISONS_MAX {
            return Err("has too many name constraints to check".to_owned());
        }

        for name in names {
            let applies = |base: &&GeneralName<'_>| discriminant(*base) == discriminant(name);
            let is_excluded = self.excluded.iter().filter(applies).any(|base| contains(base, name) != Some(false));
            let mut permitted = self.permitted.iter().filter(applies).peekable();
            let is_permitted = permitted.peek().is_none() || permitted.any(|base| contains(base, name) == Some(true));
            if is_excluded || !is_permitted || !is_general_name(name) {
                return Err(format!("has name constraints that forbid {name}"));
            }
        }
        Ok(())
    }

    /// A common name that looks like a host is constrained like one, unless there is an alternative name of its type.
    pub(super) fn check_common_name(&self, certificate: &X509Certificate<'_>) -> Result<(), String> {
        let Some(text) = common_name(certificate) else { return Ok(()) };
        let octets = text.parse().ok().map(|ip: IpAddr| match ip.to_canonical() {
            IpAddr::V4(ip) => ip.octets().to_vec(),
            IpAddr::V6(ip) => ip.octets().to_vec(),
        });
        let name = match &octets {
            Some(octets) => GeneralName::IPAddress(octets),
            // Java takes a number for an IPv4 address, and then fails to convert it. No host has such a name.
            None if text.len() <= 15 && text.parse::<u32>().is_ok() => return Ok(()),
            // Unlike in Java, that includes wildcards, since hostname verification accepts them.
            None if is_hostname(&text.replace('*', "z")) => GeneralName::DNSName(&text),
            None => return Ok(()),
        };

        let has_alternative = names(certificate).iter().any(|it| discriminant(it) == discriminant(&name));
        if has_alternative { Ok(()) } else { self.check(&[name]) }
    }
}

/// A certificate's subject and alternative names. If it has no alternative names, the email addresses in its subject
/// are used instead.
pub(super) fn names<'a>(certificate: &'a X509Certificate<'_>) -> Vec<GeneralName<'a>> {
    let subject = certificate.subject();
    let mut names = match certificate.subject_alternative_name() {
        Ok(Some(alternative)) => alternative.value.general_names.clone(),
        _ => subject.iter_email().map(|it| GeneralName::RFC822Name(it.as_str().unwrap_or_default())).collect(),
    };
    names.extend(subject.iter().next().map(|_| GeneralName::DirectoryName(subject.clone())));
    names
}

/// Whether `name` is in the subtree at `base`, if that can be decided.
fn contains(base: &GeneralName<'_>, name: &GeneralName<'_>) -> Option<bool> {
    use GeneralName::{DNSName, DirectoryName, IPAddress, RFC822Name, URI};
    match (base, name) {
        (DirectoryName(base), DirectoryName(name)) => CanonicalName::of(name).starts_with(&CanonicalName::of(base)),
        (DNSName(""), _) => None,
        (DNSName(base), DNSName(name)) => {
            let is_inside = is_on_host(base, name) || is_on_host(&format!(".{base}"), name);

            // `*.example.com` is partly inside `a.example.com`.
            let wildcard_domain = name.split_once('.').filter(|(label, _)| label.contains('*')).map(|it| it.1);
            let overlaps =
                wildcard_domain.zip(base.split_once('.')).is_some_and(|(own, (_, it))| own.eq_ignore_ascii_case(it));
            (is_inside || !overlaps).then_some(is_inside)
        }
        (RFC822Name(base), RFC822Name(name)) if base.contains('@') => Some(base.eq_ignore_ascii_case(name)),
        (RFC822Name(base), RFC822Name(name)) => Some(is_on_host(base, name.rsplit_once('@')?.1)),
        (URI(base), URI(name)) if !base.contains(':') => {
            let authority = name.split_once(':')?.1.strip_prefix("//")?.split(['/', '?', '#']).next()?;
            let host = authority.rsplit('@').next()?.split(':').next()?;
            is_hostname(host).then(|| is_on_host(base, host))
        }
        (IPAddress(base), IPAddress(name)) if matches!((base.len(), name.len()), (8 | 32, 4 | 16)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            Some(
                name.len() == mask.len()
                    && name.iter().zip(mask).map(|(it, mask)| it & mask).eq(network.iter().copied()),
            )
        }
        _ => None,
    }
}

/// `example.com` means that host, and `.example.com` every host below it.
fn is_on_host(base: &str, host: &str) -> bool {
    let start = if base.starts_with('.') { host.len().saturating_sub(base.len()) } else { 0 };
    host.as_bytes()[start..].eq_ignore_ascii_case(base.as_bytes())
}
