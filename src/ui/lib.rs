//! The web UI: pages, rendered on the server from the same queries as the API.
//!
//! **Owns** the layout, a style sheet, a script, and a page for each type of object. **Does not**
//! change anything in the cluster: its [buttons](action) send forms that stand for requests to the API,
//! and `http` makes these. A page shows what the viewer's token permits to read. Pages also work without the
//! script, with links and forms.
//!
//! A page is a [`View`]: named parts, rendered by a function of [`pages`] with the data of a
//! [`Source`]. `/ui/<page>` renders it once. `/ui/live/<page>` renders it again after each change
//! and sends the differences as server-sent events ([`live`]), which the script applies.
//!
//! [`pages()`] returns the function that `http` calls for each request. Start reading at
//! [`Ui::respond`].

#![cfg_attr(
    test,
    allow(
        clippy::disallowed_methods,
        reason = "tests use tokio's clock and tasks"
    )
)]

mod action;
mod bar;
mod command;
mod field;
mod format;
mod layout;
mod live;
mod logs;
mod pages;
mod patch;
mod provider;
mod search;
mod sign_in;
mod source;
mod table;

use std::sync::Arc;

use maud::{Markup, html};
use tokio::sync::Semaphore;

use tumen_dto::page::{ACT, Page, PageRequest, Pages, RUN, decoded};
use tumen_env::Env;
use tumen_rpc::{AgentApi, Api, ApiError, CallResponse, CallerApi, CallerNodes, Nodes};

use layout::Layout;
use live::LiveStream;
use source::Source;

/// The maximum number of live streams of an agent. Further pages are not updated, and show that.
const STREAMS_MAX: usize = 128;

/// The data sources of pages.
#[derive(Clone)]
pub struct Ui {
    pub api: Arc<dyn Api>,
    pub agent: Arc<dyn AgentApi>,
    pub nodes: Arc<dyn Nodes>,
    pub env: Env,
}

/// Returns the function that renders pages.
pub fn pages(ui: Ui) -> Pages {
    let streams = Arc::new(Semaphore::new(STREAMS_MAX));
    Arc::new(move |request| {
        let (mut ui, streams) = (ui.clone(), streams.clone());
        if request.form.is_none() {
            ui.api = Arc::new(CallerApi::new(ui.api, request.caller.clone()));
            ui.nodes = Arc::new(CallerNodes::new(ui.nodes, request.caller.clone()));
        }
        Box::pin(async move { ui.respond(request, streams).await })
    })
}

/// An error that is shown as a page.
#[derive(Debug)]
enum PageError {
    /// The object does not exist; with the text for the page.
    NotFound(String),
    /// A query failed.
    Unavailable(ApiError),
}

impl From<ApiError> for PageError {
    fn from(error: ApiError) -> Self {
        Self::Unavailable(error)
    }
}

impl PageError {
    /// The error page and its HTTP status.
    fn page(&self) -> (u16, View) {
        let (status, title, text) = match self {
            Self::NotFound(what) => (404, "Not found", what.clone()),
            Self::Unavailable(error) => (503, "The cluster is unavailable", error.to_string()),
        };
        let content = html! {
            h1 { (title) }
            p { (text) }
            p { a href="/ui/" { "Overview" } }
        };
        (status, View::new("", title).part("note", content))
    }
}

/// A page: its title and its parts.
struct View {
    title: String,
    /// The active entry of the navigation.
    section: &'static str,
    /// The parts in their order; names are unique on the page.
    parts: patch::Parts,
    /// The log that the part [`logs::PART`] shows.
    log: Option<logs::Log>,
    /// The logs that it shows instead.
    job_logs: Option<logs::merged::Selection>,
}

impl View {
    fn new(section: &'static str, title: impl Into<String>) -> Self {
        Self {
            title: title.into(),
            section,
            parts: Vec::new(),
            log: None,
            job_logs: None,
        }
    }

    /// Adds a part.
    fn part(mut self, name: &'static str, content: Markup) -> Self {
        self.parts.push((name, content));
        self
    }

    /// Inserts a warning at the top if the data is from a server that knows no leader.
    fn with_leader_warning(mut self, source: &Source) -> Self {
        if source.leaderless() {
            let text = html! {
                p.warning { "No leader is known. This page may be out of date, and changes are not possible." }
            };
            self.parts.insert(0, ("leaderless", text));
        }
        self
    }

    /// Adds a part if it has any content.
    fn part_if(self, name: &'static str, content: Option<Markup>) -> Self {
        match content {
            Some(content) => self.part(name, content),
            None => self,
        }
    }
}

/// The result of a page function.
enum PageResult {
    View(View),
    /// A redirect to this address.
    Redirect(String),
}

impl From<View> for PageResult {
    fn from(view: View) -> Self {
        Self::View(view)
    }
}

