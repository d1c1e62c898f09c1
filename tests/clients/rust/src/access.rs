//! Policies and tokens.

use nomad_client_rs::acl::{
    AclPolicy, AclTokenType, CreateAclTokenRequest, ExchangeOneTimeTokenRequest, JobAcl,
    ListAclPoliciesOptions, ListAclTokensOptions, UpdateAclTokenRequest,
};
use nomad_client_rs::{Credential, NomadClient};

use crate::check::{default, only, refused, some};

const DENIED: &str = "403 Permission denied";

/// Leaves the policy `reader`.
pub fn policies(api: &NomadClient) {
    let reader = AclPolicy {
        name: some("reader"),
        rules: some("namespace \"default\" {\n  policy = \"read\"\n}\n"),
        ..default()
    };
    call!(api.write_acl_policy("reader", &reader));
    assert_eq!(call!(api.read_acl_policy("reader")).rules, reader.rules);

    let job = JobAcl {
        namespace: some("default"),
        job_id: some("web"),
        ..default()
    };
    let of_job = AclPolicy {
        name: some("web"),
        job_acl: Some(job),
        ..reader
    };
    call!(api.write_acl_policy("web", &of_job));
    let found = call!(api.read_acl_policy("web"));
    assert_eq!(found.job_acl.unwrap().job_id, some("web"));
    let listed = call!(api.list_acl_policies(&ListAclPoliciesOptions { prefix: some("w") }));
    assert_eq!(only(listed).create_index, found.create_index);
    call!(api.delete_acl_policy("web"));
    assert_eq!(
        refused(attempt!(api.read_acl_policy("web"))),
        "404 ACL policy not found"
    );
}

pub fn tokens(api: &NomadClient) {
    let policies = vec!["reader".to_owned()];
    let created = call!(api.create_acl_token(&CreateAclTokenRequest {
        name: some("first"),
        policies: policies.clone(),
        ..default()
    }));
    let accessor = created.accessor_id.clone().unwrap();
    assert_eq!(call!(api.read_acl_token(&accessor)), created);
    let credential = Credential::AclToken(created.secret_id.clone().unwrap());
    let reader = api.with_credential(credential).unwrap();
    assert_eq!(call!(reader.read_own_acl_token()), created);
    assert_eq!(
        refused(attempt!(reader.list_acl_tokens(&default()))),
        DENIED
    );

    let renamed = UpdateAclTokenRequest {
        accessor_id: accessor.clone(),
        name: some("second"),
        r#type: AclTokenType::Client,
        policies: policies.clone(),
    };
    assert_eq!(
        call!(api.update_acl_token(&accessor, &renamed)).secret_id,
        created.secret_id
    );
    let newest = ListAclTokensOptions {
        reverse: Some(true),
        per_page: Some(1),
        ..default()
    };
    let listed = only(call!(api.list_acl_tokens(&newest)));
    assert_eq!((listed.name, listed.secret_id), (some("second"), None));
    call!(api.delete_acl_token(&accessor));
    assert_eq!(refused(attempt!(reader.list_jobs(&default()))), DENIED);

    let short = call!(api.create_acl_token(&CreateAclTokenRequest {
        policies,
        expiration_ttl: Some(3_600_000_000_000),
        ..default()
    }));
    assert_eq!(short.expiration_ttl, some("1h0m0s"));
}

pub fn one_time_tokens(api: &NomadClient) {
    let once = call!(api.create_one_time_token()).one_time_token.unwrap();
    let exchange = ExchangeOneTimeTokenRequest {
        one_time_secret_id: once.one_time_secret_id.unwrap(),
    };
    let token = call!(api.exchange_one_time_token(&exchange)).token;
    assert_eq!(token.unwrap(), call!(api.read_own_acl_token()));
    assert_eq!(
        refused(attempt!(api.exchange_one_time_token(&exchange))),
        DENIED
    );
}
