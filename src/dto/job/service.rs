//! The JSON of services and their checks.

use std::collections::BTreeMap;

use super::{StringMap, Unused, list, serialize_only, string_map, strings};
use crate::convert::nanos;
use tumen_model::service::{self, AddressMode, CheckKind};

serialize_only! {
    pub struct Service<'a> {
        address: &'a str,
        address_mode: &'a str,
        canary_meta: StringMap<'a>,
        canary_tags: Option<&'a [String]>,
        checks: Option<Vec<Check<'a>>>,
        cluster: &'a str,
        connect: Option<serde_json::Value>,
        enable_tag_override: bool,
        identity: Unused,
        kind: &'a str,
        meta: StringMap<'a>,
        name: &'a str,
        namespace: &'a str,
        on_update: &'a str,
        port_label: &'a str,
        provider: &'a str,
        tagged_addresses: StringMap<'a>,
        tags: Option<&'a [String]>,
        task_name: &'a str,
        weights: Option<Weights>,
    }

    pub struct Check<'a> {
        address_mode: &'a str,
        args: Option<&'a [String]>,
        body: &'a str,
        check_restart: Option<CheckRestart>,
        command: &'a str,
        expose: bool,
        failures_before_critical: u32,
        failures_before_warning: u32,
        #[serde(rename = "GRPCService")]
        grpc_service: &'a str,
        #[serde(rename = "GRPCUseTLS")]
        grpc_use_tls: bool,
        header: Option<&'a BTreeMap<String, Vec<String>>>,
        initial_status: &'a str,
        interval: i64,
        method: &'a str,
        name: &'a str,
        notes: &'a str,
        on_update: &'a str,
        path: &'a str,
        port_label: &'a str,
        protocol: &'a str,
        success_before_passing: u32,
        #[serde(rename = "TLSServerName")]
        tls_server_name: &'a str,
        #[serde(rename = "TLSSkipVerify")]
        tls_skip_verify: bool,
        task_name: &'a str,
        timeout: i64,
        #[serde(rename = "Type")]
        kind: &'a str,
    }
}

#[derive(Clone, Debug, Default, PartialEq, serde::Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Weights {
    passing: u32,
    warning: u32,
}

#[derive(Clone, Debug, Default, PartialEq, serde::Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct CheckRestart {
    grace: i64,
    ignore_warnings: bool,
    limit: u32,
}

pub(super) fn service<'a>(service: &'a service::Service, namespace: &'a str) -> Service<'a> {
    let consul = &service.consul;
    Service {
        address: &service.address,
        address_mode: service.address_mode.as_str(),
        canary_meta: string_map(&service.canary_meta),
        canary_tags: strings(&service.canary_tags),
        checks: list(&service.checks, |c| check(c, service)),
        cluster: consul.cluster(),
        connect: serde_json::from_str(&consul.connect).ok(),
        enable_tag_override: consul.enable_tag_override,
        kind: &consul.kind,
        meta: string_map(&service.meta),
        name: &service.name,
        namespace,
        on_update: service.on_update.as_str(),
        port_label: &service.port,
        provider: consul.provider(),
        tagged_addresses: string_map(&consul.tagged_addresses),
        tags: strings(&service.tags),
        task_name: service.task.as_deref().unwrap_or_default(),
        weights: consul
            .weights
            .map(|(passing, warning)| Weights { passing, warning }),
        ..Service::default()
    }
}

fn check<'a>(check: &'a service::Check, service: &'a service::Service) -> Check<'a> {
    let common = Check {
        address_mode: match check.address_mode {
            AddressMode::Auto => "",
            other => other.as_str(),
        },
        check_restart: check.restart.map(|restart| CheckRestart {
            grace: nanos(restart.grace),
            ignore_warnings: restart.ignore_warnings,
            limit: restart.limit,
        }),
        interval: nanos(check.interval),
        name: &check.name,
        on_update: check.on_update.as_str(),
        failures_before_critical: check.thresholds.failures_before_critical,
        failures_before_warning: check.thresholds.failures_before_warning,
        success_before_passing: check.thresholds.success_before_passing,
        initial_status: check.initial_status.map_or("", |s| s.as_str()),
        notes: &check.notes,
        expose: check.expose,
        port_label: &check.port,
        task_name: service.task.as_deref().unwrap_or_default(),
        timeout: nanos(check.timeout),
        ..Check::default()
    };
    match &check.kind {
        CheckKind::Tcp => Check {
            kind: "tcp",
            ..common
        },
        CheckKind::Http {
            path,
            method,
            body,
            headers,
            tls,
            tls_skip_verify,
            tls_server_name,
        } => Check {
            body,
            header: (!headers.is_empty()).then_some(headers),
            method,
            path,
            protocol: if *tls { "https" } else { "" },
            tls_server_name,
            tls_skip_verify: *tls_skip_verify,
            kind: "http",
            ..common
        },
        CheckKind::Grpc(grpc) => Check {
            grpc_service: &grpc.service,
            grpc_use_tls: grpc.tls,
            tls_server_name: &grpc.tls_server_name,
            tls_skip_verify: grpc.tls_skip_verify,
            kind: "grpc",
            ..common
        },
        CheckKind::Script(script) => Check {
            command: &script.command,
            args: strings(&script.args),
            task_name: &script.task,
            kind: "script",
            ..common
        },
    }
}
