//! Asks the kernel which process holds a socket.

use std::net::SocketAddr;

use anyhow::{Result, bail};

/// Returns the name in `/proc/PID/fd` of the socket that is bound to the first address and
/// connected to the second.
pub(super) fn find_socket_name(own: SocketAddr, other: SocketAddr) -> Result<String> {
    let (own, other) = (format_proc_address(own)?, format_proc_address(other)?);
    let table = std::fs::read_to_string("/proc/net/tcp")?;
    for line in table.lines().skip(1) {
        let columns: Vec<&str> = line.split_whitespace().collect();
        if let [_, local, remote, _, _, _, _, _, _, inode, ..] = columns[..]
            && (local, remote) == (own.as_str(), other.as_str())
        {
            return Ok(format!("socket:[{inode}]"));
        }
    }
    bail!("no socket from {own} to {other}")
}

/// Formats an address as in `/proc/net/tcp`: hexadecimal, with the IP address in the machine's byte
/// order.
fn format_proc_address(address: SocketAddr) -> Result<String> {
    let SocketAddr::V4(address) = address else {
        bail!("{address} is not an IPv4 address")
    };
    let ip = u32::from_ne_bytes(address.ip().octets());
    Ok(format!("{ip:08X}:{:04X}", address.port()))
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
