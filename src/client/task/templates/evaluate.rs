//! Evaluates a template until everything that it reads is known.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::file::{Content, FileContext, TemplateFile};
use super::read_files::ReadFiles;
use super::saved::digest;
use super::source::{WatchedValue, unknown};
use tumen_model::Timestamp;
use tumen_template as template;
use tumen_template::{Data, Dependency, Rendered};

/// A complete text.
pub(super) struct Evaluated {
    pub(super) text: Vec<u8>,
    /// The digest of the template and of everything that it has read.
    pub(super) inputs: [u8; 32],
}

type Known = BTreeMap<Dependency, Arc<Data>>;

impl TemplateFile {
    /// Evaluates the template `source`, and watches what it reads for the first time. `None`: some
    /// values are missing.
    pub(super) async fn evaluate(
        &mut self,
        source: &str,
        context: &FileContext,
    ) -> Result<Option<Evaluated>, String> {
        match self.content.clone() {
            Content::Template => {}
            Content::Token(token) => return Ok(self.evaluate_token(&token, context)),
            Content::Proxy(proxy) => return self.evaluate_proxy(&proxy, context),
        }
        let mut files = Known::new();
        self.read_files = ReadFiles::default();
        loop {
            let mut known = known(&mut self.watched);
            known.extend(files.clone());
            let rendered = self.render_once(source, context, known.clone()).await?;
            self.watched.retain(|key, _| rendered.reads.contains(key));
            let mut found_new = false;
            for key in &rendered.reads {
                if let Dependency::File { path } = key {
                    if !files.contains_key(key) {
                        let file = Data::File(self.read_files.read(path, context).await?);
                        files.insert(key.clone(), Arc::new(file));
                        found_new = true;
                    }
                } else if !self.watched.contains_key(key) {
                    let value = context.cluster.watch(key.clone());
                    // Another task may have read the value already.
                    found_new |= value.value.borrow().is_some();
                    self.watched.insert(key.clone(), value);
                }
            }
            if found_new {
                continue;
            }
            let missing = rendered.missing.iter();
            self.unknown = missing
                .map(|key| unknown(key, known.get(key).map(|data| &**data)))
                .collect();
            // The values of the node change often, and few templates read them.
            let env = &context.values.host.vars;
            return Ok(self.unknown.is_empty().then(|| Evaluated {
                text: rendered.content,
                inputs: digest(format!("{source:?}{env:?}{known:?}")),
            }));
        }
    }

    async fn render_once(
        &self,
        source: &str,
        context: &FileContext,
        known: Known,
    ) -> Result<Rendered, String> {
        let (source, template) = (source.to_string(), self.template.clone());
        let (values, config) = (context.values.clone(), context.config.clone());
        let (namespace, seed) = (context.namespace.clone(), self.seed);
        let now = Timestamp(context.env.clock.wall());
        let vault = context.cluster.vault.is_some();
        let render = move || {
            let source = template::Source {
                text: &source,
                left_delimiter: &template.left_delimiter,
                right_delimiter: &template.right_delimiter,
                error_on_missing_key: template.error_on_missing_key,
            };
            let context = template::Context {
                env: &values.env,
                namespace: &namespace,
                now,
                seed,
                denied: &config.function_denylist,
                vault,
            };
            template::render(&source, &context, &known)
        };
        let rendered = context.env.run_cpu_bound("template", render).await;
        let rendered = rendered.map_err(|error| error.to_string())?;
        rendered.map_err(|error| error.to_string())
    }
}

/// The values that a file reads, as far as they are known. Changes after this call are new ones.
fn known(watched: &mut BTreeMap<Dependency, WatchedValue>) -> Known {
    let values = watched.iter_mut().filter_map(|(key, watched)| {
        let value = watched.value.borrow_and_update().clone()?;
        Some((key.clone(), value))
    });
    values.collect()
}
