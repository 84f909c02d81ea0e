//! A copy of the firewall's table that `nft flush ruleset` does not delete.
//!
//! The kernel lets only one netlink socket change a table with the flag `owner`, and deletes the table when that socket
//! is closed. The agent and the forwarder both hold the socket, so either may stop. `nft` cannot use another process's
//! socket, so this module reads the ordinary table from the kernel, and writes it back under another name.

use aurora_forwarder::dummy::attribute;
use nix::libc::{self, c_int};
use rustix::net::netlink::{NETFILTER, SocketAddrNetlink};
use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
use std::io;
use std::os::fd::OwnedFd;

/// The sizes of `nlmsghdr`, and of the `nfgenmsg` that follows it.
const HEADER_BYTES: usize = 16;
const SUBHEADER_BYTES: usize = 4;
const REPLY_BYTES_MAX: usize = 64 << 10;

// Attribute numbers from `linux/netfilter/nf_tables.h`. Handles and statistics are not copied.
/// The table's name, in every kind of object.
const TABLE: u16 = 1;
const TABLE_FLAGS: u16 = 2;
const TABLE_FLAG_OWNER: u32 = 2;
const SET_NAME: u16 = 2;
const SET_ID: u16 = 10;
/// Name, hook, policy and type.
const CHAIN_ATTRIBUTES: &[u16] = &[3, 4, 5, 7];
/// Name, flags, key type, key length, size, timeout and user data.
const SET_ATTRIBUTES: &[u16] = &[SET_NAME, 3, 4, 5, 9, 11, 13];
/// Set and elements.
const ELEMENT_ATTRIBUTES: &[u16] = &[SET_NAME, SET_ELEMENTS];
const SET_ELEMENTS: u16 = 3;
const LIST_ELEMENT: u16 = 1;
const ELEMENT_KEY: u16 = 1;
const DATA_VALUE: u16 = 1;
/// Chain and expressions.
const RULE_ATTRIBUTES: &[u16] = &[2, 4];

/// A netlink socket for nftables. It owns the copy that it makes.
#[derive(Debug)]
pub(super) struct Guard {
    pub(super) socket: OwnedFd,
    /// Unique among open sockets.
    id: u32,
}

impl PartialEq for Guard {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Guard {
    pub(super) fn open() -> io::Result<Self> {
        let (family, flags) = (AddressFamily::NETLINK, SocketFlags::CLOEXEC);
        let socket = net::socket_with(family, SocketType::RAW, flags, Some(NETFILTER))?;
        net::bind(&socket, &SocketAddrNetlink::new(0, 0))?;
        let id = SocketAddrNetlink::try_from(net::getsockname(&socket)?)?.pid();
        Ok(Self { socket, id })
    }

    /// The name of the copy.
    pub(super) fn table(&self) -> String {
        // Administrators save `nft list ruleset` to load it later, which fails as a whole if it names a table that has
        // an owner. The trailing space is lost on the way, so they load another table, which ends when `nft` exits.
        format!("aurora-guard-{} ", self.id)
    }

    /// Returns the keys in a set of any table.
    pub(super) fn keys(&self, table: &str, set: &str) -> io::Result<Vec<Vec<u8>>> {
        let name = |kind, name| attribute(kind, format!("{name}\0").as_bytes());
        let filter = [name(TABLE, table), name(SET_NAME, set)].concat();
        let mut found = self.list(libc::NFT_MSG_GETSETELEM, &filter, &[SET_ELEMENTS])?;
        for kind in [SET_ELEMENTS, LIST_ELEMENT, ELEMENT_KEY, DATA_VALUE] {
            let inner = found.iter().flat_map(|it| split(it));
            let inner = inner.filter(|(other, _)| *other == kind);
            found = inner
                .filter_map(|(_, it)| Some(it.get(4..)?.to_vec()))
                .collect();
        }
        Ok(found)
    }

