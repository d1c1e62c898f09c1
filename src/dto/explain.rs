//! Adds details from the clients to explanations: the last log lines and failing checks.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use tumen_env::{Clock, timeout};
use tumen_model::scheduling::why::{
    AllocWhy, CheckWhy, LogTail, TaskWhy, Verdict, Why, logs_command,
};
use tumen_model::{Capability, Namespace, Purpose};
use tumen_rpc::api::{Api, ApiError, Body, Query, QueryResponse, read};
use tumen_rpc::node::{
    CheckStatus, NodeApi, NodeError, NodeRequest, NodeResponse, Nodes, StreamOpen, StreamOrigin,
};

/// How many bytes of a task's log are read.
const TAIL_BYTES: u64 = 4096;
/// How many of its last lines are shown.
const LINES_MAX: usize = 10;
/// How long one client may take for all requests about an allocation.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(3);

/// Performs a [`Read::Explain`] and queries the clients that run the allocations in it. If a client
/// does not respond, the explanation says so; that is not an error.
pub async fn explain(
    api: &dyn Api,
    nodes: &dyn Nodes,
    clock: &dyn Clock,
    query: Query,
) -> Result<QueryResponse, ApiError> {
    let stale = query.stale;
    let mut response = api.read(query).await?;
    if let Body::Why(Some(why)) = &mut response.body {
        add_client_details(why, api, nodes, clock, stale).await;
    }
    Ok(response)
}

async fn add_client_details(
    why: &mut Why,
    api: &dyn Api,
    nodes: &dyn Nodes,
    clock: &dyn Clock,
    stale: bool,
) {
    let namespace = &why.namespace;
    let failing = why.allocs.iter_mut().filter(|a| needs_client(a));
    let queries = failing.map(|alloc| async move {
        let client = client(api, nodes, (namespace, alloc), stale).await;
        let done = match client {
            Ok(client) => timeout(clock, CLIENT_TIMEOUT, query_client(alloc, &*client)).await,
            Err(reason) => {
                alloc.unreachable = reason;
                return;
            }
        };
        if done.is_err() {
            alloc.unreachable = format!(
                "the client on node {} did not respond within {} s",
                alloc.node_name,
                CLIENT_TIMEOUT.as_secs()
            );
        }
    });
    join_all(queries).await;
    // If a task wrote only to stdout, suggest the command that shows stdout.
    for alloc in &why.allocs {
        let stdout_only = |t: &&TaskWhy| t.log.as_ref().is_some_and(|log| log.stream == "stdout");
        for task in alloc.tasks.iter().filter(stdout_only) {
            let of = |stream| logs_command(alloc.id, &task.name, stream);
            let mut steps = why.next.iter_mut();
            if let Some(step) = steps.find(|step| step.command == of("stderr")) {
                step.command = of("stdout");
            }
        }
    }
}

/// Whether the client may know why the allocation does not run.
fn needs_client(alloc: &AllocWhy) -> bool {
    let reachable = !matches!(alloc.client_status.as_str(), "lost" | "unknown");
    let has_problem = matches!(alloc.verdict, Verdict::Broken | Verdict::Waiting);
    reachable && has_problem && !alloc.tasks.is_empty()
}

/// The client of an allocation, for a caller who may read its logs. The explanation of a node has no
/// namespace.
async fn client(
    api: &dyn Api,
    nodes: &dyn Nodes,
    (namespace, alloc): (&str, &AllocWhy),
    stale: bool,
) -> Result<Arc<dyn NodeApi>, String> {
    let id = alloc.node;
    let query = |purpose, read| Query {
        stale,
        purpose: Some(purpose),
        ..Query::now(read)
    };
    let mut namespace = Namespace::from(namespace);
    if namespace.as_str().is_empty() {
        let purpose = Purpose::Use(Capability::ReadLogs);
        let found = read::alloc(alloc.id).send(api, |read| query(purpose, read));
        if let Some(found) = found.await.map_err(|error| error.to_string())?.value {
            namespace = found.namespace.clone();
        }
    }
    let purpose = Purpose::UseIn(namespace, Capability::ReadLogs);
    let found = read::node(id).send(api, |read| query(purpose, read));
    match found.await.map(|reply| reply.value) {
        Ok(Some(node)) => Ok(nodes.node(id, node.rpc_addr)),
        Ok(None) => Err(format!("node {id} is not known")),
        Err(error) => Err(error.to_string()),
    }
}

