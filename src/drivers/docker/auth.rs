//! Finds the registry of an image and the credentials for it.
//!
//! In this order: the job's `auth`, Docker's `config.json` (`auths`, then the registry's credential
//! helper, then the general one), and the credential helper of the agent's configuration.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use serde::{Deserialize, Serialize};
use tokio::io::AsyncWriteExt;

use super::options::DockerOptions;
use tumen_env::real::host_files;
use tumen_env::{Clock, timeout};
use tumen_model::job::driver_config::DockerAuth;

/// Docker Hub's name in `config.json` and for helpers.
const HUB: &str = "https://index.docker.io/v1/";
/// How long a helper program may take.
const HELPER_TIMEOUT: Duration = Duration::from_secs(20);

/// The parts of an image name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reference {
    /// Includes the registry, if the name has one.
    pub(super) repository: String,
    /// The tag or digest; the default is `latest`.
    pub(super) tag: String,
    pub(super) by_digest: bool,
}

impl Reference {
    pub(super) fn parse(image: &str) -> Self {
        if let Some((repository, digest)) = image.split_once('@') {
            return Self {
                repository: repository.to_string(),
                tag: digest.to_string(),
                by_digest: true,
            };
        }
        let (repository, tag) = match image.rsplit_once(':') {
            Some((repository, tag)) if !tag.contains('/') => (repository, tag),
            Some(_) | None => (image, "latest"),
        };
        Self {
            repository: repository.to_string(),
            tag: tag.to_string(),
            by_digest: false,
        }
    }

    /// Whether the image may change at any time, so it is pulled for every start.
    pub(super) fn is_latest(&self) -> bool {
        !self.by_digest && self.tag == "latest"
    }

    /// The host of the registry; the default is Docker Hub.
    pub(super) fn registry(&self) -> &str {
        match self.repository.split_once('/') {
            Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => host,
            Some(_) | None => "docker.io",
        }
    }
}

/// The content of `X-Registry-Auth`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Credentials {
    username: String,
    password: String,
    serveraddress: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    identitytoken: String,
}

