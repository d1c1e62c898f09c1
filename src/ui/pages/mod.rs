//! The pages, with a file for each type of object.

mod alloc;
mod charts;
mod children;
mod deployment;
mod drain;
mod eval;
mod failed_orders;
mod files;
mod job;
mod job_actions;
mod job_logs;
mod node;
mod overview;
mod plan;
mod problems;
mod routes;
mod run;
mod servers;
mod service;
mod settings;
mod task;
mod terminal;
mod tokens;
mod topology;
mod variable;
mod versions;
mod why;

pub(super) use alloc::{alloc, allocs};
pub(super) use deployment::{deployment, deployments};
pub(super) use eval::{eval, evals};
pub(super) use files::files;
pub(super) use job::{address as job_address, job, jobs};
pub(super) use job_logs::job_logs;
pub(super) use node::{client, clients};
pub(super) use overview::overview;
pub(super) use run::{editor, run};
pub(super) use servers::servers;
pub(super) use service::{service, services};
pub(super) use settings::{namespaces, volumes};
pub(super) use terminal::terminal;
pub(super) use tokens::{created_token, tokens};
pub(super) use topology::topology;
pub(super) use variable::{variable, variables};
pub(super) use versions::versions;

use std::collections::BTreeSet;

use maud::{Markup, html};

use super::action::{Action, actions};
use super::command::Command;
use super::field::Field;
use super::source::Source;
use super::table::{Column, Table, number, paged, text};
use super::{PageError, View, bar, format, logs};
use tumen_dto::page::PageRequest;
use tumen_model::Namespace;

/// Parses an id from an address.
fn id_of<T: std::str::FromStr>(text: &str, noun: &str) -> Result<T, PageError> {
    text.parse()
        .map_err(|_| PageError::NotFound(format!("`{text}` is not a valid {noun} id.")))
}

/// The filter form of a list: a text field, and a selection of `statuses`. `namespaces` are those of
/// the listed objects; there is a selection if they differ.
fn filter<'n>(
    address: &str,
    request: &PageRequest,
    statuses: &[&str],
    namespaces: impl IntoIterator<Item = &'n Namespace>,
) -> Markup {
    let chosen = request.text("status");
    let namespace = request.text("namespace");
    let mut namespaces: BTreeSet<&str> = namespaces.into_iter().map(Namespace::as_str).collect();
    if !namespace.is_empty() {
        namespaces.insert(namespace);
    }
    let has_choice = namespaces.len() > 1 || !namespace.is_empty();
    html! {
        form.filter action=(address) method="get" {
            input type="search" name="q" value=(request.text("q")) placeholder="Filter"
                aria-label="Filter by name" autocomplete="off" spellcheck="false";
            @if !statuses.is_empty() {
                select name="status" aria-label="Status" {
                    option value="" { "any status" }
                    @for status in statuses {
                        option value=(status) selected[*status == chosen] { (status) }
                    }
                }
            }
            @if has_choice {
                select name="namespace" aria-label="Namespace" {
                    option value="" { "any namespace" }
                    @for one in namespaces {
                        option value=(one) selected[one == namespace] { (one) }
                    }
                }
            }
            button { "Filter" }
        }
    }
}

/// The namespace of the one object that a page shows.
fn namespace_of(request: &PageRequest) -> Namespace {
    match request.text("namespace") {
        "" => Namespace::default(),
        named => named.into(),
    }
}

/// Whether an object is in the chosen namespace.
fn is_chosen(request: &PageRequest, namespace: &Namespace) -> bool {
    ["", namespace.as_str()].contains(&request.text("namespace"))
}

/// Whether an item with these names and this status matches the filter.
fn passes(request: &PageRequest, names: &[&str], status: &str) -> bool {
    let words = request.text("q").to_lowercase();
    let chosen = request.text("status");
    (chosen.is_empty() || chosen == status)
        && names
            .iter()
            .any(|name| name.to_lowercase().contains(&words))
}
