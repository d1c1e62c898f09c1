//! Access control: tokens, policies, roles, and how users sign in.

use super::{ApplyResult, Txn};
use crate::acl_command::{AclChange, AclGarbage};
use crate::command::{ChangeError, ChangeResult};
use crate::key::{Key, Table};
use tumen_model::Index;
use tumen_model::acl::sign_in::{AuthMethod, BindingRule, SignInObjects};
use tumen_model::acl::{AclObjects, AclPolicy, AclRole, AclToken};

fn refuse(text: String) -> ApplyResult {
    Err(ChangeError::Acl(text))
}

fn written(objects: AclObjects) -> ApplyResult {
    Ok(ChangeResult::Acl(Box::new(objects)))
}

impl Txn<'_> {
    pub(super) fn change_acl(&mut self, change: &AclChange) -> ApplyResult {
        let result = match change {
            AclChange::Bootstrap { token, reset } => self.bootstrap_acl(token, *reset),
            AclChange::PutToken(token) => self.put_token(token),
            AclChange::PutPolicy(policy) => self.put_policy(policy),
            AclChange::PutRole(role) => self.put_role(role),
            AclChange::PutOneTimeToken(token) => {
                let mut token = token.clone();
                (token.create_index, token.modify_index) = (self.index, self.index);
                self.t.acl.put_one_time(token.clone());
                written(AclObjects::OneTimeToken(token))
            }
            AclChange::TakeOneTimeToken(secret) => {
                let taken = self.t.acl.remove_one_time(*secret);
                let token = taken.and_then(|taken| self.t.acl.token(taken.accessor));
                match token {
                    Some(token) => written(AclObjects::Token(Some((**token).clone()))),
                    None => Err(ChangeError::NoSuchToken),
                }
            }
            AclChange::Delete(garbage) => self.delete_acl(garbage),
            AclChange::PutAuthMethod(method) => self.put_auth_method(method),
            AclChange::PutBindingRule(rule) => self.put_binding_rule(rule),
            AclChange::SetEnabled(enabled) => self.set_acl_enabled(*enabled),
            AclChange::Reseal { tokens, methods } => self.reseal(tokens, methods),
        };
        if result.is_ok() {
            self.touch(Key::Table(Table::Acl));
        }
        result
    }

    /// Clients learn it with their allocations.
    fn set_acl_enabled(&mut self, enabled: bool) -> ApplyResult {
        if self.t.acl.enabled.replace(enabled) != Some(enabled) {
            let nodes: Vec<_> = self.t.nodes.rows().map(|node| node.id).collect();
            for node in nodes {
                self.touch(Key::ClientAllocs(node));
            }
        }
        written(AclObjects::Nothing)
    }

    fn reseal(&mut self, tokens: &[AclToken], methods: &[AuthMethod]) -> ApplyResult {
        let acl = &mut self.t.acl;
        for token in tokens {
            let known = acl.token(token.accessor);
            if known.is_some_and(|known| known.modify_index == token.modify_index) {
                acl.put_token(token.clone());
            }
        }
        for method in methods {
            let known = acl.auth_method(&method.name);
            if known.is_some_and(|known| known.modify_index == method.modify_index) {
                acl.put_auth_method(method.clone());
            }
        }
        written(AclObjects::Nothing)
    }

    fn bootstrap_acl(&mut self, token: &AclToken, reset: Index) -> ApplyResult {
        let before = self.t.acl.bootstrapped;
        if before != 0 && reset != before {
            return Err(ChangeError::AclBootstrapped(before));
        }
        let result = self.put_token(token)?;
        self.t.acl.bootstrapped = self.index;
        Ok(result)
    }

    fn put_token(&mut self, token: &AclToken) -> ApplyResult {
        let mut token = token.clone();
        let same_secret = self.t.acl.token_with_digest(token.digest());
        if same_secret.is_some_and(|other| other.accessor != token.accessor) {
            return refuse("another token has this secret".to_string());
        }
        match self.t.acl.token(token.accessor) {
            Some(_) if token.create_index == 0 => {
                return refuse("another token has this accessor".to_string());
            }
            Some(known) => token.create_index = known.create_index,
            None if token.create_index != 0 => return Err(ChangeError::NoSuchToken),
            None => token.create_index = self.index,
        }
        token.modify_index = self.index;
        self.t.acl.put_token(token.clone());
        written(AclObjects::Token(Some(token)))
    }

    fn put_policy(&mut self, policy: &AclPolicy) -> ApplyResult {
        let known = self.t.acl.policy(&policy.name);
        let policy = AclPolicy {
            create_index: known.map_or(self.index, |known| known.create_index),
            modify_index: self.index,
            ..policy.clone()
        };
        self.t.acl.put_policy(policy);
        written(AclObjects::Nothing)
    }

    fn put_role(&mut self, role: &AclRole) -> ApplyResult {
        let acl = &self.t.acl;
        if acl
            .role_named(&role.name)
            .is_some_and(|other| other.id != role.id)
        {
            return refuse(format!("role with name {} already exists", role.name));
        }
        if let Some(missing) = role.policies.iter().find(|name| acl.policy(name).is_none()) {
            return refuse(format!("cannot find policy {missing}"));
        }
        let known = acl.role(role.id);
        if known.is_none() && role.create_index != 0 {
            return refuse(format!("cannot find role {}", role.id));
        }
        let role = AclRole {
            create_index: known.map_or(self.index, |known| known.create_index),
            modify_index: self.index,
            ..role.clone()
        };
        self.t.acl.put_role(role.clone());
        written(AclObjects::Role(Some(role)))
    }

    fn put_auth_method(&mut self, method: &AuthMethod) -> ApplyResult {
        let acl = &self.t.acl;
        let other = acl.auth_methods().find(|other| {
            other.is_default && other.kind == method.kind && other.name != method.name
        });
        if let Some(other) = other.filter(|_| method.is_default) {
            return refuse(format!(
                "default auth method for type {} already exists: {}",
                method.kind.as_str(),
                other.name
            ));
        }
        let known = acl.auth_method(&method.name);
        let method = AuthMethod {
            create_index: known.map_or(self.index, |known| known.create_index),
            modify_index: self.index,
            ..method.clone()
        };
        self.t.acl.put_auth_method(method.clone());
        let shown = SignInObjects::Method(Some(Box::new(method.redacted())));
        written(AclObjects::SignIn(shown))
    }

    fn put_binding_rule(&mut self, rule: &BindingRule) -> ApplyResult {
        let acl = &self.t.acl;
        if acl.auth_method(&rule.method).is_none() {
            return refuse(format!("ACL auth method {} not found", rule.method));
        }
        let known = acl.binding_rule(rule.id);
        if known.is_none() && rule.create_index != 0 {
            return refuse(format!("cannot find binding rule {}", rule.id));
        }
        let rule = BindingRule {
            create_index: known.map_or(self.index, |known| known.create_index),
            modify_index: self.index,
            ..rule.clone()
        };
        self.t.acl.put_binding_rule(rule.clone());
        written(AclObjects::SignIn(SignInObjects::Rule(Some(rule))))
    }

    pub(super) fn delete_acl(&mut self, garbage: &AclGarbage) -> ApplyResult {
        let acl = &mut self.t.acl;
        garbage.tokens.iter().for_each(|id| acl.remove_token(*id));
        garbage
            .policies
            .iter()
            .for_each(|name| acl.remove_policy(name));
        garbage.roles.iter().for_each(|id| acl.remove_role(*id));
        for secret in &garbage.one_time {
            acl.remove_one_time(*secret);
        }
        for name in &garbage.auth_methods {
            acl.remove_auth_method(name);
        }
        for id in &garbage.binding_rules {
            acl.remove_binding_rule(*id);
        }
        written(AclObjects::Nothing)
    }
}
