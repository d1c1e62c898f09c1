//! Streams log files and other files of an allocation, and follows them while they grow.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;

use super::{Output, file_index, file_name};
use tumen_env::files::alloc_dir::AllocDir;
use tumen_env::files::alloc_fs::{FsError, RootedPath};
use tumen_env::{AllocFs, Clock};
use tumen_rpc::node::{FrameStream, NodeError, StreamFrame, StreamOrigin};

/// The maximum size of the data in one frame.
const FRAME_BYTES_MAX: usize = 64 << 10;
/// The maximum number of frames that wait for a slow client.
const FRAMES_WAITING_MAX: usize = 8;
/// How often a followed file is checked for new data.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The allocation to read from.
#[derive(Clone)]
pub struct LogReader {
    pub fs: Arc<dyn AllocFs>,
    pub clock: Arc<dyn Clock>,
    /// The allocation's directory.
    pub root: AllocDir,
}

impl LogReader {
    /// A path below the allocation's directory. No link is followed there: a task could lead the agent
    /// to the secrets of another one, also while a file is read.
    fn at(&self, path: &str) -> Result<RootedPath, FsError> {
        self.root.at(path)
    }
}

/// Streams the output of a task over all its log files. Without `follow` it ends at the current
/// end.
///
/// The caller spawns the returned future, which ends when the receiver is dropped.
pub fn stream_logs(
    reader: LogReader,
    task: String,
    output: Output,
    from: StreamOrigin,
    follow: bool,
) -> (impl Future<Output = ()> + Send + 'static, FrameStream) {
    let (sender, receiver) = mpsc::channel(FRAMES_WAITING_MAX);
    let run = async move {
        let log = Log { task, output };
        let mut streamer = FileStreamer::new(reader, sender, follow);
        let result = streamer.logs(&log, from).await;
        streamer.end(result).await;
    };
    (run, receiver)
}

/// Streams one file. `path` is relative to the allocation's directory, without links.
pub fn stream_file(
    reader: LogReader,
    path: String,
    from: StreamOrigin,
    follow: bool,
) -> (impl Future<Output = ()> + Send + 'static, FrameStream) {
    let (sender, receiver) = mpsc::channel(FRAMES_WAITING_MAX);
    let run = async move {
        let mut streamer = FileStreamer::new(reader, sender, follow);
        let result = streamer.file(path, from).await;
        streamer.end(result).await;
    };
    (run, receiver)
}

struct Log {
    task: String,
    output: Output,
}

impl Log {
    fn path(&self, index: u64) -> String {
        format!("alloc/logs/{}", file_name(&self.task, self.output, index))
    }
}

/// Why a stream ended early.
enum Stop {
    /// The client has closed the stream.
    Closed,
    Failed(NodeError),
}

impl std::convert::From<FsError> for Stop {
    fn from(error: FsError) -> Self {
        let message = match &error {
            FsError::NotFound(path) => format!("{path}: no such file or directory"),
            FsError::Escapes(_) => error.to_string(),
            FsError::Io { source, .. } => format!("{error}: {source}"),
        };
        Self::Failed(match error {
            FsError::NotFound(_) => NodeError::NotFound(message),
            FsError::Escapes(_) => NodeError::BadRequest(message),
            FsError::Io { .. } => NodeError::Failed(message),
        })
    }
}

/// Sends the content of files as frames.
struct FileStreamer {
    reader: LogReader,
    sender: mpsc::Sender<Result<StreamFrame, NodeError>>,
    follow: bool,
    /// The current file and the position in it.
    path: String,
    offset: u64,
}

impl FileStreamer {
    fn new(
        reader: LogReader,
        sender: mpsc::Sender<Result<StreamFrame, NodeError>>,
        follow: bool,
    ) -> Self {
        Self {
            reader,
            sender,
            follow,
            path: String::new(),
            offset: 0,
        }
    }

    async fn end(&self, result: Result<(), Stop>) {
        if let Err(Stop::Failed(error)) = result
            && self.sender.send(Err(error)).await.is_err()
        {
            tracing::debug!(target: "logs", "stream closed before its error was sent");
        }
    }

