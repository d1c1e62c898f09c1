//! The forms of the pages that change something.
//!
//! Each stands for requests to the API, which are made in the name of the viewer: they need the same rights
//! and appear in the audit log in the same way. Forms of other sites are refused before.

use std::net::SocketAddr;

use axum::body::{Bytes, to_bytes};
use axum::http::{Method, StatusCode, header};
use axum::response::Response;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::context::Ctx;
use super::dto::page::{ACT, Page, PageRequest, RUN, encoded};
use super::error::HttpError;
use super::handle::RequestHandler;
use super::params::Params;
use super::{identity, respond};

/// The longest response that is read.
const RESPONSE_MAX: usize = 16 << 20;

/// Whether a request is such a form.
pub(super) fn is_form(method: &Method, path: &str) -> bool {
    method == Method::POST && [ACT, RUN].contains(&path)
}

impl RequestHandler {
    /// Handles a form.
    pub(super) async fn form(&self, ctx: &Ctx, from: SocketAddr) -> Response {
        let fields = Params::parse(&String::from_utf8_lossy(&ctx.body));
        let done = if ctx.path == ACT {
            self.act(ctx, &fields, from).await
        } else {
            self.run_job(ctx, &fields, from).await
        };
        done.unwrap_or_else(HttpError::into_response)
    }

    /// Makes the request that the fields describe, and goes back to the page.
    async fn act(
        &self,
        ctx: &Ctx,
        fields: &Params,
        from: SocketAddr,
    ) -> Result<Response, HttpError> {
        let method = match fields.text("method") {
            "PUT" => Method::PUT,
            "DELETE" => Method::DELETE,
            other => return Err(HttpError::bad_request(format!("no form uses {other:?}"))),
        };
        // The field `name` stands for `{name}` in the target, and `key` for `{key}` in pointers.
        let target = &fields
            .text("target")
            .replace("{name}", &encoded(fields.text("name")));
        if !target.starts_with("/v1/") {
            return Err(HttpError::bad_request("a form needs a request to the API"));
        }
        let mut body = match fields.text("body") {
            "" => json!({}),
            text => serde_json::from_str(text)
                .map_err(|error| HttpError::bad_request(format!("the form's body: {error}")))?,
        };
        for (pointer, text) in fields.pairs() {
            if pointer.starts_with('/') {
                set(&mut body, pointer, fields.text("key"), text);
            }
        }
        let back = fields.text("back");
        match self.send(ctx, from, method, target, &body).await {
            Ok(_) => see_other(back),
            Err(error) => {
                let fields = [("error", error), ("back", back.to_string())];
                page(ctx, StatusCode::BAD_REQUEST, &fields).await
            }
        }
    }

    /// Checks, plans or registers the job whose file is in the fields.
    async fn run_job(
        &self,
        ctx: &Ctx,
        fields: &Params,
        from: SocketAddr,
    ) -> Result<Response, HttpError> {
        // Browsers send line breaks as CRLF.
        let [text, variables] = ["text", "variables"]
            .map(|key| fields.get(key).unwrap_or_default().replace("\r\n", "\n"));
        let is_check = fields.text("action") == "check";
        let show = async |status, result: (&str, String)| {
            let [text, variables, namespace] = ["text", "variables", "namespace"]
                .map(|key| (key, fields.get(key).unwrap_or_default().to_string()));
            page(ctx, status, &[text, variables, namespace, result]).await
        };
        let status = if is_check {
            StatusCode::OK
        } else {
            StatusCode::BAD_REQUEST
        };
        let failed = async |error: String| show(status, ("error", error)).await;
        let parse = json!({"JobHCL": text, "Variables": variables, "Canonicalize": true});
        let target = format!(
            "/v1/jobs/parse?namespace={}",
            encoded(fields.text("namespace"))
        );
        let parsed = self.send(ctx, from, Method::PUT, &target, &parse);
        let mut job = match parsed.await {
            Ok(job) => job,
            Err(error) => return failed(error).await,
        };
        // A job that is edited stays in its namespace, which its file need not name.
        if !fields.text("namespace").is_empty() {
            job["Namespace"] = fields.text("namespace").into();
        }
        let name = |key: &str| job[key].as_str().unwrap_or_default().to_string();
        let (id, namespace) = (encoded(&name("ID")), encoded(&name("Namespace")));
        if is_check {
            let (target, body) = (
                format!("/v1/validate/job?namespace={namespace}"),
                json!({"Job": job}),
            );
            let checked = self.send(ctx, from, Method::PUT, &target, &body).await;
            let error =
                checked.map(|found| found["Error"].as_str().unwrap_or_default().to_string());
            return failed(error.unwrap_or_else(|error| error)).await;
        }
        if fields.text("action") == "run" {
            let source = json!({"Source": text, "Variables": variables, "Format": "hcl2"});
            let mut body = json!({"Job": job, "Submission": source});
            // Nobody else may have changed the job since the plan was shown.
            if let Ok(index) = fields.text("index").parse::<u64>() {
                body["EnforceIndex"] = true.into();
                body["JobModifyIndex"] = index.into();
            }
            let target = format!("/v1/jobs?namespace={namespace}");
            let registered = self.send(ctx, from, Method::PUT, &target, &body).await;
            return match registered {
                Ok(_) => see_other(&format!("/ui/jobs/{id}@{namespace}")),
                Err(error) => failed(error).await,
            };
        }
        let target = format!("/v1/job/{id}/plan?namespace={namespace}");
        let body = json!({"Job": job, "Diff": true});
        match self.send(ctx, from, Method::PUT, &target, &body).await {
            Ok(plan) => show(StatusCode::OK, ("plan", plan.to_string())).await,
            Err(error) => failed(error).await,
        }
    }

