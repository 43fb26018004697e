//! The list of members that a replica sends: "Learn the members" in docs/api/cluster.md.

use reqwest::Url;
use serde_json::Value;

const ADDRESSES_MAX: usize = 15;
const VERSION_DIGITS: usize = 16;
const CLUSTER_DIGITS_MAX: usize = 64;
/// The longest host name, and a port.
const ADDRESS_BYTES_MAX: usize = 260;

/// Addresses are kept as the URL of their API, so that equal ones have one spelling.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct MemberList {
    pub version: String,
    pub cluster: String,
    pub addresses: Vec<Url>,
    /// The responding replica. `None`: it is no member any longer.
    pub sender: Option<Url>,
    /// Where the connection arrived.
    pub local: Option<Url>,
}

impl MemberList {
    /// `None`: the list is malformed.
    pub fn parse(text: &[u8], scheme: &str) -> Option<Self> {
        let list: Value = serde_json::from_slice(text).ok()?;
        let version = hexadecimal(&list["version"])?;
        let cluster = hexadecimal(&list["cluster"])?;
        if version.len() != VERSION_DIGITS || cluster.len() > CLUSTER_DIGITS_MAX {
            return None;
        }
        let addresses = list["addresses"].as_array()?;
        if addresses.is_empty() || addresses.len() > ADDRESSES_MAX {
            return None;
        }
        let url = |address: &Value| api_at(scheme, address.as_str()?);
        let mut addresses = addresses.iter().map(url).collect::<Option<Vec<Url>>>()?;
        addresses.sort();
        addresses.dedup();
        let sender = url(&list["self"]);
        let local = url(&list["local"]);
        Some(Self { version, cluster, addresses, sender, local })
    }
}

fn hexadecimal(value: &Value) -> Option<String> {
    let text = value.as_str()?;
    let is_valid = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_valid.then(|| text.to_owned())
}

/// `None`: the address is not `HOST:PORT` or `[IPV6]:PORT`.
pub(crate) fn api_at(scheme: &str, address: &str) -> Option<Url> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
    if address.len() > ADDRESS_BYTES_MAX || !address.bytes().all(is_allowed) {
        return None;
    }
    let (_, port) = address.rsplit_once(':')?;
    if port.parse::<u16>().ok()? == 0 {
        return None;
    }
    Url::parse(&format!("{scheme}://{address}/api/")).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn parse_with(field: &str, value: &Value) -> Option<MemberList> {
        let mut list = json!({"version": "0123456789abcdef", "cluster": "c1",
                              "addresses": ["a:1"], "self": "a:1", "local": "10.0.0.1:1"});
        list[field] = value.clone();
        MemberList::parse(list.to_string().as_bytes(), "https")
    }

    #[test]
    fn equal_addresses_have_one_url() {
        let list = parse_with("addresses", &json!(["A:1", "[0::1]:2", "a:1"])).unwrap();
        let urls: Vec<&str> = list.addresses.iter().map(Url::as_str).collect();
        assert_eq!(urls, ["https://[::1]:2/api/", "https://a:1/api/"]);
    }

    #[test]
    fn malformed_lists_are_ignored() {
        for address in ["", "a", ":1", "a:0", "a:65536", "::1:2", "u@a:1", "a/b:1", "http://a:1"] {
            assert!(parse_with("addresses", &json!(["a:1", address])).is_none(), "{address}");
        }
        for (field, value) in [
            ("addresses", json!([])),
            ("addresses", json!([1])),
            ("addresses", json!(vec!["a:1"; 16])),
            ("version", json!("0123456789abcde\n")),
            ("version", json!("1")),
            ("cluster", json!("")),
            ("cluster", Value::Null),
        ] {
            assert!(parse_with(field, &value).is_none(), "{field}: {value}");
        }
    }
}
