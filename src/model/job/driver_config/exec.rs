//! The options of `exec` and `java`.

use super::fields::Fields;

/// An isolated process.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ExecConfig {
    pub command: String,
    pub args: Vec<String>,
    /// Inside the task's root directory; empty: that directory.
    pub work_dir: String,
    /// `private` or `host`; empty: the driver's default.
    pub pid_mode: String,
    pub ipc_mode: String,
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
}

impl ExecConfig {
    pub(super) fn read(fields: &mut Fields<'_>) -> Self {
        Self {
            command: fields.required("command"),
            args: fields.list("args").unwrap_or_default(),
            ..Self::read_isolation(fields)
        }
    }

    /// The command line of a Java program.
    pub(super) fn read_java(fields: &mut Fields<'_>) -> Self {
        let mut args = fields.list("jvm_options").unwrap_or_default();
        let (class, jar) = (fields.text("class"), fields.text("jar_path"));
        let class_path = fields.text("class_path");
        if !class_path.is_empty() {
            args.extend(["-cp".to_string(), class_path]);
        }
        match (jar.is_empty(), class.is_empty()) {
            (false, _) => args.extend(["-jar".to_string(), jar]),
            (true, false) => args.push(class.clone()),
            (true, true) => fields.error("\"jar_path\" or \"class\" is needed"),
        }
        args.extend(fields.list("args").unwrap_or_default());
        Self {
            command: "java".to_string(),
            args,
            ..Self::read_isolation(fields)
        }
    }

    fn read_isolation(fields: &mut Fields<'_>) -> Self {
        let work_dir = fields.text("work_dir");
        if !(work_dir.is_empty() || work_dir.starts_with(['/', '$'])) {
            fields.error(format!(
                "\"work_dir\" must be an absolute path, not {work_dir:?}"
            ));
        }
        Self {
            work_dir,
            pid_mode: mode(fields, "pid_mode"),
            ipc_mode: mode(fields, "ipc_mode"),
            cap_add: fields.list("cap_add").unwrap_or_default(),
            cap_drop: fields.list("cap_drop").unwrap_or_default(),
            ..Self::default()
        }
    }
}

fn mode(fields: &mut Fields<'_>, key: &'static str) -> String {
    let mode = fields.text(key);
    if !(["", "private", "host"].contains(&mode.as_str()) || mode.contains("${")) {
        fields.error(format!("\"{key}\" must be private or host, not {mode:?}"));
    }
    mode
}
