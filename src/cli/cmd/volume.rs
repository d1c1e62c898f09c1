//! `volume …`

mod claim;

use hcl_edit::structure::{Attribute, Block, Structure};

use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::http_client::{Client, escape};
use crate::json::FormatFlags;
use crate::output::{Pairs, section, table};
use crate::spec_file::{self, string};
use tumen_dto::volume::{HostVolume, HostVolumeRequest, HostVolumeResponse, VolumeCapability};

const EXAMPLE: &str = include_str!("volume.nomad.hcl");
const LISTING: &str = "Error querying volumes";

commands! {
    /// `volume …`
    Command {
        Create(CreateArgs) => create,
        Register(RegisterArgs) => register,
        Status(StatusArgs) => status,
        Delete(DeleteArgs) => delete,
        Init(InitArgs) => init,
        /// List and delete the claims of sticky volumes
        #[command(subcommand)]
        Claim(claim::Command) => claim::Command::run,
    }
}

/// Make a host volume on a node
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    /// Path of the volume's specification; `-` reads standard input
    path: String,
    /// Accepted for compatibility: the volume is ready when the command ends
    #[arg(long = "detach")]
    _detach: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Register an existing directory of a node as a host volume
#[derive(Debug, clap::Args)]
pub struct RegisterArgs {
    /// Path of the volume's specification; `-` reads standard input
    path: String,
    #[command(flatten)]
    general: GeneralFlags,
}