    /// Sends a request to the API, in the name of the form's sender. Returns the JSON of the response, or
    /// the text of its error.
    async fn send(
        &self,
        ctx: &Ctx,
        from: SocketAddr,
        method: Method,
        target: &str,
        body: &Value,
    ) -> Result<Value, String> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let mut headers = ctx.headers.clone();
        headers.remove(header::ACCEPT_ENCODING);
        let inner = Ctx {
            app: ctx.app.clone(),
            token: ctx.token.clone(),
            tasks: ctx.tasks.clone(),
            response_budget: ctx.response_budget.clone(),
            kept_json: ctx.kept_json.clone(),
            from: ctx.from,
            caller: ctx.caller.clone(),
            method,
            path: path.to_string(),
            params: Params::parse(query),
            raw_query: query.to_string(),
            headers,
            body: Bytes::from(body.to_string()),
            upgrade: Mutex::new(None),
            _body_memory: None,
        };
        let response = Box::pin(self.respond(&inner, from)).await;
        let status = response.status();
        let body = to_bytes(response.into_body(), RESPONSE_MAX).await;
        let body = body.map_err(|error| format!("could not read the response: {error}"))?;
        if !status.is_success() {
            return Err(String::from_utf8_lossy(&body).trim().to_string());
        }
        if body.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&body).map_err(|error| error.to_string())
    }
}

/// Sets a value at a JSON pointer, such as `/Meta/input`.
fn set(body: &mut Value, pointer: &str, named: &str, text: &str) {
    let mut at = body;
    for key in pointer.split('/').skip(1) {
        if !at.is_object() {
            *at = json!({});
        }
        at = &mut at[if key == "{key}" { named } else { key }];
    }
    *at = match (pointer, text.trim().parse::<i64>()) {
        ("/Count" | "/JobVersion", Ok(number)) => number.into(),
        _ => text.into(),
    };
}

/// Leads to another page, which must be one of this agent.
fn see_other(to: &str) -> Result<Response, HttpError> {
    let own = to.starts_with("/ui/") && !to.contains("//") && !to.contains('\\');
    let mut response = respond::redirect(if own { to } else { "/ui/" })?;
    *response.status_mut() = StatusCode::SEE_OTHER;
    Ok(response)
}

/// The page that shows the result of a form.
async fn page(
    ctx: &Ctx,
    status: StatusCode,
    fields: &[(&str, String)],
) -> Result<Response, HttpError> {
    let pages = ctx.app.pages.as_ref().ok_or_else(HttpError::no_such_path)?;
    let fields = fields.iter();
    let request = PageRequest {
        path: ctx.path.clone(),
        caller: identity::page_viewer(&ctx.headers),
        form: Some(
            fields
                .map(|(key, value)| ((*key).to_string(), value.clone()))
                .collect(),
        ),
        ..PageRequest::default()
    };
    let Page::Content { body, kind, .. } = pages(request).await else {
        return Err(HttpError::failed("the form has no page"));
    };
    let mut response = respond::content(kind, axum::body::Body::from(body));
    *response.status_mut() = status;
    super::routes::protect_page(response.headers_mut());
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_set_in_the_body() {
        let mut body = json!({"Target": {"Group": "web"}});
        for (pointer, text) in [
            ("/Count", "3"),
            ("/Meta/number", "3"),
            ("/Meta/{key}", "a b"),
        ] {
            set(&mut body, pointer, "name", text);
        }
        let expected = json!({
            "Target": {"Group": "web"}, "Count": 3, "Meta": {"number": "3", "name": "a b"},
        });
        assert_eq!(body, expected);
    }
}
