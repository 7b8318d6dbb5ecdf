//! The routes of the console, and what its pages have in common.

mod body;
mod chart;
mod indent;
mod job;
mod letter;
mod overview;
mod prepare;
pub(super) mod text;
mod titles;

use std::sync::Arc;

use askama::Template;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::header::CONTENT_TYPE;
use axum::http::{StatusCode, Uri};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use jetsink_base::error::chain;
use jetsink_operations::dead_letters::DlqError;

use super::Console;
use super::params::InputError;

/// Room for an edited payload in percent-encoding.
const MAX_FORM_BYTES: usize = 1 << 20;
const STYLE: [&str; 2] = [
    jetsink_admin::THEME,
    include_str!("../templates/console.css"),
];
const SCRIPT: &str = include_str!("../templates/console.js");

/// All routes are on one level below the token, so that pages can link to each other without it.
/// Only POST changes anything.
pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/{token}", get(add_slash))
        .route("/{token}/", get(overview::show))
        .route("/{token}/letter", get(letter::show))
        .route("/{token}/body", get(letter::download))
        .route("/{token}/prepare", get(prepare::show))
        .route("/{token}/preview", post(job::start))
        .route("/{token}/job", get(job::show))
        .route("/{token}/confirm", post(job::confirm))
        .route("/{token}/stop", post(job::stop))
        .route("/{token}/console.css", get(style))
        .route("/{token}/console.js", get(script))
        .fallback(unknown)
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES))
}

async fn add_slash(uri: Uri) -> Redirect {
    Redirect::to(&format!("{}/", uri.path()))
}

async fn style() -> impl IntoResponse {
    ([(CONTENT_TYPE, "text/css; charset=utf-8")], STYLE.concat())
}

async fn script() -> impl IntoResponse {
    ([(CONTENT_TYPE, "text/javascript; charset=utf-8")], SCRIPT)
}

async fn unknown() -> Problem {
    Problem::not_found("the console has no such page")
}

type Page = Result<Html<String>, Problem>;

fn render(page: &impl Template) -> Page {
    page.render().map(Html).map_err(|error| Problem {
        status: StatusCode::INTERNAL_SERVER_ERROR,
        title: "The page cannot be shown",
        detail: error.to_string(),
    })
}

/// The page of a request that has failed.
#[derive(Template)]
#[template(path = "problem.html")]
struct Problem {
    status: StatusCode,
    title: &'static str,
    detail: String,
}

impl Problem {
    fn invalid(detail: impl Into<String>) -> Self {
        Self {
            status: StatusCode::BAD_REQUEST,
            title: "Invalid input",
            detail: detail.into(),
        }
    }

    fn not_found(detail: impl Into<String>) -> Self {
        Self {
            status: StatusCode::NOT_FOUND,
            title: "Not found",
            detail: detail.into(),
        }
    }
}

impl From<InputError> for Problem {
    fn from(error: InputError) -> Self {
        Self::invalid(error.to_string())
    }
}

impl From<DlqError> for Problem {
    fn from(failure: DlqError) -> Self {
        let (status, title) = if matches!(failure, DlqError::Nats(_)) {
            (StatusCode::BAD_GATEWAY, "The stream cannot be read")
        } else {
            (StatusCode::CONFLICT, "That is not possible")
        };
        Self {
            status,
            title,
            detail: chain(&failure),
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        match self.render() {
            Ok(page) => (self.status, Html(page)).into_response(),
            Err(_) => (self.status, self.detail).into_response(),
        }
    }
}
