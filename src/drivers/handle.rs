//! The saved handle of a started task.

use serde::{Deserialize, Serialize};

use tumen_model::AllocId;

/// Everything that a driver needs to find a task again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskHandle {
    pub alloc: AllocId,
    pub task: String,
    /// When it was started, Unix nanoseconds.
    pub started_at: i64,
    pub logs: LogTarget,
    pub state: DriverState,
}

/// The log files for a task's output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogTarget {
    /// The path of `alloc/logs` on the host.
    pub dir: String,
    /// The beginning of all file names: the task's name.
    pub prefix: String,
    pub max_files: u32,
    pub max_file_bytes: u64,
    /// Whether the output is discarded.
    pub disabled: bool,
}

/// The part of a handle that only its driver reads. The variants are stored: only append new ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DriverState {
    Docker {
        container: String,
        /// The name of the image, for its reference count.
        image: String,
        tty: bool,
    },
    RawExec {
        /// The directory with the supervisor's files.
        dir: String,
        /// The pid of the supervisor.
        pid: i32,
        /// The start time of that process, because pids are reused.
        start_time: u64,
    },
    Mock {
        config: MockRun,
    },
}

/// How a mock task behaves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MockRun {
    /// When it ends by itself, Unix nanoseconds; 0: never.
    pub ends_at: i64,
    /// The time from a stop request to the exit, in nanoseconds.
    pub kill_after: u64,
    pub exit_code: i32,
    pub exit_signal: i32,
    pub exit_err: String,
    pub signal_error: String,
}

impl TaskHandle {
    /// The driver that started it.
    pub fn driver(&self) -> &'static str {
        match self.state {
            DriverState::Docker { .. } => "docker",
            DriverState::RawExec { .. } => "raw_exec",
            DriverState::Mock { .. } => "mock_driver",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn handle(state: DriverState) -> TaskHandle {
        TaskHandle {
            alloc: "00000000-0000-0000-0000-0000000000aa".parse().unwrap(),
            task: "web".to_string(),
            started_at: 1_795_372_958_861_147_890,
            logs: LogTarget {
                dir: "/d/alloc/logs".to_string(),
                prefix: "web".to_string(),
                max_files: 10,
                max_file_bytes: 10 << 20,
                disabled: false,
            },
            state,
        }
    }

    fn states() -> [DriverState; 3] {
        [
            DriverState::Docker {
                container: "c1".to_string(),
                image: "sha256:1".to_string(),
                tty: true,
            },
            DriverState::RawExec {
                dir: "/d/web".to_string(),
                pid: 7,
                start_time: 99,
            },
            DriverState::Mock {
                config: MockRun {
                    ends_at: 5,
                    kill_after: 6,
                    exit_code: 7,
                    exit_signal: 8,
                    exit_err: "e".to_string(),
                    signal_error: "s".to_string(),
                },
            },
        ]
    }

    /// Handles in format version 1, after a version byte. They must stay readable.
    #[test]
    fn handles_of_version_1_are_read() {
        let golden = include_str!("../../tests/golden/task_handle_v1.hex");
        let lines: Vec<&str> = golden.lines().collect();
        assert_eq!(lines.len(), states().len());
        for (line, state) in lines.iter().zip(states()) {
            let bytes: Vec<u8> = (0..line.len() / 2)
                .map(|i| u8::from_str_radix(&line[2 * i..2 * i + 2], 16).unwrap())
                .collect();
            let written = postcard::to_extend(&handle(state.clone()), vec![1]).unwrap();
            let shown: String = written.iter().map(|b| format!("{b:02x}")).collect();
            assert_eq!(&shown, line, "the format changed");
            let read: TaskHandle = postcard::from_bytes(&bytes[1..]).unwrap();
            assert_eq!(read, handle(state));
        }
    }
}
