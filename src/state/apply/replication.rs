//! Stores what is copied from the authoritative region.
//!
//! That region has checked it. The checks of single writes would refuse valid copies, such as a role
//! whose policy was deleted since.

use super::{ApplyResult, Txn};
use crate::acl_command::AclGarbage;
use crate::command::ChangeResult;
use crate::key::{Key, Table};
use tumen_model::Index;
use tumen_model::cluster::replication::Replicated;

impl Txn<'_> {
    pub(super) fn replicate(&mut self, put: &Replicated, delete: &AclGarbage) -> ApplyResult {
        self.delete_acl(delete)?;
        let (acl, index) = (&mut self.t.acl, self.index);
        let indexes = |created: Option<Index>| (created.unwrap_or(index), index);
        for mut token in put.tokens.iter().cloned() {
            let created = acl.token(token.accessor).map(|known| known.create_index);
            (token.create_index, token.modify_index) = indexes(created);
            if let Some(same_secret) = acl.token_with_digest(token.digest()) {
                acl.remove_token(same_secret.accessor);
            }
            acl.put_token(token);
        }
        for mut policy in put.policies.iter().cloned() {
            let created = acl.policy(&policy.name).map(|known| known.create_index);
            (policy.create_index, policy.modify_index) = indexes(created);
            acl.put_policy(policy);
        }
        for mut role in put.roles.iter().cloned() {
            let created = acl.role(role.id).map(|known| known.create_index);
            (role.create_index, role.modify_index) = indexes(created);
            acl.put_role(role);
        }
        for mut method in put.auth_methods.iter().cloned() {
            let created = acl
                .auth_method(&method.name)
                .map(|known| known.create_index);
            (method.create_index, method.modify_index) = indexes(created);
            acl.put_auth_method(method);
        }
        for mut rule in put.binding_rules.iter().cloned() {
            let created = acl.binding_rule(rule.id).map(|known| known.create_index);
            (rule.create_index, rule.modify_index) = indexes(created);
            acl.put_binding_rule(rule);
        }
        self.touch(Key::Table(Table::Acl));
        for pool in &put.pools {
            self.upsert_pool(pool)?;
        }
        for namespace in &put.namespaces {
            self.store_namespace(namespace);
            self.touch(Key::Table(Table::Namespaces));
        }
        Ok(ChangeResult::Done { evals: Vec::new() })
    }
}
