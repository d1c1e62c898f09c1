//! Renders tables and paginates lists.
//!
//! Each cell has the name of its column as a label, which the style sheet shows on small screens.

use maud::{Markup, html};

use tumen_dto::page::PageRequest;

use super::format::encoded;

/// The number of rows per page.
const ROWS_MAX: usize = 100;

/// A column: its name, and whether it contains numbers.
#[derive(Clone, Copy)]
pub(super) struct Column(&'static str, bool);

/// A column of text.
pub(super) const fn text(name: &'static str) -> Column {
    Column(name, false)
}

/// A column of numbers, which are right-aligned.
pub(super) const fn number(name: &'static str) -> Column {
    Column(name, true)
}

/// A table. The first cell of each row is its header.
pub(super) struct Table {
    columns: &'static [Column],
    rows: Vec<(String, &'static str, Vec<Markup>)>,
    empty: Markup,
}

impl Table {
    /// Creates a table. If it has no rows, `empty` is shown instead.
    pub(super) fn new(columns: &'static [Column], empty: impl Into<EmptyText>) -> Self {
        Self {
            columns,
            rows: Vec::new(),
            empty: empty.into().0,
        }
    }

    /// Adds a row. `id` is unique on the page, or empty; `class` may be empty.
    pub(super) fn row(&mut self, id: impl Into<String>, class: &'static str, cells: Vec<Markup>) {
        debug_assert_eq!(cells.len(), self.columns.len());
        self.rows.push((id.into(), class, cells));
    }

    pub(super) fn render(&self) -> Markup {
        if self.rows.is_empty() {
            return html! { p.empty { (self.empty) } };
        }
        html! {
            table {
                thead { tr {
                    @for Column(name, number) in self.columns {
                        th scope="col" class=[number.then_some("number")] { (name) }
                    }
                } }
                tbody {
                    @for (id, class, cells) in &self.rows {
                        tr id=[(!id.is_empty()).then_some(id)]
                            class=[(!class.is_empty()).then_some(class)] { (self.cells(cells)) }
                    }
                }
            }
        }
    }

    fn cells(&self, cells: &[Markup]) -> Markup {
        html! {
            @for (n, (Column(name, number), cell)) in self.columns.iter().zip(cells).enumerate() {
                @if n == 0 {
                    th scope="row" { (cell) }
                } @else {
                    td data-label=(name) class=[number.then_some("number")] { (cell) }
                }
            }
        }
    }
}

/// The text that is shown instead of a table without rows.
pub(super) struct EmptyText(Markup);

impl From<&str> for EmptyText {
    fn from(text: &str) -> Self {
        Self(html! { (text) })
    }
}

impl From<Markup> for EmptyText {
    fn from(markup: Markup) -> Self {
        Self(markup)
    }
}

/// A page of a list, with links to the previous and next page.
pub(super) struct Paged<T> {
    pub rows: Vec<T>,
    /// Empty if there is only one page.
    pub links: Markup,
}

/// The page of `all` that the parameter `page` selects, starting at 1.
pub(super) fn paged<T>(all: Vec<T>, request: &PageRequest) -> Paged<T> {
    let total = all.len();
    let pages = total.div_ceil(ROWS_MAX).max(1);
    let page = request.text("page").parse().unwrap_or(1).clamp(1, pages);
    let first = (page - 1) * ROWS_MAX;
    let rows: Vec<T> = all.into_iter().skip(first).take(ROWS_MAX).collect();
    let links = html! {
        @if pages > 1 {
            p.pages {
                (first + 1) "–" (first + rows.len()) " of " (total)
                @if page > 1 { " " a rel="prev" href=(address(request, page - 1)) { "Previous" } }
                @if page < pages { " " a rel="next" href=(address(request, page + 1)) { "Next" } }
            }
        }
    };
    Paged { rows, links }
}

/// The address of another page of the same list.
fn address(request: &PageRequest, page: usize) -> String {
    let mut to = format!("{}?", request.path);
    for (key, value) in request.query.iter().filter(|(key, _)| key != "page") {
        to.push_str(&format!("{}={}&", encoded(key), encoded(value)));
    }
    to + &format!("page={page}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(page: &str) -> PageRequest {
        let pair = |k: &str, v: &str| (k.to_string(), v.to_string());
        PageRequest {
            path: "/ui/jobs".to_string(),
            query: vec![pair("q", "a b"), pair("page", page)],
            ..PageRequest::default()
        }
    }

    #[test]
    fn long_lists_are_paginated() {
        let shown = |page| {
            let paged = paged((0..250).collect(), &request(page));
            (paged.rows[0], paged.rows.len(), paged.links.into_string())
        };
        assert_eq!((shown("1").0, shown("1").1), (0, 100));
        assert_eq!((shown("3").0, shown("3").1), (200, 50));
        assert_eq!(shown("99").0, 200);
        assert_eq!(shown("x").0, 0);
        let links = shown("2").2;
        assert!(links.contains("101–200 of 250"), "{links}");
        assert!(links.contains("/ui/jobs?q=a%20b&amp;page=3"), "{links}");
        assert!(paged(vec![1], &request("")).links.into_string().is_empty());
    }

    #[test]
    fn cells_are_labelled_with_their_column() {
        const COLUMNS: [Column; 2] = [text("Name"), number("Count")];
        let mut table = Table::new(&COLUMNS, "None.");
        assert_eq!(table.render().into_string(), "<p class=\"empty\">None.</p>");
        table.row("r1", "", vec![html! { "a" }, html! { (3) }]);
        let shown = table.render().into_string();
        assert!(shown.contains("<th scope=\"row\">a</th>"), "{shown}");
        assert!(
            shown.contains("<td data-label=\"Count\" class=\"number\">3</td>"),
            "{shown}"
        );
    }
}
