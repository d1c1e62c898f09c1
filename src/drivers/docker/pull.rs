//! Pulls images. Tasks that need the same image at the same time, with the same credentials, share one
//! pull.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use http_body_util::BodyExt;
use hyper::Method;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::watch;

use super::auth::{self, Credentials, Reference};
use super::engine::{Engine, escaped};
use super::images::Images;
use super::options::DockerOptions;
use crate::{EventSink, StartError};
use tumen_env::{Clock, timeout};
use tumen_model::job::driver_config::DockerConfig;

/// How long the engine may take to unpack a layer.
const UNPACK_MAX: Duration = Duration::from_secs(3600);
/// The time until the first progress event of a pull. The intervals double from there.
const FIRST_PROGRESS: Duration = Duration::from_secs(10);
/// The longest interval between progress events.
const PROGRESS_INTERVAL_MAX: Duration = Duration::from_secs(120);
/// No valid line of the engine's progress stream is longer.
const LINE_BYTES_MAX: usize = 1 << 20;

type Outcome = Shared<BoxFuture<'static, Result<(), String>>>;

#[derive(Clone)]
struct Pull {
    outcome: Outcome,
    progress: watch::Receiver<String>,
}

/// Pulls images for one engine.
pub(super) struct Puller {
    engine: Engine,
    clock: Arc<dyn Clock>,
    images: Arc<Images>,
    pulls: Mutex<BTreeMap<(String, Option<Credentials>), Pull>>,
}

impl Puller {
    pub(super) fn new(engine: Engine, clock: Arc<dyn Clock>, images: Arc<Images>) -> Self {
        Self {
            engine,
            clock,
            images,
            pulls: Mutex::default(),
        }
    }

    /// Pulls the image of a task, and sends events about the progress.
    pub(super) async fn pull(
        &self,
        config: &DockerConfig,
        options: &DockerOptions,
        events: &EventSink,
    ) -> Result<(), StartError> {
        let image = &config.image;
        let failed =
            |why: String| StartError::recoverable(format!("Failed to pull `{image}`: {why}"));
        events.send_with(
            "Downloading image",
            BTreeMap::from([("image".to_string(), image.clone())]),
        );
        let reference = Reference::parse(image);
        let found = auth::find(&*self.clock, options, &reference, config.auth.as_ref()).await;
        let credentials = match found {
            Ok(credentials) => credentials,
            Err(why) if config.auth_soft_fail => {
                tracing::warn!(target: "docker", image, why, "pulling without credentials");
                None
            }
            Err(why) => return Err(failed(why)),
        };
        let pull = self.join(image, reference, credentials, options.pull_activity_timeout);
        let pulled = self.report_progress(&pull, image, events);
        let pull_timeout = config.pull_timeout.unwrap_or(options.image_pull_timeout);
        let pulled = timeout(&*self.clock, pull_timeout, pulled);
        let outcome = tokio::select! {
            biased;
            outcome = pulled => outcome,
            () = events.cancellation().cancelled() => {
                return Err(failed("the task was stopped".to_string()));
            }
        };
        match outcome {
            Ok(Ok(())) => Ok(()),
            Ok(Err(why)) => Err(failed(explain(&why, image))),
            Err(_) => Err(failed(format!(
                "not complete within image_pull_timeout ({pull_timeout:?}); {}",
                *pull.progress.borrow()
            ))),
        }
    }

    /// The current pull of `image` with these credentials, or a new one.
    fn join(
        &self,
        image: &str,
        reference: Reference,
        credentials: Option<Credentials>,
        idle_max: Duration,
    ) -> Pull {
        let mut pulls = self.pulls.lock();
        pulls.retain(|_, pull| pull.outcome.peek().is_none());
        let key = (image.to_string(), credentials.clone());
        if let Some(pull) = pulls.get(&key) {
            return pull.clone();
        }
        let (sender, progress) = watch::channel("nothing received yet".to_string());
        let (engine, clock) = (self.engine.clone(), self.clock.clone());
        let (images, name) = (self.images.clone(), image.to_string());
        let outcome = async move {
            let path = format!("/images/{}/json", escaped(&name));
            let before = engine.send(Method::GET, &path).await;
            fetch(&engine, &*clock, &reference, credentials, idle_max, &sender).await?;
            // The engine may report no error although the image is missing.
            let after = engine.send(Method::GET, &path).await;
            after.map_err(|e| e.to_string())?;
            if before.is_err_and(|e| e.is_status(404)) {
                images
                    .add_pulled(&name)
                    .map_err(|e| format!("could not add it to the list of pulled images: {e}"))?;
            }
            Ok(())
        };
        let pull = Pull {
            outcome: outcome.boxed().shared(),
            progress,
        };
        pulls.insert(key, pull.clone());
        pull
    }

