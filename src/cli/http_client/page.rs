//! The flags for filtering and pagination of lists.

use crate::values;

/// Filters and paginates a list.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct PageFlags {
    /// Filter expression, such as 'Status == "ready"'
    #[arg(long, value_name = "EXPRESSION")]
    pub(super) filter: Option<String>,
    /// Maximum number of results
    #[arg(long, value_name = "N", value_parser = values::number::<u64>)]
    pub(super) per_page: Option<u64>,
    /// Token of the page to start at, as printed with the previous page
    #[arg(long, value_name = "TOKEN")]
    pub(super) page_token: Option<String>,
}

impl PageFlags {
    /// Describes how to get the next page.
    pub fn next(&self, command: &str, token: &str) -> String {
        let size = self.per_page.map(|n| n.to_string()).unwrap_or_default();
        format!(
            "\nResults have been paginated. To get the next page run:\n\n\
             tumen {command} -per-page {size} -page-token {token}"
        )
    }
}
