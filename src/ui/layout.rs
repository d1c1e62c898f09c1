//! The layout that all pages share, and the static files.

use maud::{DOCTYPE, Markup, html};

use super::View;
use super::action::DONE;
use super::format::encoded;
use super::live::LOADED;
use super::patch::digest;
use super::sign_in::{SIGN_IN, SIGN_OUT};
use tumen_dto::page::{Page, PageRequest};
use tumen_model::Caller;
use tumen_rpc::AgentInfo;

const STYLE: &str = include_str!("assets/style.css");
const SCRIPT: &str = include_str!("assets/tumen.js");
const ICON: &str = include_str!("assets/icon.svg");

/// The static files: name, media type, content.
const FILES: [(&str, &str, &str); 5] = [
    ("style.css", "text/css; charset=utf-8", STYLE),
    ("tumen.js", "text/javascript; charset=utf-8", SCRIPT),
    (
        "editor.js",
        "text/javascript; charset=utf-8",
        include_str!("assets/editor.js"),
    ),
    (
        "terminal.js",
        "text/javascript; charset=utf-8",
        include_str!("assets/terminal.js"),
    ),
    ("icon.svg", "image/svg+xml", ICON),
];

/// The entries of the navigation: section, address, name, keyboard shortcut after `g`.
const SECTIONS: [(&str, &str, &str, &str); 9] = [
    ("overview", "/ui/", "Overview", "o"),
    ("jobs", "/ui/jobs", "Jobs", "j"),
    ("allocations", "/ui/allocations", "Allocations", "a"),
    ("evaluations", "/ui/evaluations", "Evaluations", "e"),
    ("services", "/ui/services", "Services", "v"),
    ("variables", "/ui/variables", "Variables", "b"),
    ("clients", "/ui/clients", "Clients", "c"),
    ("servers", "/ui/servers", "Servers", "s"),
    ("settings", "/ui/namespaces", "Settings", "n"),
];

/// The other keyboard shortcuts, which the help lists.
const KEYS: [(&str, &str); 6] = [
    ("/", "search"),
    ("j, k", "next and previous row"),
    ("Enter", "open the row"),
    ("t", "theme: the system's, dark, light"),
    ("?", "this help"),
    ("Esc", "close"),
];

/// The static file at the requested path, if there is one.
pub(super) fn file(request: &PageRequest) -> Option<Page> {
    let name = request.path.strip_prefix("/ui/")?;
    let (_, kind, content) = FILES.into_iter().find(|(n, _, _)| *n == name)?;
    Some(Page::Content {
        status: 200,
        kind,
        body: content.to_string(),
        immutable: request.text("v") == content_hash(content),
    })
}

/// A hash for the address of a file, so that browsers can cache each version forever.
pub(super) fn content_hash(content: &str) -> String {
    format!("{:08x}", crc32c::crc32c(content.as_bytes()))
}

fn address(name: &str, content: &str) -> String {
    format!("/ui/{name}?v={}", content_hash(content))
}

/// The agent that rendered the page.
pub(super) struct Layout {
    agent: String,
    version: String,
    /// Whether viewers sign in.
    acl_enabled: bool,
}

impl Layout {
    pub(super) fn of(info: &AgentInfo) -> Self {
        Self {
            agent: format!("{}.{}", info.name, info.region),
            version: info.version.clone(),
            acl_enabled: info.acl_enabled,
        }
    }

    pub(super) fn render(&self, view: View, request: &PageRequest) -> String {
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="color-scheme" content="light dark";
                    title { (view.title) " · Tumen" }
                    link rel="icon" href=(address("icon.svg", ICON)) type="image/svg+xml";
                    link rel="stylesheet" href=(address("style.css", STYLE));
                    // Before the content, so that the chosen theme applies from the start.
                    script src=(address("tumen.js", SCRIPT)) {}
                }
                body {
                    a.skip href="#content" { "Skip to content" }
                    (header(view.section, request, self.acl_enabled))
                    p id=(DONE) role="status" tabindex="-1" aria-label="Done" { "Done." }
                    main #content data-live=[live_address(request, &digest(&view.parts))] {
                        @for (name, content) in &view.parts {
                            section id={ "part-" (name) } { (content) }
                        }
                    }
                    footer {
                        "agent " (self.agent) " · version " (self.version)
                        span #live role="status" {}
                    }
                    (help())
                }
            }
        }
        .into_string()
    }
}

/// The address of the event stream for the page with this digest. The result of a form has none.
fn live_address(request: &PageRequest, digest: &str) -> Option<String> {
    if request.form.is_some() {
        return None;
    }
    let rest = request.path.strip_prefix("/ui/").unwrap_or_default();
    let pairs = request
        .query
        .iter()
        .map(|(key, value)| format!("{}={}", encoded(key), encoded(value)));
    let query: String = pairs.map(|pair| pair + "&").collect();
    Some(format!("/ui/live/{rest}?{query}{LOADED}={digest}"))
}

fn header(section: &str, request: &PageRequest, acl_enabled: bool) -> Markup {
    let searched = match section {
        "search" => request.text("q"),
        _ => "",
    };
    html! {
        header {
            a.brand href="/ui/" { "Tumen" }
            nav aria-label="Sections" {
                @for (name, address, title, key) in SECTIONS {
                    a href=(address) data-key=(key)
                        aria-current=[(name == section).then_some("page")] { (title) }
                }
            }
            form.search action="/ui/search" method="get" role="search" {
                input #search type="search" name="q" value=(searched) autocomplete="off"
                    spellcheck="false" placeholder="Name or id" aria-label="Search by name or id"
                    aria-keyshortcuts="/";
                button { "Go" }
            }
            @if acl_enabled && request.caller == Caller::Anonymous {
                a href=(SIGN_IN) { "Sign in" }
            } @else if acl_enabled {
                form action=(SIGN_OUT) method="post" { button { "Sign out" } }
            }
            button #theme type="button" hidden { "Theme" }
            button #keys type="button" hidden aria-label="Keyboard shortcuts" { "?" }
        }
    }
}

fn help() -> Markup {
    html! {
        dialog #help aria-labelledby="help-title" {
            h2 #help-title { "Keyboard shortcuts" }
            dl {
                @for (key, what) in KEYS { div { dt { kbd { (key) } } dd { (what) } } }
                @for (_, _, title, key) in SECTIONS {
                    div { dt { kbd { "g" } " " kbd { (key) } } dd { (title) } }
                }
            }
            form method="dialog" { button { "Close" } }
        }
    }
}