    /// Replaces the copy with the current contents of `table`, in one transaction. Blocks.
    /// [`io::ErrorKind::NotFound`] means that `table` does not exist.
    pub(super) fn copy(&self, table: &str) -> io::Result<()> {
        let source = attribute(TABLE, format!("{table}\0").as_bytes());
        let target = attribute(TABLE, format!("{}\0", self.table()).as_bytes());
        let change = |kind, flags, rest: &[u8]| request(kind, flags, &[&target, rest].concat());
        let add = |kind, rest: &[u8]| change(kind, libc::NLM_F_CREATE | libc::NLM_F_APPEND, rest);
        let owner = attribute(TABLE_FLAGS, &TABLE_FLAG_OWNER.to_be_bytes());
        let mut batch = vec![
            add(libc::NFT_MSG_NEWTABLE, &owner),
            change(libc::NFT_MSG_DELTABLE, 0, &[]),
            add(libc::NFT_MSG_NEWTABLE, &owner),
        ];
        for chain in self.list(libc::NFT_MSG_GETCHAIN, &source, CHAIN_ATTRIBUTES)? {
            batch.push(add(libc::NFT_MSG_NEWCHAIN, &chain));
        }
        for (id, set) in (1_u32..).zip(self.list(libc::NFT_MSG_GETSET, &source, SET_ATTRIBUTES)?) {
            let filter = [source.clone(), select(&set, &[SET_NAME])].concat();
            let set = [set, attribute(SET_ID, &id.to_be_bytes())].concat();
            batch.push(add(libc::NFT_MSG_NEWSET, &set));
            for elements in self.list(libc::NFT_MSG_GETSETELEM, &filter, ELEMENT_ATTRIBUTES)? {
                batch.push(add(libc::NFT_MSG_NEWSETELEM, &elements));
            }
        }
        let rules = self.list(libc::NFT_MSG_GETRULE, &source, RULE_ATTRIBUTES)?;
        if rules.is_empty() {
            return Err(io::ErrorKind::NotFound.into());
        }
        batch.extend(rules.iter().map(|it| add(libc::NFT_MSG_NEWRULE, it)));
        let [begin, end] = [libc::NFNL_MSG_BATCH_BEGIN, libc::NFNL_MSG_BATCH_END];
        let batch = [message(begin, 0, &[]), batch.concat(), message(end, 0, &[])].concat();
        // The batch must fit in the send buffer. In a user namespace this call fails, and the default has to suffice.
        net::sockopt::set_socket_send_buffer_size_force(&self.socket, batch.len())
            .unwrap_or_default();
        self.exchange(&batch).map(drop).map_err(io::Error::other)
    }

    /// Returns the `wanted` attributes of each object of a kind, in the table that `filter` names.
    fn list(&self, kind: c_int, filter: &[u8], wanted: &[u16]) -> io::Result<Vec<Vec<u8>>> {
        let mut objects = self.exchange(&request(kind, libc::NLM_F_DUMP, filter))?;
        // The kernel ignores the filter for chains.
        objects.retain(|it| select(it, &[TABLE]) == select(filter, &[TABLE]));
        Ok(objects.iter().map(|it| select(it, wanted)).collect())
    }

    /// Returns the attributes of each reply. The kernel queues replies within these calls, so nothing has to wait.
    fn exchange(&self, request: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        net::send(&self.socket, request, SendFlags::empty())?;
        let (mut replies, mut buffer) = (Vec::new(), vec![0; REPLY_BYTES_MAX]);
        loop {
            let mut rest = match net::recv(&self.socket, &mut buffer[..], RecvFlags::DONTWAIT) {
                Err(rustix::io::Errno::AGAIN) => return Ok(replies),
                received => &buffer[..received?.0],
            };
            while let Some(&[a, b, c, d, e, f]) = rest.first_chunk() {
                let length = u32::from_ne_bytes([a, b, c, d]) as usize;
                let body = rest.get(HEADER_BYTES..length).unwrap_or_default();
                let parts = body.split_first_chunk::<SUBHEADER_BYTES>();
                let (status, attributes) = parts.ok_or(io::ErrorKind::InvalidData)?;
                match (
                    u16::from_ne_bytes([e, f]).into(),
                    i32::from_ne_bytes(*status),
                ) {
                    (libc::NLMSG_DONE | libc::NLMSG_ERROR, 0..) => {}
                    (libc::NLMSG_DONE | libc::NLMSG_ERROR, error) => {
                        return Err(io::Error::from_raw_os_error(-error));
                    }
                    _ => replies.push(attributes.to_vec()),
                }
                rest = &rest[length..];
            }
        }
    }
}

fn request(kind: c_int, flags: c_int, attributes: &[u8]) -> Vec<u8> {
    message(libc::NFNL_SUBSYS_NFTABLES << 8 | kind, flags, attributes)
}

fn message(kind: c_int, flags: c_int, attributes: &[u8]) -> Vec<u8> {
    let length = (HEADER_BYTES + SUBHEADER_BYTES + attributes.len()) as u32;
    let parts = [
        // nlmsghdr: length, type, flags, sequence number and port.
        &length.to_ne_bytes()[..],
        &(kind as u16).to_ne_bytes(),
        &((libc::NLM_F_REQUEST | flags) as u16).to_ne_bytes(),
        &[0; 8],
        // nfgenmsg: family, version and subsystem.
        &[libc::NFPROTO_INET as u8, 0],
        &(libc::NFNL_SUBSYS_NFTABLES as u16).to_be_bytes(),
        attributes,
    ];
    parts.concat()
}

/// Returns the `wanted` ones of these attributes.
fn select(attributes: &[u8], wanted: &[u16]) -> Vec<u8> {
    let selected = split(attributes).filter(|(kind, _)| wanted.contains(kind));
    selected.flat_map(|(_, it)| it).copied().collect()
}

/// Returns the type of each attribute, and its bytes with the header and the padding.
fn split(mut attributes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let &[a, b, c, d] = attributes.first_chunk()?;
        let length = usize::from(u16::from_ne_bytes([a, b])).next_multiple_of(4);
        let attribute = attributes.split_off(..length.clamp(4, attributes.len()))?;
        Some((
            u16::from_ne_bytes([c, d]) & libc::NLA_TYPE_MASK as u16,
            attribute,
        ))
    })
}
