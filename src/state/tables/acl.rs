//! Tokens, policies and roles.

use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use tumen_model::Index;
use tumen_model::acl::access::Secret;
use tumen_model::acl::sign_in::{AuthMethod, BindingRule};
use tumen_model::acl::{AclPolicy, AclRole, AclToken, OneTimeToken};
use tumen_model::level::Since;

/// Everything about access control.
#[derive(Clone, Default)]
pub struct AclTables {
    tokens: OrdMap<Uuid, Arc<AclToken>>,
    by_digest: OrdMap<Secret, Uuid>,
    policies: OrdMap<String, Arc<AclPolicy>>,
    roles: OrdMap<Uuid, Arc<AclRole>>,
    one_time: OrdMap<Secret, OneTimeToken>,
    auth_methods: OrdMap<String, Arc<AuthMethod>>,
    binding_rules: OrdMap<Uuid, Arc<BindingRule>>,
    /// When the first token was created; 0: never.
    pub bootstrapped: Index,
    /// Whether the cluster enforces ACLs; `None`: they were never enabled.
    pub enabled: Option<bool>,
}

/// The rows of [`AclTables`] in a dump.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredAcl {
    pub tokens: Vec<AclToken>,
    pub policies: Vec<AclPolicy>,
    pub roles: Vec<AclRole>,
    pub one_time: Vec<OneTimeToken>,
    pub bootstrapped: Index,
    pub auth_methods: Vec<AuthMethod>,
    pub binding_rules: Vec<BindingRule>,
    #[serde(with = "Since::<6>")]
    pub enabled: Option<bool>,
}

impl AclTables {
    pub fn token(&self, accessor: Uuid) -> Option<&Arc<AclToken>> {
        self.tokens.get(&accessor)
    }

    pub fn token_with_secret(&self, secret: Secret) -> Option<&Arc<AclToken>> {
        self.token_with_digest(secret.digest())
    }

    pub(crate) fn token_with_digest(&self, digest: Secret) -> Option<&Arc<AclToken>> {
        self.token(*self.by_digest.get(&digest)?)
    }

    /// The root keys that encrypt the secrets of tokens and auth methods, once for each of these.
    pub fn sealing_keys(&self) -> impl Iterator<Item = Uuid> {
        let tokens = self.tokens().filter_map(|token| token.sealed.as_ref());
        let methods = self.auth_methods().filter_map(|m| m.sealed.as_ref());
        tokens.chain(methods).map(|sealed| sealed.key)
    }

    /// Every token, by accessor.
    pub fn tokens(&self) -> impl ExactSizeIterator<Item = &Arc<AclToken>> {
        self.tokens.values()
    }

    pub fn policy(&self, name: &str) -> Option<&Arc<AclPolicy>> {
        self.policies.get(name)
    }

    /// Every policy, by name.
    pub fn policies(&self) -> impl ExactSizeIterator<Item = &Arc<AclPolicy>> {
        self.policies.values()
    }

    pub fn role(&self, id: Uuid) -> Option<&Arc<AclRole>> {
        self.roles.get(&id)
    }

    pub fn role_named(&self, name: &str) -> Option<&Arc<AclRole>> {
        self.roles().find(|role| role.name == name)
    }

    /// Every role, by id.
    pub fn roles(&self) -> impl ExactSizeIterator<Item = &Arc<AclRole>> {
        self.roles.values()
    }

    pub fn one_time_token(&self, secret: Secret) -> Option<&OneTimeToken> {
        let sealed = self.one_time.get(&secret.digest());
        let plain = self.one_time.get(&secret);
        let sealed = sealed.filter(|token| token.sealed.is_some());
        sealed.or(plain.filter(|token| token.sealed.is_none()))
    }

    pub fn one_time_tokens(&self) -> impl Iterator<Item = &OneTimeToken> {
        self.one_time.values()
    }

    pub fn auth_method(&self, name: &str) -> Option<&Arc<AuthMethod>> {
        self.auth_methods.get(name)
    }

    /// Every auth method, by name.
    pub fn auth_methods(&self) -> impl Iterator<Item = &Arc<AuthMethod>> {
        self.auth_methods.values()
    }

    pub fn binding_rule(&self, id: Uuid) -> Option<&Arc<BindingRule>> {
        self.binding_rules.get(&id)
    }

    /// Every binding rule, by id.
    pub fn binding_rules(&self) -> impl Iterator<Item = &Arc<BindingRule>> {
        self.binding_rules.values()
    }

    pub(crate) fn put_token(&mut self, token: AclToken) {
        self.remove_token(token.accessor);
        self.by_digest.insert(token.digest(), token.accessor);
        self.tokens.insert(token.accessor, Arc::new(token));
    }

    pub(crate) fn remove_token(&mut self, accessor: Uuid) {
        if let Some(token) = self.tokens.remove(&accessor) {
            self.by_digest.remove(&token.digest());
        }
    }

    pub(crate) fn put_policy(&mut self, policy: AclPolicy) {
        self.policies.insert(policy.name.clone(), Arc::new(policy));
    }

    pub(crate) fn remove_policy(&mut self, name: &str) {
        self.policies.remove(name);
    }

    pub(crate) fn put_role(&mut self, role: AclRole) {
        self.roles.insert(role.id, Arc::new(role));
    }

    pub(crate) fn remove_role(&mut self, id: Uuid) {
        self.roles.remove(&id);
    }

    pub(crate) fn put_one_time(&mut self, token: OneTimeToken) {
        self.one_time.insert(token.secret, token);
    }

    pub(crate) fn remove_one_time(&mut self, secret: Secret) -> Option<OneTimeToken> {
        self.one_time.remove(&secret)
    }

    pub(crate) fn put_auth_method(&mut self, method: AuthMethod) {
        self.auth_methods
            .insert(method.name.clone(), Arc::new(method));
    }

    pub(crate) fn remove_auth_method(&mut self, name: &str) {
        self.auth_methods.remove(name);
    }

    pub(crate) fn put_binding_rule(&mut self, rule: BindingRule) {
        self.binding_rules.insert(rule.id, Arc::new(rule));
    }

    pub(crate) fn remove_binding_rule(&mut self, id: Uuid) {
        self.binding_rules.remove(&id);
    }

    pub(crate) fn stored(&self) -> StoredAcl {
        StoredAcl {
            tokens: self.tokens().map(|t| (**t).clone()).collect(),
            policies: self.policies().map(|p| (**p).clone()).collect(),
            roles: self.roles().map(|r| (**r).clone()).collect(),
            one_time: self.one_time_tokens().cloned().collect(),
            bootstrapped: self.bootstrapped,
            enabled: self.enabled,
            auth_methods: self.auth_methods().map(|m| (**m).clone()).collect(),
            binding_rules: self.binding_rules().map(|r| (**r).clone()).collect(),
        }
    }
}

impl From<StoredAcl> for AclTables {
    fn from(stored: StoredAcl) -> Self {
        let mut tables = Self {
            bootstrapped: stored.bootstrapped,
            enabled: stored.enabled,
            ..Self::default()
        };
        stored.tokens.into_iter().for_each(|t| tables.put_token(t));
        stored
            .policies
            .into_iter()
            .for_each(|p| tables.put_policy(p));
        stored.roles.into_iter().for_each(|r| tables.put_role(r));
        stored
            .one_time
            .into_iter()
            .for_each(|t| tables.put_one_time(t));
        for method in stored.auth_methods {
            tables.put_auth_method(method);
        }
        for rule in stored.binding_rules {
            tables.put_binding_rule(rule);
        }
        tables
    }
}