    async fn file(&mut self, path: String, from: StreamOrigin) -> Result<(), Stop> {
        self.path = path;
        let size = self.size().await?.ok_or_else(|| self.gone())?;
        self.offset = match from {
            StreamOrigin::Start(after) => after,
            StreamOrigin::End(before) => size.saturating_sub(before),
        };
        loop {
            self.send_rest().await?;
            if !self.follow {
                return Ok(());
            }
            self.pause().await?;
            match self.size().await? {
                None => return self.event("file deleted").await,
                Some(size) => self.restart_if_truncated(size).await?,
            }
        }
    }

    async fn logs(&mut self, log: &Log, from: StreamOrigin) -> Result<(), Stop> {
        let mut from = from;
        let mut index = loop {
            let files = self.files(log).await?;
            if let Some((index, offset)) = start(&files, from) {
                self.offset = offset;
                break index;
            }
            if !self.follow {
                return Ok(());
            }
            // Everything that is written from now on is new.
            from = StreamOrigin::Start(0);
            self.pause().await?;
        };
        loop {
            self.path = log.path(index);
            self.send_rest().await?;
            // A later file was created after the last byte of this one was written, so one more
            // read gets the rest of this one.
            let files = self.files(log).await?;
            match files.iter().find(|(i, _)| *i > index) {
                Some((next, _)) => {
                    self.send_rest().await?;
                    (index, self.offset) = (*next, 0);
                }
                None if !self.follow => return Ok(()),
                None => {
                    let size = files.iter().find(|(i, _)| *i == index).map(|(_, s)| *s);
                    self.restart_if_truncated(size.unwrap_or(self.offset))
                        .await?;
                    self.pause().await?;
                }
            }
        }
    }

    /// The log's files with their sizes, by index.
    async fn files(&self, log: &Log) -> Result<Vec<(u64, u64)>, Stop> {
        let dir = self.reader.at("alloc/logs")?;
        let mut files: Vec<(u64, u64)> = self
            .reader
            .fs
            .list(&dir)
            .await?
            .iter()
            .filter_map(|f| Some((file_index(&log.task, log.output, &f.name)?, f.size)))
            .collect();
        files.sort_unstable();
        Ok(files)
    }