/// List the created host volumes, or show one
#[derive(Debug, clap::Args)]
pub struct StatusArgs {
    /// Id or prefix of a volume
    volume: Option<String>,
    /// `host`, or `csi`, of which there are none
    #[arg(long = "type", value_name = "TYPE", default_value = "host")]
    kind: String,
    /// List only the volumes on the node with this id or prefix
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// List only the volumes in this node pool
    #[arg(long, value_name = "POOL")]
    node_pool: Option<String>,
    /// Print full ids
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Delete a host volume with its data
///
/// The directory of a registered volume stays.
#[derive(Debug, clap::Args)]
pub struct DeleteArgs {
    /// Id or prefix of the volume
    volume: String,
    /// Must be `host`
    #[arg(long = "type", value_name = "TYPE", default_value = "host")]
    kind: String,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Write an example specification of a host volume
///
/// An existing file is never overwritten.
#[derive(Debug, clap::Args)]
pub struct InitArgs {
    /// Path of the new file
    #[arg(default_value = "volume.nomad.hcl")]
    file: String,
    /// Must be `host`
    #[arg(long = "type", value_name = "TYPE", default_value = "host")]
    kind: String,
    #[command(flatten)]
    _general: GeneralFlags,
}

fn require_host(kind: &str) -> Result<(), CommandError> {
    if kind == "host" {
        return Ok(());
    }
    let text = format!("Volumes of the type \"{kind}\" are not supported");
    Err(CommandError::new(text))
}

fn create(ctx: &mut Ctx, args: &CreateArgs) -> CommandResult {
    send(ctx, &args.path, &args.general, "create", "Created")
}

fn register(ctx: &mut Ctx, args: &RegisterArgs) -> CommandResult {
    send(ctx, &args.path, &args.general, "register", "Registered")
}

fn send(
    ctx: &mut Ctx,
    path: &str,
    general: &GeneralFlags,
    verb: &str,
    done: &str,
) -> CommandResult {
    let text = spec_file::read(ctx, path);
    let text = text.map_err(|e| CommandError::new(format!("Error reading {path}: {e}")))?;
    let volume = from_hcl(&text)
        .map_err(|e| CommandError::new(format!("Error decoding the volume {path}: {e}")))?;
    let client = ctx.client(general)?;
    let response = client
        .put_json(
            format!("/v1/volume/host/{verb}"),
            &HostVolumeRequest { volume },
        )
        .send()
        .context("Error creating volume")?;
    let made: HostVolumeResponse = response.json().context("Error creating volume")?;
    let (name, id) = (made.volume.name, made.volume.id);
    ctx.println(format!("{done} host volume {name} with ID {id}"));
    Ok(OK)
}

/// The volumes whose ids begin with `prefix`.
fn volumes(client: &Client, prefix: &str) -> Result<Vec<HostVolume>, CommandError> {
    let call = client.get("/v1/volumes").query("type", "host");
    call.query("prefix", prefix).read().context(LISTING)
}

fn find(client: &Client, prefix: &str) -> Result<HostVolume, CommandError> {
    let mut found = volumes(client, prefix)?;
    match found.len() {
        1 => Ok(found.remove(0)),
        0 => Err(CommandError::new(format!(
            "No volume with prefix \"{prefix}\" found"
        ))),
        _ => Err(CommandError::new(format!(
            "Prefix matched multiple volumes\n\n{}",
            rows(&found, true)
        ))),
    }
}

fn short(id: &str, verbose: bool) -> String {
    let length = if verbose { id.len() } else { 8 };
    id.chars().take(length).collect()
}

fn rows(found: &[HostVolume], verbose: bool) -> String {
    let rows = found.iter().map(|volume| {
        vec![
            short(&volume.id, verbose),
            volume.name.clone(),
            volume.namespace.clone(),
            volume.plugin_id.clone(),
            short(&volume.node_id, verbose),
            volume.node_pool.clone(),
            volume.state.clone(),
        ]
    });
    let titles = [
        "ID",
        "Name",
        "Namespace",
        "Plugin ID",
        "Node ID",
        "Node Pool",
        "State",
    ];
    table(titles).rows(rows).render()
}

fn status(ctx: &mut Ctx, args: &StatusArgs) -> CommandResult {
    if args.kind == "csi" && args.volume.is_none() {
        let none = ctx.print_formatted(&args.format, || Ok(serde_json::json!([])));
        return none.unwrap_or_else(|| {
            ctx.println(section("Container Storage Interface", "No CSI volumes"));
            Ok(OK)
        });
    }
    require_host(&args.kind)?;
    let client = ctx.client(&args.general)?;
    let Some(prefix) = &args.volume else {
        let mut found = volumes(&client, "")?;
        found.retain(|volume| {
            volume
                .node_id
                .starts_with(args.node.as_deref().unwrap_or_default())
                && (args.node_pool.as_ref()).is_none_or(|pool| *pool == volume.node_pool)
        });
        if let Some(done) = ctx.print_formatted(&args.format, || {
            Ok(serde_json::to_value(&found).expect("plain data always has a JSON form"))
        }) {
            return done;
        }
        let text = if found.is_empty() {
            "No dynamic host volumes".to_owned()
        } else {
            rows(&found, args.verbose)
        };
        ctx.println(section("Dynamic Host Volumes", &text));
        return Ok(OK);
    };
    let volume = find(&client, prefix)?;
    if let Some(done) = ctx.print_formatted(&args.format, || {
        Ok(serde_json::to_value(&volume).expect("plain data always has a JSON form"))
    }) {
        return done;
    }
    let head = Pairs::new()
        .with("ID", short(&volume.id, args.verbose))
        .with("Name", &volume.name)
        .with("Namespace", &volume.namespace)
        .with("Plugin ID", &volume.plugin_id)
        .with("Node ID", short(&volume.node_id, args.verbose))
        .with("Node Pool", &volume.node_pool)
        .with("State", &volume.state)
        .with("Host Path", &volume.host_path);
    ctx.println(head.render());
    Ok(OK)
}

fn delete(ctx: &mut Ctx, args: &DeleteArgs) -> CommandResult {
    require_host(&args.kind)?;
    let client = ctx.client(&args.general)?;
    let id = find(&client, &args.volume)?.id;
    client
        .delete(format!("/v1/volume/host/{}", escape(&id)))
        .send()
        .context("Error deleting volume")?;
    ctx.println(format!("Successfully deleted volume \"{id}\"!"));
    Ok(OK)
}

fn init(ctx: &mut Ctx, args: &InitArgs) -> CommandResult {
    require_host(&args.kind)?;
    spec_file::write_example("File", &args.file, EXAMPLE)?;
    ctx.println(format!(
        "Example volume specification written to {}",
        args.file
    ));
    Ok(OK)
}

/// Parses the specification of a volume.
fn from_hcl(text: &str) -> Result<HostVolume, String> {
    let body = spec_file::parse(text)?;
    let mut volume = HostVolume::default();
    for part in body.iter() {
        match part {
            Structure::Attribute(found) => set(&mut volume, found)?,
            Structure::Block(found) => add(&mut volume, found)?,
        }
    }
    Ok(volume)
}

fn set(volume: &mut HostVolume, found: &Attribute) -> Result<(), String> {
    let field = match found.key.as_str() {
        "name" => &mut volume.name,
        "namespace" => &mut volume.namespace,
        "plugin_id" => &mut volume.plugin_id,
        "node_id" => &mut volume.node_id,
        "node_pool" => &mut volume.node_pool,
        "host_path" => &mut volume.host_path,
        "type" => {
            return match string(found)?.as_str() {
                "host" => Ok(()),
                other => Err(format!("volumes of the type {other:?} are not supported")),
            };
        }
        "capacity" | "capacity_min" | "capacity_max" => {
            let key = found.key.as_str();
            return Err(format!(
                "{key} is not supported: the plugin mkdir limits no size"
            ));
        }
        other => return Err(format!("unknown key {other:?}")),
    };
    *field = string(found)?;
    Ok(())
}

fn add(volume: &mut HostVolume, found: &Block) -> Result<(), String> {
    let pairs = found.body.iter().map(|pair| {
        let pair = pair.as_attribute();
        let pair = pair.ok_or_else(|| format!("{} has no blocks", found.ident.as_str()))?;
        Ok((pair.key.as_str().to_owned(), string(pair)?))
    });
    let mut pairs = pairs.collect::<Result<std::collections::BTreeMap<_, _>, String>>()?;
    match found.ident.as_str() {
        "parameters" => volume.parameters = pairs,
        "capability" => volume.requested_capabilities.push(VolumeCapability {
            access_mode: pairs.remove("access_mode").unwrap_or_default(),
            attachment_mode: pairs.remove("attachment_mode").unwrap_or_default(),
        }),
        "constraint" => {
            return Err("a constraint is not supported: name the node with node_id".to_owned());
        }
        other => return Err(format!("unknown block {other:?}")),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_is_valid() {
        let volume = from_hcl(EXAMPLE).unwrap();
        assert_eq!(
            (volume.name.as_str(), volume.plugin_id.as_str()),
            ("example", "mkdir")
        );
        assert_eq!(volume.parameters["mode"], "0755");
        assert_eq!(
            volume.requested_capabilities[0].attachment_mode,
            "file-system"
        );
    }

    #[test]
    fn what_is_not_supported_is_named() {
        let refused = |text: &str| from_hcl(text).unwrap_err();
        assert!(refused("type = \"csi\"").contains("\"csi\" are not supported"));
        assert!(refused("capacity_min = \"1GB\"").contains("capacity_min is not supported"));
        assert!(refused("constraint {}").contains("node_id"));
        assert_eq!(refused("nam = \"x\""), "unknown key \"nam\"");
    }
}
