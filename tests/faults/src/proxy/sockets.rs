//! Asks the kernel which process holds a socket.

use std::io::Read;
use std::net::{SocketAddr, SocketAddrV4};

use anyhow::{Result, bail, ensure};
use socket2::{Socket, Type};

// See sock_diag(7).
const AF_INET: u8 = 2;
const AF_NETLINK: i32 = 16;
const IPPROTO_TCP: u8 = 6;
const NETLINK_SOCK_DIAG: i32 = 4;
const NLM_F_REQUEST: u16 = 1;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const REQUEST_BYTES: u32 = 72;
/// Position of `idiag_inode` in the answer.
const INODE_OFFSET: usize = 84;

/// Returns the name in `/proc/PID/fd` of the socket that is bound to the first address and
/// connected to the second.
pub(super) fn find_socket_name(own: SocketAddr, other: SocketAddr) -> Result<String> {
    let (SocketAddr::V4(own), SocketAddr::V4(other)) = (own, other) else {
        bail!("{own} is not an IPv4 address")
    };
    let inode = ask_for_inode(own, other).or_else(|_| search_for_inode(own, other))?;
    Ok(format!("socket:[{inode}]"))
}

/// Takes microseconds, but not every kernel has sock_diag.
fn ask_for_inode(own: SocketAddrV4, other: SocketAddrV4) -> Result<u32> {
    let request: &[&[u8]] = &[
        &REQUEST_BYTES.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &[0; 8], // no sequence number, no sender
        &[AF_INET, IPPROTO_TCP, 0, 0],
        &[0xff; 4], // any state
        &own.port().to_be_bytes(),
        &other.port().to_be_bytes(),
        &own.ip().octets(),
        &[0; 12],
        &other.ip().octets(),
        &[0; 12],
        &[0; 4],    // any interface
        &[0xff; 8], // no cookie
    ];
    let protocol = Some(NETLINK_SOCK_DIAG.into());
    let mut kernel = Socket::new(AF_NETLINK.into(), Type::DGRAM, protocol)?;
    kernel.send(&request.concat())?;
    let mut answer = [0; INODE_OFFSET + 4];
    let is_whole = kernel.read(&mut answer)? == answer.len();
    let is_found = is_whole && answer[4..6] == SOCK_DIAG_BY_FAMILY.to_ne_bytes();
    ensure!(is_found, "no socket from {own} to {other}");
    Ok(u32::from_ne_bytes(answer[INODE_OFFSET..].try_into()?))
}

/// Takes milliseconds, because the kernel lists all its sockets.
fn search_for_inode(own: SocketAddrV4, other: SocketAddrV4) -> Result<u32> {
    let (own, other) = (format_proc_address(own), format_proc_address(other));
    let table = std::fs::read_to_string("/proc/net/tcp")?;
    for line in table.lines().skip(1) {
        let columns: Vec<&str> = line.split_whitespace().collect();
        if let [_, local, remote, _, _, _, _, _, _, inode, ..] = columns[..]
            && (local, remote) == (own.as_str(), other.as_str())
        {
            return Ok(inode.parse()?);
        }
    }
    bail!("no socket from {own} to {other}")
}

/// Formats an address as in `/proc/net/tcp`: hexadecimal, with the IP address in the machine's byte
/// order.
fn format_proc_address(address: SocketAddrV4) -> String {
    let ip = u32::from_ne_bytes(address.ip().octets());
    format!("{ip:08X}:{:04X}", address.port())
}

/// A process that has exited has no open files, even before its parent has waited for it.
pub(super) fn has_exited(process: u32) -> bool {
    let descriptors = std::fs::read_dir(format!("/proc/{process}/fd"));
    process != 0 && !descriptors.is_ok_and(|mut open| open.next().is_some())
}

pub(super) fn has_socket_open(process: u32, socket: &str) -> bool {
    let Ok(descriptors) = std::fs::read_dir(format!("/proc/{process}/fd")) else {
        return false;
    };
    let mut targets = descriptors
        .filter_map(Result::ok)
        .filter_map(|descriptor| std::fs::read_link(descriptor.path()).ok());
    targets.any(|target| target.as_os_str() == socket)
}
