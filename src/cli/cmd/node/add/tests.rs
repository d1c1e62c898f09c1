use std::path::Path;
use std::process::Command;

use super::elf::{Glibc, Needs};
use super::*;

fn token(server: bool) -> JoinToken {
    JoinToken {
        authority: [0xab; 32],
        secret: [1; 16],
        server,
        servers: vec!["10.0.0.1:4647".parse().unwrap()],
    }
}

fn program() -> Program {
    Program {
        hash: "ours".to_owned(),
        needs: Needs {
            architecture: Some("x86_64"),
            loader: Some("/lib64/ld-linux-x86-64.so.2".to_owned()),
            glibc: Glibc::parse("2.34"),
        },
        ..Program::default()
    }
}

/// A machine that is fine but for these lines.
fn machine(lines: &str) -> Facts {
    Facts::parse(&format!(
        "system=Linux\narchitecture=x86_64\nname=a\nuser=0\nfree_data=900000\n{lines}"
    ))
}

#[test]
fn everything_that_is_wrong_with_a_machine_is_named() {
    let program = Program {
        content: vec![0; 50 << 20],
        ..program()
    };
    let good = "system=Linux\narchitecture=x86_64\nname=a\nuser=0\nfree_program=900000\n\
                    free_data=900000\nprogram=\nsystemd=yes\nrunning=\n";
    let facts = Facts::parse(good);
    assert!(facts.systemd && !facts.running && facts.name == "a");
    assert_eq!(problems(&facts, &program, &token(false)), [""; 0]);

    let bad = "system=Linux\narchitecture=aarch64\nname=a\nuser=1000\nfree_program=10240\n\
                   free_data=102400\nauthority=77\ntaken=4647\nrunning=\n";
    let mut token = token(false);
    token.servers = vec!["127.0.0.1:4647".parse().unwrap()];
    let found = problems(&Facts::parse(bad), &program, &token).join("\n");
    let expected = "\
            its architecture is aarch64, not x86_64: name a program or a tarball for it with -binary, \
            or install a package there\n\
            the user is not root: connect as root, or use -sudo\n\
            /usr/local/bin has 10 MiB of free space, not 51 MiB\n\
            /var/lib has 100 MiB of free space, not 257 MiB\n\
            another program uses its port 4647\n\
            it belongs to another secure cluster: stop its agent and delete /var/lib/tumen to let it \
            join this one\n\
            it cannot reach the servers, which are at a loopback address: set `advertise`, or another \
            `bind_addr`, on the servers";
    assert_eq!(found, expected);
}

#[test]
fn the_configuration_of_a_new_agent_needs_no_token_later() {
    let text = config(&token(true), "0a1b");
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("tumen.hcl");
    std::fs::write(&path, &text).unwrap();
    let valid = tumen_agent::command::validate(&[path.display().to_string()]);
    assert_eq!(valid, 0, "{text}");
    assert!(!text.contains("tumen-join-"));
}

#[test]
fn a_machine_that_cannot_load_the_program_is_refused() {
    let found = |lines| problems(&machine(lines), &program(), &token(false)).join("\n");
    for fine in ["glibc=2.34", "glibc=2.41", "glibc=2.100", "glibc="] {
        assert_eq!(found(fine), "", "{fine}");
    }
    assert!(found("glibc=2.31").starts_with("its glibc is 2.31, and the program needs 2.34"));
    assert!(found("glibc=2.4").starts_with("its glibc is 2.4,"));
    assert!(found("lacks_loader=yes").starts_with("it lacks /lib64/ld-linux-x86-64.so.2"));
}

#[test]
fn the_check_script_looks_for_the_loader_and_asks_for_glibc() {
    let facts = |loader: &str| {
        let mut program = program();
        program.needs.loader = Some(loader.to_owned());
        let script = check_script(&program);
        let ran = Command::new("sh").args(["-c", &script]).output().unwrap();
        Facts::parse(&String::from_utf8(ran.stdout).unwrap())
    };
    assert!(facts("/lib/it's absent").lacks_loader);
    let found = facts("/bin/sh");
    assert!(!found.lacks_loader && found.glibc.is_some(), "{found:?}");
}

#[test]
fn a_package_is_shadowed_only_on_request_and_never_in_silence() {
    let chosen = |lines, is_given| {
        let facts = machine(lines);
        let place = Place::choose(
            &facts,
            &Program {
                is_given,
                ..program()
            },
        );
        (place, place.remark(&facts).unwrap_or_default())
    };
    assert_eq!(chosen("", false), (Place::Copy, String::new()));
    assert_eq!(chosen("package=other", false).0, Place::Package);
    assert_eq!(chosen("package=ours", true).0, Place::Package);
    for (lines, is_given) in [
        ("package=other", true),
        ("package=other\nprogram=old", false),
    ] {
        let (place, remark) = chosen(lines, is_given);
        assert_eq!(place, Place::Copy);
        assert!(remark.contains("upgrades of the package have no effect"));
    }
    // Our program need not fit a machine that runs its own.
    let other = machine("architecture=aarch64\npackage=other");
    assert_eq!(problems(&other, &program(), &token(false)), [""; 0]);
}

#[test]
fn the_needs_of_a_program_are_those_that_readelf_shows() {
    let path = std::env::current_exe().unwrap();
    let mut readelf = Command::new("readelf"); // it comes with the linker
    readelf.env("LC_ALL", "C").arg("-WlV").arg(&path);
    let shown = String::from_utf8(readelf.output().unwrap().stdout).unwrap();
    let needed = shown.lines().filter_map(|line| {
        let (version, _) = line
            .split_once("Name: GLIBC_")?
            .1
            .split_once("  Flags: none")?;
        Glibc::parse(version)
    });
    let needs = Program::read(None).unwrap().needs;
    assert_eq!(needs.architecture, Some(std::env::consts::ARCH));
    assert_eq!(needs.glibc, Some(needed.max().unwrap()));
    assert!(shown.contains(&format!("interpreter: {}]", needs.loader.unwrap())));
}

#[test]
fn a_damaged_program_causes_no_panic() {
    let mut file = std::fs::read("/bin/sh").unwrap();
    for len in (0..file.len()).step_by(97).skip(1) {
        assert_eq!(Needs::of(&file[..len]), None, "{len}");
    }
    for at in (0..8192).chain(file.len() - 2048..file.len()) {
        let byte = std::mem::replace(&mut file[at], 0xff);
        drop(Needs::of(&file));
        file[at] = byte;
    }
}

#[test]
fn a_tarball_gives_its_program_and_other_files_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let script = "mkdir -p root/usr/bin && cp /bin/sh root/usr/bin/tumen && \
                  tar -C root -czf ours . && tar -czf other root && head -c 999 ours >cut && \
                  echo '!<arch>' >deb && echo '#!/bin/sh' >script";
    let made = Command::new("sh")
        .args(["-c", script])
        .current_dir(&dir)
        .status();
    assert!(made.unwrap().success());
    let read = |name| Program::read(Some(&dir.path().join(name)));
    let expected = Program::read(Some(Path::new("/bin/sh"))).unwrap();
    let found = read("ours").unwrap();
    assert_eq!((found.hash, found.needs), (expected.hash, expected.needs));
    assert_eq!(read("script").unwrap().needs, Needs::default());
    for (name, cause) in [
        ("other", "it lacks /usr/bin/tumen"),
        ("cut", "cut`"),
        ("deb", "is neither a whole program"),
        ("absent", "No such file"),
    ] {
        let error = read(name).err().unwrap().to_string();
        assert!(error.contains(cause), "{error}");
    }
}
