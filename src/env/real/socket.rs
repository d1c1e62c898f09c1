//! Unix sockets in directories that tasks can write to.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixListener as StdListener;
use std::path::PathBuf;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags};
use rustix::io::Errno;
use tokio::net::UnixListener;

use super::alloc_fs::parent;
use crate::files::alloc_fs::RootedPath;
use crate::{Conn, Listener};

/// Listens on a socket with this path, in the place of an existing file. Every user who reaches its
/// directory may connect.
pub(super) fn listen(file: &RootedPath) -> io::Result<StdListener> {
    let (dir, name) = parent(file)?;
    match rustix::fs::unlinkat(&dir, name, AtFlags::empty()) {
        Ok(()) | Err(Errno::NOENT) => {}
        Err(error) => return Err(error.into()),
    }
    // The path of a socket has at most 107 bytes, and those of allocations are often longer.
    let short = PathBuf::from(format!("/proc/self/fd/{}", dir.as_raw_fd())).join(name);
    let listener = StdListener::bind(short)?;
    listener.set_nonblocking(true)?;
    // The task may have put another file in its place meanwhile: such a one is left alone.
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let socket = rustix::fs::openat(&dir, name, flags, Mode::empty())?;
    let found = rustix::fs::fstat(&socket)?;
    let is_own = FileType::from_raw_mode(found.st_mode) == FileType::Socket
        && found.st_uid == rustix::process::geteuid().as_raw()
        && found.st_nlink == 1;
    if !is_own {
        return Err(io::Error::other("another file has taken its place"));
    }
    let opened = format!("/proc/self/fd/{}", socket.as_raw_fd());
    rustix::fs::chmodat(CWD, opened, Mode::from_raw_mode(0o777), AtFlags::empty())?;
    Ok(listener)
}

/// Accepts connections of a task. They have no address.
pub(super) struct TaskListener(pub(super) UnixListener);

const NO_ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

impl Listener for TaskListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(Conn, SocketAddr)>> {
        async move {
            let (stream, _) = self.0.accept().await?;
            Ok((Box::new(stream) as Conn, NO_ADDRESS))
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(NO_ADDRESS)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn a_socket_takes_the_place_of_a_file_whatever_the_length_of_its_path() {
        let dir = tempfile::tempdir().unwrap();
        let deep = "d".repeat(120);
        std::fs::create_dir(dir.path().join(&deep)).unwrap();
        std::fs::write(dir.path().join("outside"), "").unwrap();
        let path = dir.path().join(&deep).join("api.sock");
        std::os::unix::fs::symlink(dir.path().join("outside"), &path).unwrap();
        let file = RootedPath::new(dir.path(), &format!("{deep}/api.sock")).unwrap();
        drop(listen(&file).unwrap());
        let _listener = listen(&file).unwrap();
        let mode = std::fs::symlink_metadata(&path).unwrap().permissions();
        assert_eq!(mode.mode() & 0o7777, 0o777);
        std::os::unix::fs::symlink(path.parent().unwrap(), dir.path().join("s")).unwrap();
        UnixStream::connect(dir.path().join("s/api.sock")).unwrap();
        assert!(dir.path().join("outside").is_file());
    }
}
