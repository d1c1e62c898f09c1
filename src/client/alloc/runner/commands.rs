//! Handles the commands for an allocation: updates by the servers and requests of users.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use crate::task::runner::TaskCommand;
use tumen_model::Allocation;

use super::report::DISCONNECTED;
use super::{AllocCommand, AllocRunner, CommandReply};

pub(super) const NOT_RUNNING: &str = "Task not running";

impl AllocRunner {
    pub(super) fn handle_command(&mut self, command: AllocCommand) {
        match command {
            AllocCommand::Update(alloc) => {
                self.report_forgotten(&alloc);
                if alloc.task_group().is_some() {
                    if alloc.deployment_id != self.record.alloc.deployment_id {
                        // A new deployment needs a new health result.
                        (self.record.healthy, self.health) = (None, None);
                    }
                    self.record.alloc = alloc.clone();
                    for name in self.task_commands.keys().cloned().collect::<Vec<_>>() {
                        self.send(&name, TaskCommand::Update(alloc.clone()));
                    }
                }
                self.record.stopping |= alloc.is_server_terminal();
            }
            AllocCommand::Confirm => self.confirmed = true,
            AllocCommand::ReportAgain => self.last_update = None,
            AllocCommand::Stop => self.record.stopping = true,
            AllocCommand::Disconnected(duration) => self.stop_disconnected(duration),
            AllocCommand::Restart { task, all, reply } => self.request_restart(task, all, reply),
            AllocCommand::Signal {
                task,
                signal,
                reply,
            } => self.signal(task, signal, reply),
        }
    }

    /// Reports again what the servers have lost, because they restored an older snapshot.
    fn report_forgotten(&mut self, listed: &Allocation) {
        let reported = self.last_update.as_ref();
        let Some(reported) = reported.filter(|_| self.context.alloc_sync.has_delivered(listed.id))
        else {
            return;
        };
        let health = listed.deployment_health.and_then(|h| h.healthy);
        if reported.task_states != listed.task_states {
            (self.last_update, self.registered) = (None, None);
        } else if reported.healthy.is_some() && health.is_none() {
            self.last_update = None;
        }
    }

    /// Stops without a shutdown delay: the servers start a replacement after a fixed time.
    fn stop_disconnected(&mut self, duration: Duration) {
        if self.record.stopping {
            return;
        }
        let text = format!("No server has responded for {duration:?} (stop_on_client_after)");
        self.add_event_to_all(DISCONNECTED, &text);
        self.record.stopping = true;
        self.kill_at = Some(self.now());
    }

    fn signal(&mut self, task: Option<String>, signal: String, reply: CommandReply) {
        let tasks = match self.running_tasks(task.as_deref()) {
            Ok(tasks) => tasks,
            Err(reason) => return respond(reply, Err(reason)),
        };
        self.send_to_all(&tasks, reply, |reply| TaskCommand::Signal {
            signal: signal.clone(),
            reason: "User requested signal".to_string(),
            reply,
        });
    }

    /// `task`, or all tasks; only those that run. None is an error.
    pub(super) fn running_tasks(&self, task: Option<&str>) -> Result<Vec<String>, String> {
        let mut names = self.task_names(task)?;
        names.retain(|name| self.is_running(name));
        if names.is_empty() {
            return Err(NOT_RUNNING.to_string());
        }
        Ok(names)
    }

    /// Sends a command to tasks. Replies once all have replied, with the first error.
    pub(super) fn send_to_all(
        &mut self,
        tasks: &[String],
        reply: CommandReply,
        command: impl Fn(CommandReply) -> TaskCommand,
    ) {
        let mut replies = Vec::new();
        for name in tasks {
            let (task_reply, replied) = oneshot::channel();
            self.send(name, command(task_reply));
            replies.push(replied);
        }
        self.tasks.spawn("task replies", async move {
            let mut result = Ok(());
            for replied in replies {
                let one = replied
                    .await
                    .unwrap_or_else(|_| Err(NOT_RUNNING.to_string()));
                result = result.and(one);
            }
            respond(reply, result);
        });
    }

    /// `task`, if the group has it; without one, all tasks of the group.
    pub(super) fn task_names(&self, task: Option<&str>) -> Result<Vec<String>, String> {
        match task {
            Some(name) if self.group().task(name).is_some() => Ok(vec![name.to_string()]),
            Some(name) => Err(format!("Could not find task runner for task: {name}")),
            None => Ok(self.group().tasks.iter().map(|t| t.name.clone()).collect()),
        }
    }
}

/// Refuses the commands that are still queued when the runner has ended.
pub(super) fn refuse_rest(commands: &mut mpsc::Receiver<AllocCommand>) {
    commands.close();
    while let Ok(command) = commands.try_recv() {
        match command {
            AllocCommand::Restart { reply, .. } | AllocCommand::Signal { reply, .. } => {
                respond(reply, Err(NOT_RUNNING.to_string()));
            }
            AllocCommand::Update(_)
            | AllocCommand::Confirm
            | AllocCommand::ReportAgain
            | AllocCommand::Stop
            | AllocCommand::Disconnected(_) => {}
        }
    }
}

/// Sends a result to the requester, which may have gone away.
pub(super) fn respond(reply: CommandReply, result: Result<(), String>) {
    reply.send(result).unwrap_or_default();
}
