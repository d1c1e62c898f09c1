//! `server …` and `agent-info`

use super::authority;
use crate::api_config::GeneralFlags;
use crate::context::Ctx;
use crate::error::{CommandError, CommandResult, ErrorContext, OK};
use crate::hint;
use crate::http_client::Client;
use crate::json::FormatFlags;
use crate::output::table;
use tumen_dto::agent::{AgentMember, AgentMembers, AgentSelf, JoinResponse};
use tumen_model::text::address::join_host_port;

commands! {
    /// `server …`
    Command {
        Members(MembersArgs) => members,
        Join(JoinArgs) => join,
        ForceLeave(ForceLeaveArgs) => force_leave,
        Remove(authority::RemoveArgs) => authority::remove,
    }
}

/// List servers and their status
#[derive(Debug, clap::Args)]
pub struct MembersArgs {
    /// Print more columns
    #[arg(long)]
    verbose: bool,
    /// Same as -verbose
    #[arg(long)]
    detailed: bool,
    /// Accepted for compatibility; has no effect
    #[arg(long = "ui")]
    _ui: bool,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Join the agent to other agents
#[derive(Debug, clap::Args)]
pub struct JoinArgs {
    /// Addresses of agents to join
    #[arg(required = true, value_name = "ADDRESS")]
    addresses: Vec<String>,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Force a failed member into the state "left"
#[derive(Debug, clap::Args)]
pub struct ForceLeaveArgs {
    /// Name of the member
    #[arg(value_name = "MEMBER")]
    name: String,
    /// Remove the member from the list completely
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    general: GeneralFlags,
}

/// Show status information of the agent
#[derive(Debug, clap::Args)]
pub struct AgentInfoArgs {
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    general: GeneralFlags,
}

pub fn members(ctx: &mut Ctx, args: &MembersArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let attempt = "Error querying servers";
    let response = client.get("/v1/agent/members").send().context(attempt)?;
    let found: AgentMembers = response.json().context(attempt)?;
    let mut list = found.members;
    list.sort_by(|a, b| a.name.cmp(&b.name));
    let (leaders, errors) = leaders(&client, &list);
    let data = || {
        let mut list = list.clone();
        for member in list.iter_mut().filter(|m| is_leader(m, &leaders)) {
            member.tags.insert("Leader".to_owned(), "true".to_owned());
        }
        serde_json::to_value(&list).map_err(|e| CommandError::new(e.to_string()))
    };
    if let Some(done) = ctx.print_formatted(&args.format, data) {
        return done;
    }
    let detailed = args.verbose || args.detailed;
    ctx.println(rows(&list, &leaders, detailed));
    hint::show(ctx, &client, "View and manage servers", "/ui/servers");
    if !errors.is_empty() {
        return Err(CommandError::new(errors.join("\n")));
    }
    Ok(OK)
}

/// The RPC addresses of the regions' leaders, and an error for each region without one.
fn leaders(client: &Client, members: &[AgentMember]) -> (Vec<(String, String)>, Vec<String>) {
    let mut regions: Vec<&String> = members
        .iter()
        .filter_map(|m| m.tags.get("region"))
        .collect();
    regions.sort();
    regions.dedup();
    let (mut found, mut errors) = (Vec::new(), Vec::new());
    for region in regions {
        let client = client.in_region(region);
        match client.get("/v1/status/leader").read::<String>() {
            Ok(address) if !address.is_empty() => found.push((region.clone(), address)),
            Ok(_) => errors.push(format!(
                "Error determining leaders: Region {region} has no leader"
            )),
            Err(error) => errors.push(format!(
                "Error determining leaders: Region {region}: {error}"
            )),
        }
    }
    (found, errors)
}

/// Whether the member is the leader of its region.
fn is_leader(member: &AgentMember, leaders: &[(String, String)]) -> bool {
    let tag = |name: &str| member.tags.get(name).map_or("", String::as_str);
    let rpc = join_host_port(&member.addr, tag("port"));
    (leaders.iter()).any(|(region, at)| *region == tag("region") && *at == rpc)
}

fn rows(members: &[AgentMember], leaders: &[(String, String)], detailed: bool) -> String {
    let mut head = vec!["Name", "Address", "Port", "Status", "Leader"];
    head.extend(detailed.then_some("Protocol"));
    head.extend(["Raft Version", "Build", "Datacenter", "Region"]);
    head.extend(detailed.then_some("Tags"));
    let mut rows = table(head);
    for member in members {
        let tag = |name: &str| member.tags.get(name).cloned().unwrap_or_default();
        let mut cells = vec![
            member.name.clone(),
            member.addr.clone(),
            member.port.to_string(),
            member.status.clone(),
            is_leader(member, leaders).to_string(),
        ];
        cells.extend(detailed.then(|| member.protocol_cur.to_string()));
        cells.extend([tag("raft_vsn"), tag("build"), tag("dc"), tag("region")]);
        cells.extend(detailed.then(|| {
            let tags = member.tags.iter().map(|(k, v)| format!("{k}={v}"));
            tags.collect::<Vec<_>>().join(",")
        }));
        rows.row(cells);
    }
    rows.render()
}

pub fn join(ctx: &mut Ctx, args: &JoinArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let call = client.put("/v1/agent/join");
    let addresses = args.addresses.iter();
    let call = addresses.fold(call, |call, address| call.query("address", address));
    let response: JoinResponse = call.read().context("Error joining")?;
    if !response.error.is_empty() {
        return Err(CommandError::new(format!(
            "Error joining: failed joining: {}",
            response.error
        )));
    }
    ctx.println(format!(
        "Joined {} servers successfully",
        response.num_joined
    ));
    Ok(OK)
}

pub fn force_leave(ctx: &mut Ctx, args: &ForceLeaveArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let call = client
        .put("/v1/agent/force-leave")
        .query("node", &args.name);
    let call = if args.prune {
        call.query("prune", true)
    } else {
        call
    };
    call.send().context("Error force-leaving server")?;
    Ok(OK)
}

pub fn agent_info(ctx: &mut Ctx, args: &AgentInfoArgs) -> CommandResult {
    let client = ctx.client(&args.general)?;
    let attempt = "Error querying agent info: failed querying self endpoint";
    let response = client.get("/v1/agent/self").send().context(attempt)?;
    if let Some(done) = ctx.print_formatted(&args.format, || response.json().context(attempt)) {
        return done;
    }
    let about: AgentSelf = response.json().context(attempt)?;
    for (section, facts) in &about.stats {
        ctx.println(section);
        for (key, value) in facts {
            ctx.println(format!("  {key} = {value}"));
        }
    }
    Ok(OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_with_an_ipv6_address_is_found() {
        let tags = [("region", "global"), ("port", "4647")];
        let member = AgentMember {
            addr: "::1".to_owned(),
            tags: tags.map(|(k, v)| (k.to_owned(), v.to_owned())).into(),
            ..AgentMember::default()
        };
        let leader = |at: &str| [("global".to_owned(), at.to_owned())];
        assert!(is_leader(&member, &leader("[::1]:4647")));
        assert!(!is_leader(&member, &leader("[::2]:4647")));
    }
}
