//! Tokens, policies and roles.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

use crate::acl as dto;
use crate::time::Rfc3339Time;
use tumen_auth::policy::{self, Policy};
use tumen_model::acl::access::Capability;
use tumen_model::acl::{AclPolicy, AclRole, AclToken, OneTimeToken};

/// A hash of texts that users can set, by which clients notice changes.
pub(super) fn hash<'t>(texts: impl IntoIterator<Item = &'t str>) -> Option<String> {
    let mut hash = Sha256::new();
    for text in texts {
        hash.update(text.as_bytes());
        hash.update([0]);
    }
    Some(STANDARD.encode(hash.finalize()))
}

/// A token with its secret.
pub fn acl_token(token: &AclToken) -> dto::AclToken {
    let expires = token.expires;
    let ttl = expires.is_set().then(|| expires.since(token.create_time));
    dto::AclToken {
        expiration_ttl: Some(ttl.unwrap_or_default()),
        // It stays sealed if its root key is lost.
        secret_id: Some(match token.sealed {
            Some(_) => String::new(),
            None => token.secret.0.to_string(),
        }),
        ..acl_token_stub(token)
    }
}

/// A token without its secret.
pub fn acl_token_stub(token: &AclToken) -> dto::AclToken {
    let kind = if token.management {
        "management"
    } else {
        "client"
    };
    let roles = token.roles.iter().map(|role| dto::AclTokenRole {
        id: role.id.to_string(),
        name: role.name.clone(),
    });
    let roles: Vec<_> = roles.collect();
    let texts = [token.name.as_str(), kind].into_iter();
    let texts = texts.chain(token.policies.iter().map(String::as_str));
    dto::AclToken {
        expiration_ttl: None,
        accessor_id: token.accessor.to_string(),
        secret_id: None,
        name: token.name.clone(),
        kind: kind.to_string(),
        policies: token.policies.clone(),
        hash: hash(texts.chain(roles.iter().map(|role| role.id.as_str()))),
        roles,
        global: token.global,
        create_time: Rfc3339Time(token.create_time),
        expiration_time: Rfc3339Time::or_null(token.expires),
        create_index: token.create_index,
        modify_index: token.modify_index,
    }
}

/// What a request without a token has instead.
pub fn anonymous_token() -> dto::AclToken {
    dto::AclToken {
        expiration_ttl: Some(Default::default()),
        accessor_id: "anonymous".to_string(),
        secret_id: Some(String::new()),
        name: "Anonymous Token".to_string(),
        kind: "client".to_string(),
        policies: vec!["anonymous".to_string()],
        ..dto::AclToken::default()
    }
}

/// A policy without its rules.
pub fn acl_policy_stub(policy: &AclPolicy) -> dto::AclPolicy {
    let job_acl = policy.workload.as_ref().map(|workload| dto::JobAcl {
        group: workload.group.clone(),
        job_id: workload.job.clone(),
        namespace: workload.namespace.to_string(),
        task: workload.task.clone(),
    });
    dto::AclPolicy {
        create_index: policy.create_index,
        description: policy.description.clone(),
        hash: hash([&*policy.name, &*policy.description, &*policy.rules]),
        job_acl,
        modify_index: policy.modify_index,
        name: policy.name.clone(),
        rules: String::new(),
        rules_json: None,
    }
}

/// A policy with its rules.
pub fn acl_policy(policy: &AclPolicy) -> dto::AclPolicy {
    let parsed = Policy::parse(&policy.rules).unwrap_or_default();
    dto::AclPolicy {
        rules: policy.rules.clone(),
        rules_json: Some(rules(&parsed, &policy.rules)),
        ..acl_policy_stub(policy)
    }
}

fn names<C: Copy>(capabilities: &[C], name: fn(C) -> &'static str) -> Vec<String> {
    capabilities.iter().map(|c| name(*c).to_string()).collect()
}

fn rules(policy: &Policy, text: &str) -> dto::RulesJson {
    let grade = |grade: Option<policy::Grade>| {
        grade.map(|grade| dto::Grade {
            policy: grade.as_str().to_string(),
        })
    };
    dto::RulesJson {
        agent: grade(policy.agent),
        extra_keys_hcl: None,
        host_volumes: labelled(&policy.host_volumes, |c| c.as_str()),
        namespaces: policy.namespaces.iter().map(namespace).collect(),
        node: grade(policy.node),
        node_pools: labelled(&policy.node_pools, |c| c.as_str()),
        operator: grade(policy.operator),
        plugin: grade(policy.plugin),
        quota: grade(policy.quota),
        raw: text.to_string(),
        sentinel: None,
    }
}

fn labelled<C: Copy>(rules: &[policy::Rule<C>], name: fn(C) -> &'static str) -> Vec<dto::Rule> {
    let rules = rules.iter().map(|rule| dto::Rule {
        capabilities: names(&rule.capabilities, name),
        name: rule.name.clone(),
        policy: rule.policy.clone(),
    });
    rules.collect()
}

fn namespace(rule: &policy::Rule<Capability>) -> dto::NamespaceRule {
    let paths = rule.variables.iter().map(|path| dto::PathRule {
        capabilities: names(&path.capabilities, |c| c.as_str()),
        path_spec: path.path.clone(),
    });
    let paths: Vec<_> = paths.collect();
    dto::NamespaceRule {
        capabilities: names(&rule.capabilities, |c| c.as_str()),
        name: rule.name.clone(),
        policy: rule.policy.clone(),
        variables: (!paths.is_empty()).then_some(dto::VariablesRule { paths }),
    }
}

pub fn acl_role(role: &AclRole) -> dto::AclRole {
    let texts = [role.name.as_str(), &role.description].into_iter();
    let policies = role.policies.iter();
    dto::AclRole {
        create_index: role.create_index,
        description: role.description.clone(),
        hash: hash(texts.chain(policies.clone().map(String::as_str))),
        id: role.id.to_string(),
        modify_index: role.modify_index,
        name: role.name.clone(),
        policies: policies
            .map(|name| dto::AclRolePolicy { name: name.clone() })
            .collect(),
    }
}

pub fn one_time_token(token: &OneTimeToken) -> dto::OneTimeToken {
    dto::OneTimeToken {
        accessor_id: token.accessor.to_string(),
        create_index: token.create_index,
        expires_at: Rfc3339Time(token.expires),
        modify_index: token.modify_index,
        one_time_secret_id: token.secret.0.to_string(),
    }
}
