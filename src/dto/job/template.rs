//! The JSON of templates.

use super::{list, serialize_only};
use crate::convert::nanos;
use tumen_model::job::template as model;

serialize_only! {
    pub struct Template<'a> {
        change_mode: &'a str,
        change_script: Option<ChangeScript<'a>>,
        change_signal: &'a str,
        dest_path: &'a str,
        embedded_tmpl: &'a str,
        envvars: bool,
        err_missing_key: bool,
        gid: Option<u32>,
        left_delim: &'a str,
        once: bool,
        perms: &'a str,
        right_delim: &'a str,
        source_path: &'a str,
        splay: i64,
        uid: Option<u32>,
        vault_grace: i64,
        wait: Option<Wait>,
    }

    pub struct ChangeScript<'a> {
        args: Option<Vec<&'a str>>,
        command: &'a str,
        fail_on_error: bool,
        run_on_first_render: bool,
        timeout: i64,
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, serde::Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Wait {
    max: i64,
    min: i64,
}

pub(super) fn template(template: &model::Template) -> Template<'_> {
    Template {
        change_mode: template.change_mode.as_str(),
        change_script: template.change_script.as_ref().map(|script| ChangeScript {
            args: list(&script.args, String::as_str),
            command: &script.command,
            fail_on_error: script.fail_on_error,
            run_on_first_render: script.run_on_first_render,
            timeout: nanos(script.timeout),
        }),
        change_signal: &template.change_signal,
        dest_path: &template.destination,
        embedded_tmpl: &template.data,
        envvars: template.env,
        err_missing_key: template.error_on_missing_key,
        gid: template.gid,
        left_delim: &template.left_delimiter,
        once: template.once,
        perms: &template.perms,
        right_delim: &template.right_delimiter,
        source_path: &template.source,
        splay: nanos(template.splay),
        uid: template.uid,
        vault_grace: 0,
        wait: template.wait.map(|wait| Wait {
            max: nanos(wait.max),
            min: nanos(wait.min),
        }),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use tumen_admission::canonicalize::CanonicalDefaults;
    use tumen_admission::draft::JobDraft;

    /// The response is what a real server returns for the same job file.
    #[test]
    fn templates_are_shown_as_in_captured_responses() {
        let captured = include_str!("../../../tests/fixtures/parse/027-templates.canonical.json");
        let captured: Value = serde_json::from_str(captured).unwrap();
        let draft: JobDraft = serde_json::from_value(captured.clone()).unwrap();
        let job = draft.canonicalize(&CanonicalDefaults::default()).spec;
        let shown: Vec<_> = job.groups[0].tasks[0]
            .templates
            .iter()
            .map(template)
            .collect();
        assert_eq!(
            serde_json::to_value(shown).unwrap(),
            captured["TaskGroups"][0]["Tasks"][0]["Templates"]
        );
    }
}