async fn query_client(alloc: &mut AllocWhy, client: &dyn NodeApi) {
    if alloc.client_status == "running" {
        match client
            .request(NodeRequest::Checks { alloc: alloc.id })
            .await
        {
            Ok(NodeResponse::Checks(results)) => {
                let failing = results
                    .into_iter()
                    .filter(|c| c.status != CheckStatus::Success);
                alloc.checks = failing
                    .map(|c| CheckWhy {
                        service: c.service,
                        check: c.check,
                        status: c.status.as_str().to_string(),
                        output: c.output,
                        time: c.time,
                    })
                    .collect();
            }
            Ok(_) => alloc.unreachable = "the client sent an unexpected response".to_string(),
            Err(error) => alloc.unreachable = error.to_string(),
        }
    }
    let ran = |t: &TaskWhy| t.events.iter().any(|e| e.kind == "Started") || t.restarts > 0;
    let id = alloc.id;
    for task in alloc.tasks.iter_mut().filter(|t| t.troubled && ran(t)) {
        task.log = log(client, id, &task.name).await;
    }
}

/// The end of a task's stderr, or of its stdout if stderr is empty. `None` if it never ran.
async fn log(client: &dyn NodeApi, alloc: tumen_model::AllocId, task: &str) -> Option<LogTail> {
    let mut tail = LogTail::default();
    for (stream, stderr) in [("stderr", true), ("stdout", false)] {
        tail.stream = stream.to_string();
        let open = StreamOpen::Logs {
            alloc,
            task: task.to_string(),
            stderr,
            follow: false,
            from: StreamOrigin::End(TAIL_BYTES),
        };
        match read(client, open).await {
            Ok(lines) if lines.is_empty() => {}
            Ok(lines) => {
                tail.lines = lines;
                return Some(tail);
            }
            Err(NodeError::NotFound(_)) => return None,
            Err(error) => {
                tail.error = error.to_string();
                return Some(tail);
            }
        }
    }
    Some(tail)
}

async fn read(client: &dyn NodeApi, open: StreamOpen) -> Result<Vec<String>, NodeError> {
    let mut frames = client.stream(open).await?;
    let mut bytes = Vec::new();
    while let Some(frame) = frames.recv().await {
        bytes.extend_from_slice(&frame?.data);
    }
    Ok(last_lines(&bytes))
}

/// The last lines. If the text is longer than what was read, the first line is dropped, since it
/// may be incomplete.
fn last_lines(bytes: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(bytes);
    let cut = bytes.len() as u64 >= TAIL_BYTES;
    let lines: Vec<&str> = text.lines().skip(usize::from(cut)).collect();
    let skipped = lines.len().saturating_sub(LINES_MAX);
    let kept = lines.into_iter().skip(skipped);
    kept.map(|l| l.trim_end().to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_last_lines_are_shown() {
        assert!(last_lines(b"").is_empty());
        assert_eq!(last_lines(b"one\r\ntwo\n"), ["one", "two"]);
        let long: String = (0..1000).map(|n| format!("line {n}\n")).collect();
        let end = &long.as_bytes()[long.len() - TAIL_BYTES as usize..];
        let shown = last_lines(end);
        assert_eq!((shown.len(), &*shown[9]), (LINES_MAX, "line 999"));
        let one_line = vec![b'x'; TAIL_BYTES as usize];
        assert!(
            last_lines(&one_line).is_empty(),
            "the line may be incomplete"
        );
    }
}
