//! The program of the containers that keep a network: it does nothing, and needs no libraries.

use std::io;

/// The name of its file in the image.
pub(super) const PATH: &str = "pause";

/// Where it is loaded.
const ADDRESS: u64 = 0x40_0000;
const ELF_HEADER_LEN: u16 = 64;
const PROGRAM_HEADER_LEN: u16 = 56;

#[cfg(target_arch = "x86_64")]
const MACHINE: u16 = 62;
/// `again: mov eax, 34 (pause); syscall; jmp again`
#[cfg(target_arch = "x86_64")]
const CODE: [u8; 9] = [0xb8, 34, 0, 0, 0, 0x0f, 0x05, 0xeb, 0xf7];

#[cfg(target_arch = "aarch64")]
const MACHINE: u16 = 183;
/// `again: mov x0…x3, 0; mov x8, 73 (ppoll); svc 0; b again`
#[cfg(target_arch = "aarch64")]
const CODE: [u8; 28] = [
    0x00, 0x00, 0x80, 0xd2, 0x01, 0x00, 0x80, 0xd2, 0x02, 0x00, 0x80, 0xd2, 0x03, 0x00, 0x80, 0xd2,
    0x28, 0x09, 0x80, 0xd2, 0x01, 0x00, 0x00, 0xd4, 0xfa, 0xff, 0xff, 0x17,
];

/// The program as an ELF file with one segment, which is the whole file.
fn program() -> Vec<u8> {
    let headers = u64::from(ELF_HEADER_LEN + PROGRAM_HEADER_LEN);
    let len = headers + CODE.len() as u64;
    let mut file = b"\x7fELF\x02\x01\x01".to_vec(); // 64 bits, little-endian, version 1
    file.resize(16, 0);
    let half = |file: &mut Vec<u8>, value: u16| file.extend(value.to_le_bytes());
    let word = |file: &mut Vec<u8>, value: u32| file.extend(value.to_le_bytes());
    let long = |file: &mut Vec<u8>, value: u64| file.extend(value.to_le_bytes());
    half(&mut file, 2); // an executable
    half(&mut file, MACHINE);
    word(&mut file, 1); // version
    long(&mut file, ADDRESS + headers); // entry point
    long(&mut file, ELF_HEADER_LEN.into()); // offset of the program header
    long(&mut file, 0); // no section headers
    word(&mut file, 0); // flags
    half(&mut file, ELF_HEADER_LEN);
    half(&mut file, PROGRAM_HEADER_LEN);
    half(&mut file, 1); // one program header
    for _ in 0..3 {
        half(&mut file, 0); // section headers
    }
    word(&mut file, 1); // to be loaded
    word(&mut file, 5); // readable and executable
    for value in [0, ADDRESS, ADDRESS, len, len, 0x1_0000] {
        long(&mut file, value); // offset, addresses, lengths, alignment
    }
    file.extend(CODE);
    file
}

/// A tar archive of an image with the program.
pub(super) fn image() -> io::Result<Vec<u8>> {
    let program = program();
    let mut header = tar::Header::new_gnu();
    header.set_size(program.len() as u64);
    header.set_mode(0o755);
    header.set_cksum();
    let mut tar = tar::Builder::new(Vec::new());
    tar.append_data(&mut header, PATH, &*program)?;
    tar.into_inner()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn the_program_waits_until_it_is_killed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(PATH);
        std::fs::write(&path, program()).unwrap();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
        let mut running = std::process::Command::new(&path).spawn().unwrap();
        let syscall = format!("/proc/{}/syscall", running.id());
        // The number of the system call that it waits in, and its arguments.
        let waits = |text: String| {
            text.starts_with(if cfg!(target_arch = "x86_64") {
                "34 "
            } else {
                "73 "
            })
        };
        while !std::fs::read_to_string(&syscall).is_ok_and(waits) {
            assert_eq!(running.try_wait().unwrap(), None);
            std::thread::yield_now();
        }
        running.kill().unwrap();
        assert_eq!(running.wait().unwrap().signal(), Some(9));
    }
}