impl Ui {
    async fn respond(self, request: PageRequest, streams: Arc<Semaphore>) -> Page {
        if let Some(file) = layout::file(&request) {
            return file;
        }
        if let Some(rest) = request.path.strip_prefix("/ui/live/") {
            let Ok(permit) = streams.try_acquire_owned() else {
                return Page::Content {
                    status: 503,
                    kind: "text/plain; charset=utf-8",
                    body: format!("this agent already serves {STREAMS_MAX} live pages\n"),
                    immutable: false,
                };
            };
            let page = PageRequest {
                path: format!("/ui/{rest}"),
                query: request.query,
                ..request
            };
            return Page::Stream {
                kind: "text/event-stream; charset=utf-8",
                chunks: LiveStream::new(self, page, permit).chunks(),
            };
        }
        let info = self.agent.info();
        let (status, view) = match &request.form {
            Some(fields) if request.path == RUN => (200, pages::run(fields)),
            Some(fields) if request.path == ACT => (200, after_action(fields)),
            Some(fields) => match sign_in::submitted(&self, &request, fields).await {
                Ok(page) => return page,
                Err(view) => (403, view),
            },
            None if [provider::BEGIN, provider::END].contains(&&*request.path) => {
                match sign_in::at_provider(&self, &request).await {
                    Ok(page) => return page,
                    Err(view) => (403, view),
                }
            }
            None => {
                let source = Source::open(self).await;
                let (status, mut view) = match view(&source, &request).await {
                    Ok(PageResult::View(view)) => (200, view.with_leader_warning(&source)),
                    Ok(PageResult::Redirect(to)) => return Page::Redirect(to),
                    Err(error) if error.is_denied() => sign_in::denied(&request),
                    Err(missing) => missing.page(),
                };
                logs::fill(&source, &mut view).await;
                (status, view)
            }
        };
        Page::Content {
            status,
            kind: "text/html; charset=utf-8",
            body: Layout::of(&info).render(view, &request),
            immutable: false,
        }
    }
}

/// The page after an action that has failed, or that has created a token.
fn after_action(fields: &[(String, String)]) -> View {
    let field = |name: &str| {
        let found = fields.iter().find(|(key, _)| key == name);
        found.map_or("", |(_, value)| value.as_str())
    };
    match field("secret") {
        "" => {
            View::new("", "Not done").part("note", action::refused(field("error"), field("back")))
        }
        secret => pages::created_token(field("name"), secret),
    }
}

/// Renders the page at the requested path.
async fn view(source: &Source, request: &PageRequest) -> Result<PageResult, PageError> {
    let rest = request.path.trim_start_matches("/ui/").trim_matches('/');
    let (noun, address) = match rest.split_once('/') {
        Some((noun, address)) => (noun, Some(address)),
        None => (rest, None),
    };
    let id = address.map(decoded);
    let view = match (noun, id.as_deref()) {
        ("" | "overview", None) => pages::overview(source).await?,
        ("topology", None) => pages::topology(source, request).await?,
        ("jobs", None) => pages::jobs(source, request).await?,
        ("jobs", Some(_)) => pages::job(source, address.unwrap_or_default(), request).await?,
        ("allocations", None) => pages::allocs(source, request).await?,
        ("allocations", Some(id)) => pages::alloc(source, id, request).await?,
        ("clients", None) => pages::clients(source, request).await?,
        ("clients", Some(id)) => pages::client(source, id, request).await?,
        ("servers", _) => pages::servers(source).await?,
        ("evaluations", None) => match request.text("currentEval") {
            "" => pages::evals(source, request).await?,
            id => pages::eval(source, id, request).await?,
        },
        ("evaluations", Some(id)) => pages::eval(source, id, request).await?,
        ("deployments", None) => pages::deployments(source, request).await?,
        ("deployments", Some(id)) => pages::deployment(source, id, request).await?,
        ("run", None) => pages::editor(source, request).await?,
        ("versions", Some(_)) => {
            pages::versions(source, address.unwrap_or_default(), request).await?
        }
        ("logs", Some(_)) => pages::job_logs(source, address.unwrap_or_default(), request).await?,
        ("files", Some(id)) => pages::files(source, id, request).await?,
        ("terminal", Some(id)) => pages::terminal(source, id).await?,
        ("namespaces", None) => pages::namespaces(source).await?,
        ("volumes", None) => pages::volumes(source, request).await?,
        ("tokens", None) => pages::tokens(source, request).await?,
        ("services", None) => pages::services(source, request).await?,
        ("services", Some(name)) => pages::service(source, name, request).await?,
        ("variables", None) => pages::variables(source, request).await?,
        ("variables", Some(path)) => pages::variable(source, path, request).await?,
        ("sign-in", None) => sign_in::page(&source.ui, request).await,
        ("search", None) => return search::search(source, request.text("q")).await,
        _ => {
            let path = decoded(&request.path);
            return Err(PageError::NotFound(format!("There is no page at {path}.")));
        }
    };
    Ok(view.into())
}

/// The error for the result of a write of the wrong type.
fn unexpected_response(response: &CallResponse) -> ApiError {
    tracing::error!(target: "ui", ?response, "result of a write has the wrong type");
    ApiError::Unavailable("the server sent a result of the wrong type".to_string())
}
