//! Finds NVIDIA GPUs through the driver's management library, which machines without GPUs lack.

use std::ffi::OsStr;
use std::sync::LazyLock;

use nvml_wrapper::Nvml;
use nvml_wrapper::error::NvmlError;

use crate::host::Gpu;

/// Loading the library takes long, and the GPUs of a machine do not change while it runs.
static GPUS: LazyLock<Vec<Gpu>> = LazyLock::new(|| match read() {
    Ok(gpus) => gpus,
    Err(
        NvmlError::LibloadingError(_) | NvmlError::LibraryNotFound | NvmlError::DriverNotLoaded,
    ) => Vec::new(),
    Err(error) => {
        tracing::warn!(target: "client", %error, "the machine's NVIDIA GPUs cannot be read");
        Vec::new()
    }
});

/// The GPUs of this machine.
pub(super) fn gpus() -> Vec<Gpu> {
    GPUS.clone()
}

fn read() -> Result<Vec<Gpu>, NvmlError> {
    // Without development packages, only the name with the version exists.
    let library = OsStr::new("libnvidia-ml.so.1");
    let nvml = Nvml::builder().lib_path(library).init()?;
    let driver_version = nvml.sys_driver_version()?;
    let gpus = (0..nvml.device_count()?).map(|index| {
        let device = nvml.device_by_index(index)?;
        Ok(Gpu {
            uuid: device.uuid()?,
            model: device.name()?,
            memory_bytes: device.memory_info()?.total,
            driver_version: driver_version.clone(),
            power_mw: device.power_management_limit().unwrap_or(0),
        })
    });
    gpus.collect()
}