    async fn size(&self) -> Result<Option<u64>, Stop> {
        let path = self.reader.at(&self.path)?;
        match self.reader.fs.stat(&path).await {
            Ok(info) => Ok(Some(info.size)),
            Err(FsError::NotFound(_)) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Sends the rest of the file. A deleted file has none.
    async fn send_rest(&mut self) -> Result<(), Stop> {
        let path = self.reader.at(&self.path)?;
        loop {
            let read = self.reader.fs.read(&path, self.offset, FRAME_BYTES_MAX);
            let data = match read.await {
                Ok(data) if data.is_empty() => return Ok(()),
                Ok(data) => data,
                Err(FsError::NotFound(_)) => return Ok(()),
                Err(error) => return Err(error.into()),
            };
            self.offset += data.len() as u64;
            self.send(Bytes::from(data), "").await?;
        }
    }

    /// Starts again at the beginning if the file was truncated.
    async fn restart_if_truncated(&mut self, size: u64) -> Result<(), Stop> {
        if size < self.offset {
            self.offset = 0;
            self.event("file truncated").await?;
        }
        Ok(())
    }

    async fn event(&mut self, event: &str) -> Result<(), Stop> {
        self.send(Bytes::new(), event).await
    }

    async fn send(&mut self, data: Bytes, event: &str) -> Result<(), Stop> {
        let frame = StreamFrame {
            offset: self.offset,
            data,
            file: self.path.clone(),
            event: event.to_string(),
        };
        self.sender.send(Ok(frame)).await.map_err(|_| Stop::Closed)
    }

    async fn pause(&self) -> Result<(), Stop> {
        tokio::select! {
            biased;
            () = self.sender.closed() => Err(Stop::Closed),
            () = self.reader.clock.sleep(POLL_INTERVAL) => Ok(()),
        }
    }

    fn gone(&self) -> Stop {
        FsError::NotFound(self.path.clone()).into()
    }
}

/// The file and the offset in it at which a stream starts.
fn start(files: &[(u64, u64)], from: StreamOrigin) -> Option<(u64, u64)> {
    let (last, _) = files.last()?;
    match from {
        StreamOrigin::Start(after) => {
            let mut skip = after;
            for (index, size) in files {
                if skip < *size || index == last {
                    return Some((*index, skip.min(*size)));
                }
                skip -= size;
            }
        }
        // Nomad starts with what is in the last file.
        StreamOrigin::End(0) => return Some((*last, 0)),
        StreamOrigin::End(before) => {
            let mut back = before;
            for (index, size) in files.iter().rev() {
                if back <= *size {
                    return Some((*index, size - back));
                }
                back -= size;
            }
        }
    }
    files.first().map(|(index, _)| (*index, 0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tumen_env::Env;
    use tumen_env::real::RealAllocFs;

    struct Fixture {
        dir: tempfile::TempDir,
        reader: LogReader,
    }

    impl Fixture {
        fn new(files: &[(&str, &str)]) -> Self {
            let dir = tempfile::tempdir().unwrap();
            std::fs::create_dir_all(dir.path().join("alloc/logs")).unwrap();
            let reader = LogReader {
                fs: Arc::new(RealAllocFs),
                clock: Env::real().clock,
                root: AllocDir::unchecked(dir.path()),
            };
            let fixture = Self { dir, reader };
            for (name, text) in files {
                fixture.write(name, text);
            }
            fixture
        }

        fn write(&self, name: &str, text: &str) {
            std::fs::write(self.dir.path().join("alloc/logs").join(name), text).unwrap();
        }

        fn remove(&self, name: &str) {
            std::fs::remove_file(self.dir.path().join("alloc/logs").join(name)).unwrap();
        }

        fn logs(&self, from: StreamOrigin, follow: bool) -> FrameStream {
            let (run, frames) = stream_logs(
                self.reader.clone(),
                "web".to_string(),
                Output::Stdout,
                from,
                follow,
            );
            tokio::spawn(run);
            frames
        }
    }

    async fn all(mut frames: FrameStream) -> String {
        let mut text = String::new();
        while let Some(frame) = frames.recv().await {
            text.push_str(std::str::from_utf8(&frame.unwrap().data).unwrap());
        }
        text
    }

    async fn next(frames: &mut FrameStream) -> (String, u64, String, String) {
        let frame = frames.recv().await.unwrap().unwrap();
        let text = String::from_utf8(frame.data.to_vec()).unwrap();
        (frame.file, frame.offset, text, frame.event)
    }

    fn shown(file: &str, offset: u64, text: &str) -> (String, u64, String, String) {
        (
            format!("alloc/logs/{file}"),
            offset,
            text.to_string(),
            String::new(),
        )
    }

    #[tokio::test]
    async fn offsets_count_over_all_files() {
        let log = Fixture::new(&[
            ("web.stdout.9", "one\n"),
            ("web.stdout.10", "two\n"),
            ("web.stderr.0", "no\n"),
        ]);
        for (from, expected) in [
            (StreamOrigin::Start(0), "one\ntwo\n"),
            (StreamOrigin::Start(2), "e\ntwo\n"),
            (StreamOrigin::Start(4), "two\n"),
            (StreamOrigin::Start(99), ""),
            (StreamOrigin::End(0), "two\n"),
            (StreamOrigin::End(2), "o\n"),
            (StreamOrigin::End(5), "\ntwo\n"),
            (StreamOrigin::End(99), "one\ntwo\n"),
        ] {
            assert_eq!(all(log.logs(from, false)).await, expected, "{from:?}");
        }
    }

    #[tokio::test]
    async fn following_continues_after_rotation_and_deletion() {
        let log = Fixture::new(&[("web.stdout.0", "one\n")]);
        let mut frames = log.logs(StreamOrigin::Start(0), true);
        assert_eq!(next(&mut frames).await, shown("web.stdout.0", 4, "one\n"));
        log.write("web.stdout.0", "one\ntwo\n");
        assert_eq!(next(&mut frames).await, shown("web.stdout.0", 8, "two\n"));
        log.write("web.stdout.3", "six\n");
        log.remove("web.stdout.0");
        assert_eq!(next(&mut frames).await, shown("web.stdout.3", 4, "six\n"));
    }

    #[tokio::test]
    async fn following_waits_for_the_first_file() {
        let log = Fixture::new(&[]);
        assert_eq!(all(log.logs(StreamOrigin::Start(0), false)).await, "");
        let mut frames = log.logs(StreamOrigin::Start(0), true);
        log.write("web.stdout.0", "");
        log.write("web.stdout.1", "one\n");
        assert_eq!(next(&mut frames).await.0, "alloc/logs/web.stdout.1");
    }

    #[tokio::test]
    async fn a_truncated_file_is_read_again() {
        let log = Fixture::new(&[("x", "long text")]);
        let file = "alloc/logs/x".to_string();
        let (run, mut frames) = stream_file(log.reader.clone(), file, StreamOrigin::End(4), true);
        tokio::spawn(run);
        assert_eq!(next(&mut frames).await, shown("x", 9, "text"));
        log.write("x", "new");
        assert_eq!(next(&mut frames).await.3, "file truncated");
        assert_eq!(next(&mut frames).await, shown("x", 3, "new"));
        log.remove("x");
        assert_eq!(next(&mut frames).await.3, "file deleted");
        assert!(frames.recv().await.is_none());
    }

    #[tokio::test]
    async fn a_link_that_takes_the_place_of_a_file_or_directory_is_not_followed() {
        let log = Fixture::new(&[("web.stdout.0", "one\n")]);
        let at = |path: &str| log.dir.path().join(path);
        std::fs::create_dir_all(at("web/secrets")).unwrap();
        for file in ["x", "web.stdout.0"] {
            std::fs::write(at("web/secrets").join(file), "one\nsecret").unwrap();
        }
        log.write("x", "one\n");
        let (run, mut file) = stream_file(
            log.reader.clone(),
            "alloc/logs/x".to_string(),
            StreamOrigin::Start(0),
            true,
        );
        tokio::spawn(run);
        let mut logs = log.logs(StreamOrigin::Start(0), true);
        for frames in [&mut file, &mut logs] {
            assert_eq!(next(frames).await.2, "one\n");
        }
        std::fs::rename(at("alloc/logs"), at("alloc/moved")).unwrap();
        std::os::unix::fs::symlink("../web/secrets", at("alloc/logs")).unwrap();
        for mut frames in [file, logs] {
            // Between both steps the file was missing, which ends a stream, too.
            while let Some(frame) = frames.recv().await {
                assert_eq!(frame.map_or(Bytes::new(), |frame| frame.data), "");
            }
        }

        let log = Fixture::new(&[("x", "secret")]);
        let link = log.dir.path().join("alloc/logs/web.stdout.0");
        std::os::unix::fs::symlink("x", link).unwrap();
        let error = log.logs(StreamOrigin::Start(0), false).recv().await;
        let error = error.unwrap().unwrap_err().to_string();
        assert!(error.contains("link"), "{error}");
    }

    #[tokio::test]
    async fn missing_files_and_paths_outside_are_refused() {
        let log = Fixture::new(&[]);
        for (path, expected) in [("nope", "not found"), ("../../etc/passwd", "bad request")] {
            let (run, mut frames) = stream_file(
                log.reader.clone(),
                path.to_string(),
                StreamOrigin::Start(0),
                false,
            );
            tokio::spawn(run);
            let kind = match frames.recv().await.unwrap().unwrap_err() {
                NodeError::NotFound(_) => "not found",
                NodeError::BadRequest(_) => "bad request",
                NodeError::Failed(_) | NodeError::NoPath | NodeError::Denied(_) => "other",
            };
            assert_eq!(kind, expected);
        }
    }
}