    async fn report_progress(
        &self,
        pull: &Pull,
        image: &str,
        events: &EventSink,
    ) -> Result<(), String> {
        let mut pause = FIRST_PROGRESS;
        loop {
            tokio::select! {
                biased;
                outcome = pull.outcome.clone() => return outcome,
                () = self.clock.sleep(pause) => {
                    let progress = pull.progress.borrow().clone();
                    events.send(format!("Docker image {image} pull progress: {progress}"));
                    pause = (pause * 2).min(PROGRESS_INTERVAL_MAX);
                }
            }
        }
    }

    /// Loads an image from a tar archive.
    pub(super) async fn load(&self, name: &str, file: std::fs::File) -> Result<(), StartError> {
        use futures_util::StreamExt;
        let failed = |why: String| {
            StartError::recoverable(format!("Failed to load image from {name}: {why}"))
        };
        let file = tokio::fs::File::from_std(file);
        // A failed read fails the load, so no incomplete image is loaded.
        let body = tokio_util::io::ReaderStream::new(file);
        let api = self.engine.api().map_err(|e| failed(e.to_string()))?;
        let options = bollard::query_parameters::ImportImageOptions::default();
        let mut stream =
            std::pin::pin!(api.import_image(options, bollard::body_try_stream(body), None));
        while let Some(step) = stream.next().await {
            step.map_err(|e| failed(self.engine.error(e).to_string()))?;
        }
        Ok(())
    }
}

