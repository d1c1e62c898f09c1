//! The resources that a task may use.

use super::*;
use tumen_drivers::TaskResources;
use tumen_model::scheduling::resources::AllocatedTask;

/// Without memory oversubscription the scheduler grants less than the job asks for.
#[test]
fn a_task_gets_what_the_scheduler_granted() {
    let mut alloc = alloc(1, "service", json!({}));
    let task = &mut Arc::make_mut(&mut alloc.job).spec.groups[0].tasks[0];
    task.resources.memory_max_mb = 512;
    let task = task.clone();
    let granted = AllocatedTask {
        cpu_mhz: 50,
        memory_mb: 64,
        memory_max_mb: 0,
        ..AllocatedTask::default()
    };
    let resources = Arc::make_mut(&mut alloc.resources);
    resources.tasks.insert(task.name.clone(), granted);
    let resources = TaskResources::granted(&alloc, &task);
    let expected = TaskResources {
        cpu_mhz: 50,
        memory_mb: 64,
        memory_max_mb: 0,
    };
    assert_eq!(resources, expected);
}

/// Threat: root-task
#[tokio::test(start_paused = true)]
async fn a_task_does_not_start_as_a_denied_user() {
    let node = TestNode::new(61);
    let (_client, _token) = node.start_client().await;
    let mut web = alloc(1, "service", json!({}));
    Arc::make_mut(&mut web.job).spec.groups[0].tasks[0].user = "root".to_string();
    node.servers.place(web.clone());
    let refused = |e: &tumen_model::TaskEvent| e.message.contains("user.denylist");
    node.until_event(&web, "it is refused", refused).await;
    node.until(web.id, AllocClientStatus::Failed).await;
}
