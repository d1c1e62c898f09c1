//! Claims of sticky volumes.

use std::sync::Arc;

use super::{ApplyResult, Txn};
use crate::command::{ChangeError, ChangeResult};
use crate::key::{Key, Table};
use crate::tables::job::JobRow;
use tumen_model::operation::DeleteVolumeClaim;
use tumen_model::volume::VolumeClaim;
use tumen_model::{Allocation, JobKey, NodeId};

impl Txn<'_> {
    /// Binds the sticky volumes of a new allocation to its name. A system job needs no claims: it
    /// runs on every node.
    pub(super) fn claim_volumes(&mut self, alloc: &Allocation) {
        let volumes = alloc.task_group().map_or(&[][..], |group| &group.volumes);
        let mut sticky = volumes.iter().filter(|volume| volume.sticky).peekable();
        let index = alloc.index().filter(|_| !alloc.job.spec.kind.is_system());
        let (key, node) = (alloc.job_key(), self.t.nodes.get(alloc.node_id));
        let (Some(index), Some(_), Some(row), Some(node)) =
            (index, sticky.peek(), self.t.jobs.row(&key), node)
        else {
            return;
        };
        let mut row = (**row).clone();
        for volume in sticky {
            let name = volume.source_of(Some(index));
            let new = VolumeClaim {
                id: VolumeClaim::id(&key, &alloc.group, index, &name, self.index),
                job: key.clone(),
                group: alloc.group.clone(),
                index,
                volume_id: node.created_volume(&name),
                volume: name,
                node: node.id,
                alloc: alloc.id,
                create_index: self.index,
                modify_index: self.index,
            };
            let is_same = |known: &&mut VolumeClaim| {
                (&known.group, known.index, &known.volume) == (&new.group, index, &new.volume)
            };
            match row.volume_claims.iter_mut().find(is_same) {
                Some(known) => {
                    let (id, create_index) = (known.id, known.create_index);
                    *known = VolumeClaim {
                        id,
                        create_index,
                        ..new
                    };
                }
                None => row.volume_claims.push(new),
            }
        }
        self.put_job(&key, row);
    }

    /// Deletes a claim. An allocation that waits for the volume can then be placed on any node.
    pub(super) fn delete_volume_claim(&mut self, op: &DeleteVolumeClaim) -> ApplyResult {
        let has = |claims: &[VolumeClaim]| claims.iter().any(|claim| claim.id == op.id);
        let owns = |(key, row): &(&JobKey, &Arc<JobRow>)| {
            key.namespace == op.namespace && has(&row.volume_claims)
        };
        let found = self.t.jobs.rows().find(owns);
        let found = found.map(|(key, row)| (key.clone(), (**row).clone()));
        let (key, mut row) = found.ok_or(ChangeError::NoSuchVolumeClaim)?;
        row.volume_claims.retain(|claim| claim.id != op.id);
        self.put_job(&key, row);
        let nodes: Vec<NodeId> = self.t.nodes.rows().map(|node| node.id).collect();
        nodes.into_iter().for_each(|node| self.capacity_freed(node));
        self.touch(Key::Table(Table::Nodes));
        Ok(ChangeResult::Done { evals: Vec::new() })
    }
}
