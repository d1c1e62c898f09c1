//! The speed and the name of the processor. An arm64 kernel has neither in `/proc/cpuinfo`.

use std::fs;
use std::path::Path;

use tumen_model::cluster::cores::CoreSet;

/// The SMBIOS structure "Processor Information".
const PROCESSOR: u8 = 4;
/// Where it has the current speed and the maximum one.
const SPEED_OFFSETS: [usize; 2] = [0x16, 0x14];

/// Common arm64 cores by implementer and part, with the names that `lscpu` prints.
const ARM_CORES: [(&str, &str, &str); 20] = [
    ("0x41", "0xd03", "Cortex-A53"),
    ("0x41", "0xd04", "Cortex-A35"),
    ("0x41", "0xd05", "Cortex-A55"),
    ("0x41", "0xd07", "Cortex-A57"),
    ("0x41", "0xd08", "Cortex-A72"),
    ("0x41", "0xd09", "Cortex-A73"),
    ("0x41", "0xd0a", "Cortex-A75"),
    ("0x41", "0xd0b", "Cortex-A76"),
    ("0x41", "0xd0c", "Neoverse-N1"),
    ("0x41", "0xd0d", "Cortex-A77"),
    ("0x41", "0xd40", "Neoverse-V1"),
    ("0x41", "0xd41", "Cortex-A78"),
    ("0x41", "0xd49", "Neoverse-N2"),
    ("0x41", "0xd4f", "Neoverse-V2"),
    ("0x41", "0xd80", "Cortex-A520"),
    ("0x41", "0xd81", "Cortex-A720"),
    ("0x41", "0xd84", "Neoverse-V3"),
    ("0x41", "0xd8e", "Neoverse-N3"),
    ("0xc0", "0xac3", "Ampere-1"),
    ("0xc0", "0xac4", "Ampere-1a"),
];

/// The values of a key in `/proc/cpuinfo`: one for each core.
fn values<'a>(cpuinfo: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = cpuinfo.lines().filter_map(|line| line.split_once(':'));
    pairs.filter_map(move |(name, value)| (name.trim() == key).then_some(value.trim()))
}