impl Credentials {
    /// The header's value.
    pub(super) fn header(&self) -> String {
        let json = serde_json::to_string(self).expect("strings always serialize");
        URL_SAFE.encode(json)
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ConfigFile {
    auths: BTreeMap<String, FileAuth>,
    #[serde(rename = "credHelpers")]
    helpers: BTreeMap<String, String>,
    #[serde(rename = "credsStore")]
    store: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct FileAuth {
    auth: String,
    username: String,
    password: String,
    identitytoken: String,
}

#[derive(Deserialize)]
struct HelperResponse {
    #[serde(rename = "Username", default)]
    username: String,
    #[serde(rename = "Secret", default)]
    secret: String,
}

/// Finds the credentials for an image. Public images need none.
pub(super) async fn find(
    clock: &dyn Clock,
    options: &DockerOptions,
    reference: &Reference,
    job: Option<&DockerAuth>,
) -> Result<Option<Credentials>, String> {
    let registry = reference.registry();
    if let Some(auth) = job.filter(|auth| !auth.username.is_empty() || !auth.password.is_empty()) {
        return Ok(Some(Credentials {
            username: auth.username.clone(),
            password: auth.password.clone(),
            serveraddress: if auth.server_address.is_empty() {
                server_address(registry)
            } else {
                auth.server_address.clone()
            },
            identitytoken: String::new(),
        }));
    }
    let file = read_file(options)?;
    if let Some(found) = from_auths(&file, registry)? {
        return Ok(Some(found));
    }
    let hub = if registry == "docker.io" {
        HUB
    } else {
        registry
    };
    let own_helper = file.helpers.get(registry).or_else(|| file.helpers.get(hub));
    let helpers = own_helper
        .into_iter()
        .chain([&file.store, &options.auth_helper]);
    for helper in helpers.filter(|name| !name.is_empty()) {
        if let Some(found) = run_helper(clock, helper, hub).await? {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

fn server_address(registry: &str) -> String {
    if registry == "docker.io" {
        HUB.to_string()
    } else {
        registry.to_string()
    }
}

fn read_file(options: &DockerOptions) -> Result<ConfigFile, String> {
    let default_path = || {
        let dir = std::env::var_os("DOCKER_CONFIG").map(PathBuf::from);
        let home = || crate::agent_home().map(|home| home.join(".docker"));
        dir.or_else(home).map(|dir| dir.join("config.json"))
    };
    let Some(path) = options.auth_config.clone().or_else(default_path) else {
        return Ok(ConfigFile::default());
    };
    let text = match host_files::read_to_string(&path) {
        Ok(text) => text,
        Err(error)
            if error.kind() == std::io::ErrorKind::NotFound && options.auth_config.is_none() =>
        {
            return Ok(ConfigFile::default());
        }
        Err(error) => return Err(format!("could not read {}: {error}", path.display())),
    };
    serde_json::from_str(&text).map_err(|e| format!("could not parse {}: {e}", path.display()))
}

/// The host in a key of `auths`, which may be a URL.
fn host_of(key: &str) -> &str {
    let bare = key
        .strip_prefix("https://")
        .or_else(|| key.strip_prefix("http://"))
        .unwrap_or(key);
    let host = bare.split('/').next().unwrap_or(bare);
    match host {
        "index.docker.io" | "registry-1.docker.io" => "docker.io",
        other => other,
    }
}

fn from_auths(file: &ConfigFile, registry: &str) -> Result<Option<Credentials>, String> {
    let Some((key, auth)) = file.auths.iter().find(|(k, _)| host_of(k) == registry) else {
        return Ok(None);
    };
    let mut found = Credentials {
        username: auth.username.clone(),
        password: auth.password.clone(),
        serveraddress: server_address(registry),
        identitytoken: auth.identitytoken.clone(),
    };
    if !auth.auth.is_empty() {
        let plain = STANDARD.decode(auth.auth.trim()).ok();
        let plain = plain.and_then(|bytes| String::from_utf8(bytes).ok());
        let pair = plain.as_deref().and_then(|text| text.split_once(':'));
        let (username, password) = pair.ok_or_else(|| {
            format!("the entry {key:?} of Docker's config.json has no user name and password")
        })?;
        found.username = username.to_string();
        found.password = password.trim_end_matches('\0').to_string();
    }
    // `docker login` with a credential store writes an empty entry.
    let empty = found.username.is_empty() && found.identitytoken.is_empty();
    Ok((!empty).then_some(found))
}

async fn run_helper(
    clock: &dyn Clock,
    name: &str,
    server: &str,
) -> Result<Option<Credentials>, String> {
    let program = format!("docker-credential-{name}");
    let failed = |e: &dyn std::fmt::Display| format!("{program} failed: {e}");
    let run = async {
        let mut child = tokio::process::Command::new(&program)
            .arg("get")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(server.as_bytes()).await?;
        }
        child.wait_with_output().await
    };
    let output = timeout(clock, HELPER_TIMEOUT, run)
        .await
        .map_err(|_| failed(&format!("no response within {HELPER_TIMEOUT:?}")))?
        .map_err(|e| failed(&e))?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stdout).trim().to_string();
        // Helpers respond with this text if they have no credentials.
        if message.contains("credentials not found") {
            return Ok(None);
        }
        return Err(failed(&message));
    }
    let response: HelperResponse =
        serde_json::from_slice(&output.stdout).map_err(|e| failed(&e))?;
    let mut found = Credentials {
        serveraddress: server.to_string(),
        ..Credentials::default()
    };
    if response.username == "<token>" {
        found.identitytoken = response.secret;
    } else {
        found.username = response.username;
        found.password = response.secret;
    }
    Ok(Some(found))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::Env;

    #[test]
    fn image_names_are_parsed() {
        for (image, repository, tag, registry) in [
            ("redis", "redis", "latest", "docker.io"),
            ("redis:7", "redis", "7", "docker.io"),
            ("a/b:1", "a/b", "1", "docker.io"),
            ("h:5000/a", "h:5000/a", "latest", "h:5000"),
            ("ghcr.io/a/b:2", "ghcr.io/a/b", "2", "ghcr.io"),
            ("localhost/a", "localhost/a", "latest", "localhost"),
            ("a@sha256:00", "a", "sha256:00", "docker.io"),
        ] {
            let reference = Reference::parse(image);
            assert_eq!(
                (
                    reference.repository.as_str(),
                    reference.tag.as_str(),
                    reference.registry()
                ),
                (repository, tag, registry)
            );
        }
        assert!(Reference::parse("x").is_latest());
        assert!(!Reference::parse("x@sha256:00").is_latest());
    }

    async fn found(json: &str, image: &str) -> Result<Option<Credentials>, String> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("config.json");
        std::fs::write(&path, json).unwrap();
        let options = DockerOptions {
            auth_config: Some(path),
            ..DockerOptions::default()
        };
        let clock = Env::real().clock;
        find(&*clock, &options, &Reference::parse(image), None).await
    }

    #[tokio::test]
    async fn dockers_config_file_is_read() {
        // u:p
        let hub = r#"{"auths": {"https://index.docker.io/v1/": {"auth": "dTpw"}}}"#;
        let auth = found(hub, "redis:7").await.unwrap().unwrap();
        assert_eq!((auth.username.as_str(), auth.password.as_str()), ("u", "p"));
        assert_eq!(auth.serveraddress, HUB);
        assert_eq!(found(hub, "ghcr.io/x").await.unwrap(), None);
        let own = r#"{"auths": {"h:5000": {"identitytoken": "t"}}}"#;
        let auth = found(own, "h:5000/x").await.unwrap().unwrap();
        assert_eq!(auth.identitytoken, "t");
        let bad = r#"{"auths": {"h:5000": {"auth": "%%"}}}"#;
        let error = found(bad, "h:5000/x").await.unwrap_err();
        assert!(error.contains("\"h:5000\""), "{error}");
        assert!(
            found("{", "x")
                .await
                .unwrap_err()
                .contains("could not parse")
        );
    }

    #[tokio::test]
    async fn a_missing_helper_is_named() {
        let json = r#"{"credHelpers": {"h:5000": "tumen-none-such"}}"#;
        let error = found(json, "h:5000/x").await.unwrap_err();
        assert!(error.starts_with("docker-credential-tumen-none-such failed"));
    }

    #[tokio::test]
    async fn credentials_of_the_job_come_first() {
        let auth = DockerAuth {
            username: "me".to_string(),
            password: "?>~".to_string(),
            server_address: String::new(),
        };
        let clock = Env::real().clock;
        let options = DockerOptions::default();
        let reference = Reference::parse("h:5000/x");
        let found = find(&*clock, &options, &reference, Some(&auth)).await;
        let found = found.unwrap().unwrap();
        assert_eq!(found.serveraddress, "h:5000");
        assert!(!found.header().contains(['+', '/']));
    }
}
