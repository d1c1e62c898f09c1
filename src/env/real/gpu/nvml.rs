//! Asks NVIDIA's management library, which machines without GPUs lack.

use std::ffi::OsStr;

use nvml_wrapper::error::NvmlError;
use nvml_wrapper::{Device, Nvml};

use super::Look;
use crate::host::Gpu;

/// Without development packages, only the name with the version exists.
const LIBRARY: &str = "libnvidia-ml.so.1";

/// Loads the library for this one look, so that the driver can be unloaded or replaced.
pub(super) fn look() -> Look {
    match read() {
        Ok(look) => look,
        Err(error) if is_not_installed(&error) => Look::default(),
        Err(error) => Look::failed(format!("NVIDIA's library {LIBRARY} fails: {error}")),
    }
}

fn is_not_installed(error: &NvmlError) -> bool {
    let NvmlError::LibloadingError(error) = error else {
        return false;
    };
    // The loader's message begins with the file that it misses, or with the path of a broken one.
    let text = tumen_model::error_chain(error);
    text.contains(&format!("{LIBRARY}: cannot open shared object file"))
}

fn read() -> Result<Look, NvmlError> {
    let nvml = Nvml::builder().lib_path(OsStr::new(LIBRARY)).init()?;
    let driver_version = nvml.sys_driver_version()?;
    let mut look = Look::default();
    for index in 0..nvml.device_count()? {
        let device = nvml.device_by_index(index);
        match device.and_then(|device| units(&device, &driver_version)) {
            Ok(gpus) => look.gpus.extend(gpus),
            Err(error) => look.problems.push(format!("GPU {index} fails: {error}")),
        }
    }
    Ok(look)
}

/// What tasks can be given of a GPU: itself, or its instances if it is divided.
fn units(device: &Device<'_>, driver_version: &str) -> Result<Vec<Gpu>, NvmlError> {
    let power_mw = device.power_management_limit().unwrap_or(0);
    let describe = |device: &Device<'_>| {
        Ok::<_, NvmlError>(Gpu {
            uuid: device.uuid()?,
            model: device.name()?,
            memory_bytes: device.memory_info()?.total,
            driver_version: driver_version.to_owned(),
            power_mw,
            problem: None,
        })
    };
    // Most models, and old drivers, do not know the question.
    if !device.mig_mode().is_ok_and(|mode| mode.current == 1) {
        return Ok(vec![describe(device)?]);
    }
    let mut instances = Vec::new();
    for index in 0..device.mig_device_count()? {
        match device.mig_device_by_index(index) {
            Ok(instance) => instances.push(describe(&instance)?),
            Err(NvmlError::NotFound) => {}
            Err(error) => return Err(error),
        }
    }
    if instances.is_empty() {
        instances.push(Gpu {
            problem: Some("it is in MIG mode, but has no instances".to_owned()),
            ..describe(device)?
        });
    }
    Ok(instances)
}