/// The name of the processor, or those of its kinds of cores; empty if unknown.
pub(super) fn model(cpuinfo: &str) -> String {
    if let Some(name) = values(cpuinfo, "model name").next() {
        return name.to_string();
    }
    let mut names = Vec::new();
    for (maker, part) in values(cpuinfo, "CPU implementer").zip(values(cpuinfo, "CPU part")) {
        let name = match ARM_CORES.iter().find(|c| (c.0, c.1) == (maker, part)) {
            Some((_, _, name)) => (*name).to_string(),
            None => format!("implementer {maker} part {part}"),
        };
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names.join(" + ")
}

/// The mean frequency that the `cores` can sustain; 0 if unknown. `sys` is where sysfs is mounted.
pub(super) fn mhz(sys: &Path, cpuinfo: &str, cores: &CoreSet) -> u32 {
    let mean = |files: &[&str]| {
        let of_core = |core: &u16| {
            let dir = sys.join(format!("devices/system/cpu/cpu{core}"));
            files.iter().find_map(|file| positive(&dir.join(file)))
        };
        let known: Vec<u64> = cores.iter().filter_map(of_core).collect();
        known.iter().sum::<u64>().checked_div(known.len() as u64)
    };
    let current = || {
        let mhz: f64 = values(cpuinfo, "cpu MHz").next()?.parse().ok()?;
        Some(mhz.round() as u64).filter(|mhz| *mhz > 0)
    };
    // The maximum may be a short boost.
    let khz = mean(&["cpufreq/base_frequency", "cpufreq/cpuinfo_max_freq"]);
    let mhz = khz
        .map(|khz| khz / 1000)
        .or_else(current)
        .or_else(|| mean(&["acpi_cppc/nominal_freq"]))
        .or_else(|| smbios_mhz(&fs::read(sys.join("firmware/dmi/tables/DMI")).ok()?));
    mhz.and_then(|mhz| mhz.try_into().ok()).unwrap_or(0)
}

/// The number in a file, where 0 stands for an unknown one.
fn positive(file: &Path) -> Option<u64> {
    let number = fs::read_to_string(file).ok()?.trim().parse().ok();
    number.filter(|number| *number > 0)
}

/// The speed of the first processor that has one in the firmware's table, which only root can read.
fn smbios_mhz(mut table: &[u8]) -> Option<u64> {
    loop {
        let (fields, strings) = table.split_at_checked(usize::from(*table.get(1)?))?;
        if *fields.first()? == PROCESSOR {
            let word = |at: &usize| Some(u16::from_le_bytes(*fields.get(*at..)?.first_chunk()?));
            let mut speeds = SPEED_OFFSETS.iter().filter_map(word);
            if let Some(mhz) = speeds.find(|mhz| *mhz > 0) {
                return Some(mhz.into());
            }
        }
        let end = strings.windows(2).position(|pair| pair == [0, 0])?;
        table = strings.get(end + 2..)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arm_cpuinfo(parts: &[&str]) -> String {
        let core =
            |part| format!("BogoMIPS\t: 48.00\nCPU implementer\t: 0x41\nCPU part\t: {part}\n");
        parts.iter().map(core).collect::<Vec<_>>().join("\n")
    }

    fn put(sys: &Path, file: &str, content: impl AsRef<[u8]>) {
        let file = sys.join(file);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, content).unwrap();
    }

    /// A BIOS structure with a string, an empty socket, and a processor.
    fn smbios(max: u16, current: u16) -> Vec<u8> {
        let processor = |max: u16, current: u16| {
            let speeds = [max.to_le_bytes(), current.to_le_bytes()].concat();
            [&[4, 0x1a][..], &[0; 0x12], &speeds, &[0; 4]].concat()
        };
        let bios = b"\0\x04\0\0EDK II\0\0".to_vec();
        [bios, processor(0, 0), processor(max, current)].concat()
    }

    #[test]
    fn arm64_cores_have_names() {
        assert_eq!(model("model name\t: Xeon\nmodel name\t: Xeon\n"), "Xeon");
        assert_eq!(model(&arm_cpuinfo(&["0xd0c", "0xd0c"])), "Neoverse-N1");
        let mixed = arm_cpuinfo(&["0xd05", "0xd05", "0xd0b"]);
        assert_eq!(model(&mixed), "Cortex-A55 + Cortex-A76");
        assert_eq!(model(&arm_cpuinfo(&["0x1"])), "implementer 0x41 part 0x1");
        assert_eq!(model(""), "");
    }

    #[test]
    fn the_speed_comes_from_the_best_source_that_the_machine_has() {
        let sys = tempfile::tempdir().unwrap();
        let (sys, cores) = (sys.path(), CoreSet::from([0, 1]));
        let of_core = |core: u16, file: &str, value: &str| {
            put(sys, &format!("devices/system/cpu/cpu{core}/{file}"), value);
        };
        let arm = arm_cpuinfo(&["0xd05", "0xd0b"]);
        assert_eq!(mhz(sys, &arm, &cores), 0);
        put(sys, "firmware/dmi/tables/DMI", smbios(3000, 2500));
        of_core(0, "acpi_cppc/nominal_freq", "0\n");
        assert_eq!(mhz(sys, &arm, &cores), 2500);
        of_core(0, "acpi_cppc/nominal_freq", "2800\n");
        assert_eq!(mhz(sys, &arm, &cores), 2800);
        assert_eq!(mhz(sys, "cpu MHz\t\t: 2595.9\n", &cores), 2596);
        of_core(0, "cpufreq/cpuinfo_max_freq", "1800000\n");
        of_core(1, "cpufreq/cpuinfo_max_freq", "2400000\n");
        assert_eq!(mhz(sys, &arm, &cores), 2100, "a little core and a big one");
        assert_eq!(mhz(sys, &arm, &CoreSet::from([1])), 2400);
        of_core(1, "cpufreq/base_frequency", "2000000\n");
        assert_eq!(mhz(sys, &arm, &cores), 1900);
    }

    #[test]
    fn a_table_that_is_cut_short_names_no_speed() {
        let table = smbios(3000, 0);
        assert_eq!(smbios_mhz(&table), Some(3000));
        for length in 0..table.len() - 2 {
            assert_eq!(smbios_mhz(&table[..length]), None, "{length}");
        }
    }
}
