//! Which program a machine runs, and whether it can.

use super::machine::Facts;
use super::program::Program;

/// Where the Debian package and the tarball have the program.
pub(super) const PACKAGED: &str = "/usr/bin/tumen";
const COPIED: &str = "/usr/local/bin/tumen";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// The program and the unit of the package that is installed there.
    Package,
    /// A copy of our program, with a unit of its own.
    Copy,
}

impl Place {
    /// A package is used unless the user names another program, or has done so before.
    pub(super) fn choose(facts: &Facts, program: &Program) -> Self {
        let is_wanted = !program.is_given || facts.package == program.hash;
        if !facts.package.is_empty() && facts.program.is_empty() && is_wanted {
            Self::Package
        } else {
            Self::Copy
        }
    }

    /// The path of the program on the machine.
    pub(super) fn path(self) -> &'static str {
        match self {
            Self::Package => PACKAGED,
            Self::Copy => COPIED,
        }
    }

    /// What the user should know about a machine that has a package.
    pub(super) fn remark(self, facts: &Facts) -> Option<String> {
        let (name, version) = (&facts.name, &facts.package_version);
        match self {
            _ if facts.package.is_empty() => None,
            Self::Package => Some(format!(
                "{name} runs the program of its package ({version}): upgrade it with the package"
            )),
            Self::Copy => Some(format!(
                "{name} runs {COPIED} instead of the program of its package ({version}), so \
                 upgrades of the package have no effect. To change that, delete this file and \
                 /etc/systemd/system/tumen.service there, then: systemctl reenable tumen; \
                 systemctl restart tumen"
            )),
        }
    }
}

/// Why the machine cannot run the program.
pub(super) fn mismatch(facts: &Facts, program: &Program) -> Option<String> {
    let needs = &program.needs;
    if let Some(needed) = needs.architecture
        && facts.architecture != needed
    {
        let found = &facts.architecture;
        return Some(format!(
            "its architecture is {found}, not {needed}: name a program or a tarball for it with \
             -binary, or install a package there"
        ));
    }
    let loader = needs.loader.as_ref()?;
    if facts.lacks_loader {
        return Some(format!(
            "it lacks {loader}: the program needs a 64-bit system with glibc"
        ));
    }
    // A loader elsewhere, as on NixOS, comes with a glibc of its own.
    let (found, needed) = (facts.glibc?, needs.glibc?);
    (loader.starts_with("/lib") && found < needed).then(|| {
        format!(
            "its glibc is {found}, and the program needs {needed}: name one that was built on \
             such a system with -binary"
        )
    })
}
