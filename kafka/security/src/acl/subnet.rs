//! An ACL host in CIDR notation (KIP-1276).

use std::net::IpAddr;
use std::str::FromStr;

/// The addresses that share a prefix: `10.0.0.0/8`, `2001:db8::/32`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subnet {
    address: IpAddr,
    prefix_bits: u32,
}

impl Subnet {
    /// Whether it has `host`. An IPv4 client of a dual-stack listener counts as IPv4.
    pub fn contains(self, host: IpAddr) -> bool {
        let shared_bits = match (self.address, host.to_canonical()) {
            (IpAddr::V4(own), IpAddr::V4(host)) => (own.to_bits() ^ host.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(host)) => (own.to_bits() ^ host.to_bits()).leading_zeros(),
            _ => return false,
        };
        shared_bits >= self.prefix_bits
    }
}

impl FromStr for Subnet {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (address, prefix) = text.split_once('/').ok_or("expected ADDRESS/BITS, such as 10.0.0.0/8")?;
        let address = parse_address(address).ok_or("the part before the slash is not an IP address")?;
        if address != address.to_canonical() {
            return Err("write an IPv4-mapped subnet as IPv4");
        }

        let bits_max = if address.is_ipv4() { 32 } else { 128 };
        let prefix_bits = prefix.parse().ok().filter(|bits| *bits <= bits_max);
        Ok(Subnet { address, prefix_bits: prefix_bits.ok_or("the prefix length must be 0 to 32, or to 128 for IPv6")? })
    }
}

/// Kafka also accepts leading zeros, brackets and a zone. A DENY that it has stored with them must keep matching.
fn parse_address(text: &str) -> Option<IpAddr> {
    if text.contains(':') {
        let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
        return bare.split('%').next()?.parse().ok();
    }

    let mut octets = text.split('.').map(|octet| octet.parse::<u8>().ok().filter(|_| !octet.starts_with('+')));
    let address = [octets.next()??, octets.next()??, octets.next()??, octets.next()??];
    octets.next().is_none().then(|| address.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boundaries() {
        for (subnet, inside, outside) in [
            ("10.0.0.0/8", "10.255.255.255", "11.0.0.0"),
            ("010.0.1.77/24", "10.0.1.0", "10.0.0.255"),
            ("10.0.0.1/32", "::ffff:10.0.0.1", "10.0.0.0"),
            ("0.0.0.0/0", "255.0.0.1", "::1"),
            ("[2001:db8::]/33", "2001:db8:7fff::1", "2001:db8:8000::"),
            ("::/0", "::1", "127.0.0.1"),
        ] {
            let contains = |host: &str| subnet.parse::<Subnet>().unwrap().contains(host.parse().unwrap());
            assert!(contains(inside) && !contains(outside), "{subnet}");
        }
        for bad in
            ["10.0.0.0", "10.0.0/8", "1.2.3.4.5/8", "10.0.0.0/33", "::/129", "host/8", "::/", "::ffff:1.2.3.4/120"]
        {
            assert!(bad.parse::<Subnet>().is_err(), "{bad}");
        }
    }
}