/// A progress message of the engine.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Step {
    status: String,
    id: String,
    #[serde(rename = "progressDetail")]
    detail: Detail,
    error: String,
    /// Where newer engines put the error.
    #[serde(rename = "errorDetail")]
    error_detail: ErrorDetail,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ErrorDetail {
    message: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Detail {
    current: u64,
    total: u64,
}

/// The progress of all layers: bytes, all bytes, and whether it is unpacked.
#[derive(Default)]
struct Layers(BTreeMap<String, (u64, u64, bool)>);

impl Layers {
    fn update(&mut self, step: &Step) {
        if step.id.is_empty() {
            return;
        }
        let layer = self.0.entry(step.id.clone()).or_default();
        match step.status.as_str() {
            "Downloading" => (layer.0, layer.1) = (step.detail.current, step.detail.total),
            "Download complete" => layer.0 = layer.1,
            "Pull complete" | "Already exists" => layer.2 = true,
            _ => {}
        }
    }

    /// Whether all that is left is to unpack layers, during which some engines send nothing.
    fn are_downloaded(&self) -> bool {
        let downloaded =
            |(bytes, all, done): &(u64, u64, bool)| *done || (*all > 0 && bytes >= all);
        !self.0.is_empty() && self.0.values().all(downloaded)
    }

    fn summary(&self) -> String {
        let done = self.0.values().filter(|l| l.2).count();
        let mib = |n: u64| n as f64 / f64::from(1 << 20);
        let bytes: u64 = self.0.values().map(|l| l.0).sum();
        let total: u64 = self.0.values().map(|l| l.1).sum();
        format!(
            "{done} of {} layers, {:.1} of {:.1} MiB",
            self.0.len(),
            mib(bytes),
            mib(total)
        )
    }
}

async fn fetch(
    engine: &Engine,
    clock: &dyn Clock,
    reference: &Reference,
    credentials: Option<Credentials>,
    idle_max: Duration,
    progress: &watch::Sender<String>,
) -> Result<(), String> {
    let path = format!(
        "/images/create?fromImage={}&tag={}",
        escaped(&reference.repository),
        escaped(&reference.tag)
    );
    let header = credentials.map(|c| ("x-registry-auth", c.header()));
    let headers: Vec<_> = header.into_iter().collect();
    let quiet = |_| format!("the registry sent nothing for {idle_max:?}");
    let response = engine.send_and_wait(Method::POST, &path, &headers);
    let response = timeout(clock, idle_max, response)
        .await
        .map_err(quiet)?
        .map_err(|e| e.to_string())?;
    let mut body = response.into_body();
    let (mut buffer, mut layers) = (BytesMut::new(), Layers::default());
    loop {
        let limit = if layers.are_downloaded() {
            UNPACK_MAX
        } else {
            idle_max
        };
        let next = timeout(clock, limit, body.frame()).await;
        let Some(frame) = next.map_err(quiet)? else {
            break;
        };
        let frame = frame.map_err(|e| format!("the engine's response is incomplete: {e}"))?;
        if let Ok(data) = frame.into_data() {
            buffer.extend_from_slice(&data);
        }
        while let Some(end) = buffer.iter().position(|b| *b == b'\n') {
            let line = buffer.split_to(end + 1);
            parse_line(&line, &mut layers)?;
        }
        if buffer.len() > LINE_BYTES_MAX {
            return Err("the engine's response is invalid".to_string());
        }
        progress.send_replace(layers.summary());
    }
    let rest = buffer.copy_to_bytes(buffer.len());
    parse_line(&rest, &mut layers)
}

fn parse_line(line: &[u8], layers: &mut Layers) -> Result<(), String> {
    // An invalid message is harmless: the image is checked after the pull.
    let Ok(step) = serde_json::from_slice::<Step>(line.trim_ascii()) else {
        return Ok(());
    };
    let errors = [&step.error, &step.error_detail.message];
    if let Some(error) = errors.into_iter().find(|error| !error.is_empty()) {
        return Err(error.clone());
    }
    layers.update(&step);
    Ok(())
}

/// The engine's error for a failed pull, with advice how to fix it.
fn explain(why: &str, image: &str) -> String {
    let lower = why.to_lowercase();
    let registry = Reference::parse(image).registry().to_string();
    let any = |words: &[&str]| words.iter().any(|word| lower.contains(word));
    let advice = if any(&["toomanyrequests", "too many requests", "rate limit"]) {
        format!(
            "the rate limit of registry {registry} is reached; log in to it (`auth` in the task's \
             config, or docker login on the node) or try again later"
        )
    } else if any(&[
        "no basic auth credentials",
        "unauthorized",
        "authentication required",
        "incorrect username or password",
        "denied",
    ]) {
        format!(
            "registry {registry} refuses access: the image does not exist there, or it needs \
             other credentials (`auth` in the task's config, or docker login on the node)"
        )
    } else if any(&[
        "manifest unknown",
        "not found: manifest",
        "no such image",
        "repository does",
    ]) {
        format!("registry {registry} has no such image")
    } else if any(&[
        "no such host",
        "lookup ",
        "dial tcp",
        "timeout",
        "network is unreachable",
    ]) {
        format!("registry {registry} cannot be reached from this node")
    } else {
        return format!("Error response from daemon: {why}");
    };
    format!("Error response from daemon: {why} ({advice})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_tasks_with_the_same_credentials_share_a_pull() {
        let dir = tempfile::tempdir().unwrap();
        let tasks = tumen_env::TaskSet::new(tokio_util::sync::CancellationToken::new());
        let images = Images::open(dir.path(), crate::docker::EngineKind::Docker);
        let engine = Engine::new("unix:///nowhere", tasks);
        let puller = Puller::new(engine, tumen_env::Env::real().clock, Arc::new(images));
        let join = |credentials| {
            puller
                .join("i:1", Reference::parse("i:1"), credentials, UNPACK_MAX)
                .outcome
        };
        let anonymous = join(None);
        assert!(anonymous.ptr_eq(&join(None)));
        assert!(!anonymous.ptr_eq(&join(Some(Credentials::default()))));
    }

    #[test]
    fn errors_are_read_from_either_field() {
        for line in [
            r#"{"error": "no space"}"#,
            r#"{"errorDetail": {"message": "no space"}}"#,
        ] {
            let error = parse_line(line.as_bytes(), &mut Layers::default());
            assert_eq!(error, Err("no space".to_string()));
        }
    }

    /// The engine may send nothing while it unpacks the last layers.
    #[test]
    fn downloaded_layers_are_recognised() {
        let mut layers = Layers::default();
        let mut after = |line: &str| {
            parse_line(line.as_bytes(), &mut layers).unwrap();
            layers.are_downloaded()
        };
        assert!(!after(
            r#"{"status": "Pulling from library/redis", "id": ""}"#
        ));
        assert!(after(r#"{"status": "Already exists", "id": "a"}"#));
        assert!(!after(r#"{"status": "Pulling fs layer", "id": "b"}"#));
        let half =
            r#"{"status": "Downloading", "id": "b", "progressDetail": {"current": 1, "total": 2}}"#;
        assert!(!after(half));
        assert!(after(r#"{"status": "Download complete", "id": "b"}"#));
    }

    #[test]
    fn errors_contain_advice() {
        for (why, advice) in [
            (
                "toomanyrequests: You have reached your pull rate limit.",
                "the rate limit of",
            ),
            (
                "Head https://x: no basic auth credentials",
                "refuses access",
            ),
            (
                "manifest for a:1 not found: manifest unknown",
                "has no such image",
            ),
            (
                "dial tcp: lookup registry-1.docker.io: no such host",
                "cannot be reached",
            ),
        ] {
            let message = explain(why, "h:5000/a:1");
            assert!(
                message.contains(why) && message.contains(advice),
                "{message}"
            );
            assert!(message.contains("h:5000"));
        }
        assert_eq!(explain("odd", "a"), "Error response from daemon: odd");
    }

    #[test]
    fn progress_adds_up_over_layers() {
        let mut layers = Layers::default();
        for line in [
            r#"{"status":"Pulling from library/redis","id":"7"}"#,
            r#"{"status":"Downloading","id":"a","progressDetail":{"current":1048576,"total":2097152}}"#,
            r#"{"status":"Already exists","id":"b"}"#,
            "",
            "no json",
        ] {
            parse_line(line.as_bytes(), &mut layers).unwrap();
        }
        assert_eq!(layers.summary(), "1 of 3 layers, 1.0 of 2.0 MiB");
        let error = br#"{"errorDetail":{"message":"x"},"error":"x"}"#;
        assert_eq!(parse_line(error, &mut layers), Err("x".to_string()));
    }
}
