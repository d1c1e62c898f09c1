//! Clones Git repositories with the program `git`.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use url::Url;

use super::transport;
use super::unpack::tree_size;
use crate::task::artifact::is_proxy_variable;
use crate::task::artifact::request::{Failure, Request};
use tumen_env::net::outgoing::{PROXY_VARIABLES, Target};

/// Git's settings and keys, below the working directory.
const HOME: &str = "home";
/// How much of Git's output is in the error.
const OUTPUT_MAX: usize = 500;

/// Clones a repository into `dir` and checks the wanted revision out.
pub(super) fn clone(request: &Request, dir: &str) -> Result<(), Failure> {
    let source = &request.source;
    let home = std::env::current_dir()
        .map_err(|e| e.to_string())?
        .join(HOME);
    let prepared = prepare(request, &home);
    prepared.map_err(|error| format!("could not write Git's settings: {error}"))?;
    let proxies = proxy_variables(request);
    let git = |args: &[&str]| run(&home, &proxies, args);
    let depth = source.depth.map(|depth| format!("--depth={depth}"));
    let mut args = vec!["clone", "--quiet"];
    if let Some(depth) = &depth {
        args.push(depth);
        args.extend(
            source
                .reference
                .iter()
                .flat_map(|r| ["--branch", r.as_str()]),
        );
    }
    args.extend(["--", source.url.as_str(), dir]);
    git(&args)?;
    if let Some(reference) = source.reference.as_ref().filter(|_| depth.is_none()) {
        if reference.starts_with('-') {
            return Err(format!("{reference:?} is not a revision").into());
        }
        git(&["-C", dir, "checkout", "--quiet", reference, "--"])?;
    }
    if Path::new(dir).join(".gitmodules").exists() {
        let mut args = vec!["-C", dir, "submodule", "--quiet", "update"];
        args.extend(["--init", "--recursive"]);
        args.extend(depth.as_deref());
        git(&args)?;
    }
    let (bytes, limit) = (tree_size(Path::new(dir)), request.limits.unpacked_bytes);
    if bytes > limit {
        let message = format!("the repository has {bytes} bytes, more than the limit of {limit}");
        return Err(message.into());
    }
    Ok(())
}

fn prepare(request: &Request, home: &Path) -> io::Result<()> {
    fs::create_dir(home)?;
    // The server's files may belong to another user of this machine.
    let mut config = "[safe]\n\tdirectory = *\n[advice]\n\tdetachedHead = false\n".to_string();
    config.push_str(&format!("[http]\n\tsslVerify = {}\n", !request.insecure));
    for (name, value) in &request.headers {
        let header = format!("{name}: {value}")
            .replace('\\', "\\\\")
            .replace('"', "\\\"");
        config.push_str(&format!(
            "\textraHeader = \"{}\"\n",
            header.replace('\n', " ")
        ));
    }
    fs::write(home.join("gitconfig"), config)?;
    fs::write(home.join("known_hosts"), &request.known_hosts)?;
    let logins = request.logins.iter().map(|(host, login)| {
        let (user, password) = (netrc_word(&login.user), netrc_word(&login.password));
        format!("machine {host} login {user} password {password}\n")
    });
    fs::write(home.join(".netrc"), String::from_iter(logins))?;
    let key = request.source.ssh_key.as_ref();
    let key = key.map(|key| STANDARD.decode(key.trim())).transpose();
    let key = key.map_err(|error| io::Error::other(format!("sshkey is not base64: {error}")))?;
    let file = home.join("key");
    fs::write(&file, key.unwrap_or_default())?;
    fs::set_permissions(&file, Permissions::from_mode(0o600))?;
    let check = if request.insecure { "no" } else { "yes" };
    let mut ssh = format!(
        "#!/bin/sh\nexec ssh -o BatchMode=yes -o StrictHostKeyChecking={check} -o \
         UserKnownHostsFile='{}'",
        home.join("known_hosts").display()
    );
    if request.source.ssh_key.is_some() {
        ssh.push_str(&format!(" -o IdentitiesOnly=yes -i '{}'", file.display()));
    }
    fs::write(home.join("ssh"), format!("{ssh} \"$@\"\n"))?;
    fs::set_permissions(home.join("ssh"), Permissions::from_mode(0o700))
}

/// Old versions of curl, which reads the file for Git, know no quotes.
fn netrc_word(text: &str) -> String {
    if text.is_empty() || text.starts_with('"') || text.contains(char::is_whitespace) {
        format!("{text:?}")
    } else {
        text.to_string()
    }
}

/// Makes curl, which reads the variables for Git, choose as a download does. It prefers the names in
/// lower case, ignores `HTTP_PROXY`, and makes no exception for this machine.
fn proxy_variables(request: &Request) -> Vec<(&'static str, String)> {
    if request.insists_on_proxy {
        return Vec::new();
    }
    let set = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let [http, https, (no_proxy, mut exceptions)] = PROXY_VARIABLES
        .map(|[upper, lower]| (lower, set(upper).or(set(lower)).unwrap_or_default()));
    let url = Url::parse(&request.source.url).ok();
    let target = url.as_ref().and_then(Target::of);
    let direct = target.filter(|target| transport::is_direct(request, *target));
    // curl knows `*` only as the whole list.
    if exceptions.trim() != "*" {
        let own = ["localhost", "127.0.0.1", "::1"].into_iter();
        for host in own.chain(direct.map(|target| target.host)) {
            exceptions = format!("{host},{exceptions}");
        }
    }
    vec![http, https, (no_proxy, exceptions)]
}

/// Git quotes the URL of a proxy that it cannot use, with its password.
fn without_proxies(text: &str) -> String {
    let all = std::env::vars_os();
    let all = all.filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?)));
    let proxies = all.filter(|(name, _)| is_proxy_variable(name));
    proxies.fold(text.to_owned(), |text, (_, url)| {
        let rest = url.split_once("://").map_or(&*url, |(_, rest)| rest);
        match rest.rsplit_once('@') {
            Some((login, _)) if !login.is_empty() => text.replace(login, "redacted"),
            _ => text,
        }
    })
}

fn run(home: &Path, proxies: &[(&str, String)], args: &[&str]) -> Result<(), Failure> {
    let output = Command::new("git")
        .args(args)
        .envs(proxies.iter().cloned())
        .env("HOME", home)
        .env("TMPDIR", home)
        .env("GIT_CONFIG_GLOBAL", home.join("gitconfig"))
        .env("GIT_SSH", home.join("ssh"))
        .env("GIT_TERMINAL_PROMPT", "0")
        .env("GIT_ALLOW_PROTOCOL", "file:git:http:https:ssh")
        .stdin(Stdio::null())
        .output()
        .map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => "this node has no program `git`".to_string(),
            _ => format!("could not run git: {error}"),
        })?;
    if output.status.success() {
        return Ok(());
    }
    let text = without_proxies(&String::from_utf8_lossy(&output.stderr));
    let text: String = text.trim().chars().take(OUTPUT_MAX).collect();
    Err(format!("git failed: {text}").into())
}
