//! Reads the file that `ingress.file` names: Traefik's dynamic configuration, in YAML or TOML.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::watch;

use tumen_env::Env;
use tumen_env::files::alloc_fs::AllocFs;
use tumen_env::real::RealAllocFs;
use tumen_model::text::decode_text;
use tumen_model::{ConfigValue, error_chain};
use tumen_proxy::routes::{DefinitionError, Definitions, Entry};

use crate::config::settings::Settings;

/// The time between two looks at the file and those that it names.
const INTERVAL: Duration = Duration::from_secs(2);
/// The options whose values are certificates or keys, or the paths of files with them.
const PEM: [&str; 7] = [
    "tls.ca", "tls.cert", "tls.key", "rootcas", "cafiles", "certfile", "keyfile",
];

/// Each value with the keys that lead to it.
type Values = Vec<(Vec<String>, String)>;

/// Why the file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum IngressFileError {
    #[error("could not read {}", .0.display())]
    Read(PathBuf, #[source] io::Error),
    #[error("{} is not valid {}: {}", .0.display(), .1, .2)]
    Syntax(PathBuf, &'static str, String),
    #[error("{} has a mistake", .0.display())]
    Content(PathBuf, #[source] DefinitionError),
}

/// The file of an ingress, and its entry points, whose middlewares it must have.
#[derive(Clone)]
pub(super) struct IngressFile {
    pub(super) files: Arc<dyn AllocFs>,
    pub(super) path: PathBuf,
    pub(super) entries: Vec<Entry>,
}

impl IngressFile {
    pub(super) fn read(&self) -> Result<Definitions, IngressFileError> {
        self.parse(self.values()?)
    }

    /// Reads it again and again. While it has a mistake, what it had before counts.
    pub(super) async fn follow(
        self,
        env: Env,
        current: watch::Sender<Definitions>,
        changed: impl Fn(&Definitions),
    ) {
        let mut seen = None;
        loop {
            changed(&current.borrow());
            let (new, path) = (self.next(&env, &mut seen).await, self.path.display());
            match new {
                Ok(new) if new == *current.borrow() => {}
                Ok(new) => {
                    tracing::info!(target: "ingress", %path, "the file of the ingress has changed");
                    current.send_replace(new);
                }
                Err(error) => tracing::error!(
                    target: "ingress", error, "the ingress keeps what its file had before"
                ),
            }
        }
    }

    /// Waits until the content is not the one in `seen`, and has been the same twice: a file that is
    /// half written may lack a guard.
    async fn next(
        &self,
        env: &Env,
        seen: &mut Option<Result<Values, String>>,
    ) -> Result<Definitions, String> {
        let mut last = None;
        loop {
            env.clock
                .sleep(INTERVAL / if last.is_some() { 10 } else { 1 })
                .await;
            let file = self.clone();
            let read = env.run_cpu_bound("ingress file", move || file.values());
            let Ok(values) = read.await else { continue };
            let values = values.map_err(|error| error_chain(&error));
            if seen.as_ref() == Some(&values) {
                last = None;
            } else if last.replace(values.clone()).as_ref() == Some(&values) {
                *seen = last;
                return self.parse(values?).map_err(|error| error_chain(&error));
            }
        }
    }

    fn parse(&self, values: Values) -> Result<Definitions, IngressFileError> {
        let found = Definitions::new(values, &self.entries);
        found.map_err(|error| IngressFileError::Content(self.path.clone(), error))
    }

    /// With the contents of the files that it names in their place.
    fn values(&self) -> Result<Values, IngressFileError> {
        let mut values = Vec::new();
        flatten(&mut Vec::new(), self.document()?, &mut values);
        let folder = self.path.parent().unwrap_or(Path::new(""));
        for (keys, value) in &mut values {
            let option = keys
                .get(3..)
                .unwrap_or_default()
                .join(".")
                .to_ascii_lowercase();
            let option = option.trim_end_matches(|c: char| c.is_ascii_digit() || "[]".contains(c));
            let is_pem = |name: &&str| option == *name || option.ends_with(&format!(".{name}"));
            if option == "basicauth.usersfile" {
                let text = self.text(&folder.join(&*value))?;
                let lines = text
                    .lines()
                    .map(str::trim)
                    .filter(|line| !line.starts_with('#'));
                *value = lines.collect::<Vec<_>>().join(",");
                keys[4] = "users".to_string();
            } else if PEM.iter().any(is_pem) && !value.contains("-----BEGIN") {
                *value = self.text(&folder.join(&*value))?;
            }
        }
        Ok(values)
    }

    fn document(&self) -> Result<Value, IngressFileError> {
        let text = self.text(&self.path)?;
        let syntax = |format, reason| IngressFileError::Syntax(self.path.clone(), format, reason);
        if self
            .path
            .extension()
            .is_some_and(|end| end.eq_ignore_ascii_case("toml"))
        {
            toml::from_str(&text).map_err(|error| syntax("TOML", error.to_string()))
        } else {
            tumen_jobspec::yaml_texts(&text).map_err(|error| syntax("YAML", error.to_string()))
        }
    }

    fn text(&self, path: &Path) -> Result<String, IngressFileError> {
        let text = self.files.read_configured(path).and_then(decode_text);
        text.map_err(|error| IngressFileError::Read(path.to_owned(), error))
    }
}

/// Checks the file that some settings name, if it is on this machine.
pub(super) fn validate(settings: &Settings) -> Result<(), IngressFileError> {
    let named = settings.get("client.ingress.file").map(|one| &one.value);
    let Some(ConfigValue::String(path)) = named else {
        return Ok(());
    };
    let file = IngressFile {
        files: Arc::new(RealAllocFs),
        path: path.into(),
        entries: Vec::new(),
    };
    match file.read() {
        Err(IngressFileError::Read(path, error))
            if path == file.path && error.kind() == io::ErrorKind::NotFound =>
        {
            Ok(())
        }
        read => read.map(drop),
    }
}

/// Adds the values in `value`, which `keys` lead to. The items of a list are `KEY[0]` and so on.
fn flatten(keys: &mut Vec<String>, value: Value, into: &mut Values) {
    match value {
        Value::Object(entries) if !entries.is_empty() => {
            for (key, value) in entries {
                keys.push(key);
                flatten(keys, value, into);
                keys.pop();
            }
        }
        Value::Array(items) => {
            let key = keys.pop().unwrap_or_default();
            for (position, item) in items.into_iter().enumerate() {
                keys.push(format!("{key}[{position}]"));
                flatten(keys, item, into);
                keys.pop();
            }
            keys.push(key);
        }
        Value::Object(_) | Value::Null => into.push((keys.clone(), String::new())),
        Value::String(text) => into.push((keys.clone(), text)),
        Value::Bool(_) | Value::Number(_) => into.push((keys.clone(), value.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const YAML: &str = "\
http:
  middlewares:
    lan:
      ipAllowList:
        sourceRange: [10.0.0.0/8, 192.168.0.0/16]
    staff:
      basicAuth:
        usersFile: users
    mark:
      headers:
        customRequestHeaders: {X-Mode: on}
    small:
      compress: {}
";
    const TOML: &str = r#"
[http.middlewares]
lan.ipAllowList.sourceRange = ["10.0.0.0/8", "192.168.0.0/16"]
staff.basicAuth.usersFile = "users"
mark.headers.customRequestHeaders.X-Mode = "on"
[http.middlewares.small.compress]
"#;
    const USER: &str = "eva:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";

    fn file(dir: &Path, name: &str, content: &[u8]) -> IngressFile {
        std::fs::write(dir.join("users"), format!("# staff\r\n{USER}\r\n")).unwrap();
        std::fs::write(dir.join(name), content).unwrap();
        IngressFile {
            files: Arc::new(RealAllocFs),
            path: dir.join(name),
            entries: Vec::new(),
        }
    }

    #[test]
    fn yaml_and_toml_say_the_same_however_they_are_saved() {
        let dir = tempfile::tempdir().unwrap();
        let yaml = file(dir.path(), "a.yml", YAML.as_bytes());
        let values = yaml.values().unwrap();
        let has = |text: &str| values.iter().any(|(_, value)| value == text);
        assert!(has("on") && has(USER), "{values:?}");
        let windows = format!("\u{feff}{}", YAML.replace('\n', "\r\n"));
        let windows: Vec<_> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (name, content) in [("a.toml", TOML.as_bytes()), ("b.yaml", &windows)] {
            assert_eq!(
                file(dir.path(), name, content).read().unwrap(),
                yaml.read().unwrap()
            );
        }
        let empty = file(dir.path(), "c.yml", b"# nothing yet\n");
        assert_eq!(empty.read().unwrap(), Definitions::default());
    }

    #[test]
    fn mistakes_are_named() {
        let dir = tempfile::tempdir().unwrap();
        for (text, part) in [
            ("http:\n middlewares: [", "is not valid YAML: on line 3"),
            ("http: {}\nhttp: {}", "the key \"http\" is there twice"),
            (
                "http: {routers: {a: {rule: x}}}",
                "http.routers is not supported",
            ),
            (
                &YAML.replace("sourceRange", "range"),
                "http.middlewares.lan: ",
            ),
            (&YAML.replace("users\n", "gone\n"), "/gone: No such file"),
        ] {
            let error = error_chain(
                &file(dir.path(), "a.yml", text.as_bytes())
                    .read()
                    .unwrap_err(),
            );
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn config_validate_reads_it_if_it_is_there() {
        let dir = tempfile::tempdir().unwrap();
        let (agent, path) = (dir.path().join("agent.hcl"), dir.path().join("a.yml"));
        let text = format!(
            "data_dir = \"/d\"\nclient {{\n enabled = true\n ingress {{\n http = 80\n file = {path:?}\n }}\n}}\n"
        );
        std::fs::write(&agent, text).unwrap();
        let validate = || crate::command::validate(&[agent.display().to_string()]);
        assert_eq!(validate(), 0);
        file(dir.path(), "a.yml", b"http: {routerz: 1}");
        assert_eq!(validate(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_change_counts_unless_it_has_a_mistake() {
        let dir = tempfile::tempdir().unwrap();
        let source = file(dir.path(), "a.yml", YAML.as_bytes());
        let (sender, mut current) = watch::channel(source.read().unwrap());
        let env = Env::sim(1);
        let steps = async {
            file(dir.path(), "a.yml", b"http: [");
            env.clock.sleep(5 * INTERVAL).await;
            assert!(!current.has_changed().unwrap());
            file(
                dir.path(),
                "a.yml",
                YAML.replace("small", "tiny").as_bytes(),
            );
            current.changed().await.unwrap();
            assert!(current.borrow().names().contains("tiny"));
        };
        tokio::select! {
            () = source.follow(env.clone(), sender, |_| {}) => unreachable!(),
            () = steps => {}
        }
    }
}
