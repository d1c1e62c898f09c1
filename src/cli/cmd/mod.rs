//! Defines the commands: for each, a struct with its flags and arguments, and a function that runs
//! it.

/// Declares a group of commands: the struct that clap parses, and the function that runs it.
macro_rules! commands {
    ($(#[$meta:meta])* $group:ident {
        $($(#[$attr:meta])* $command:ident($args:ty) => $run:path,)*
    }) => {
        $(#[$meta])*
        #[derive(Debug, clap::Subcommand)]
        #[allow(clippy::large_enum_variant, reason = "a process has only one")]
        pub enum $group {
            $($(#[$attr])* $command($args),)*
        }

        impl $group {
            /// Runs the command.
            pub fn run(
                ctx: &mut $crate::context::Ctx,
                command: &Self,
            ) -> $crate::error::CommandResult {
                match command {
                    $(Self::$command(args) => $run(ctx, args),)*
                }
            }
        }
    };
}

pub mod acl;
pub mod agent;
pub mod alloc;
pub mod authority;
mod autopilot;
mod check;
pub mod completion;
mod data_dir;
mod debug;
pub mod demo;
pub mod deployment;
mod doctor;
pub mod eval;
pub mod fmt;
pub mod job;
pub mod join_token;
pub mod keyring;
pub mod misc;
mod monitor;
pub mod namespace;
pub mod node;
pub mod operator;
mod plugin;
pub mod quota;
pub mod raft;
pub mod recovery;
pub mod root_keyring;
pub mod scaling;
pub mod scheduler;
pub mod secure;
pub mod server;
pub mod service;
mod setup;
pub mod snapshot;
pub mod status;
pub mod testnet;
pub mod tls;
mod top;
pub mod var;
pub mod volume;
pub mod why;

use clap::Subcommand as _;

commands! {
    /// The top-level commands, including Nomad's short and deprecated aliases.
    Command {
        Demo(demo::DemoArgs) => demo::demo,
        DemoApp(demo::AppArgs) => demo::app,
        Status(status::StatusArgs) => status::status,
        Why(why::WhyArgs) => why::why,
        Doctor(doctor::DoctorArgs) => doctor::doctor,
        Top(top::TopArgs) => top::top,
        /// Run, change and inspect jobs
        #[command(subcommand)]
        Job(job::Command) => job::Command::run,
        /// Inspect and control allocations
        #[command(subcommand)]
        Alloc(alloc::Command) => alloc::Command::run,
        /// Inspect and manage nodes
        #[command(subcommand)]
        Node(node::Command) => node::Command::run,
        /// Inspect evaluations
        #[command(subcommand)]
        Eval(eval::Command) => eval::Command::run,
        /// Inspect and manage deployments
        #[command(subcommand)]
        Deployment(deployment::Command) => deployment::Command::run,
        /// List, join and remove servers
        #[command(subcommand)]
        Server(server::Command) => server::Command::run,
        /// Inspect services
        #[command(subcommand)]
        Service(service::Command) => service::Command::run,
        /// Inspect scaling policies
        #[command(subcommand)]
        Scaling(scaling::Command) => scaling::Command::run,
        /// Read, write and lock variables
        #[command(subcommand)]
        Var(var::Command) => var::Command::run,
        /// Create and delete host volumes
        #[command(subcommand)]
        Volume(volume::Command) => volume::Command::run,
        /// List CSI plugins
        #[command(subcommand)]
        Plugin(plugin::Command) => plugin::Command::run,
        /// Manage namespaces
        #[command(subcommand)]
        Namespace(namespace::Command) => namespace::Command::run,
        /// Limit what namespaces may use
        #[command(subcommand)]
        Quota(quota::Command) => quota::Command::run,
        /// Manage access: tokens, policies, roles, auth methods
        #[command(subcommand)]
        Acl(acl::Command) => acl::Command::run,
        /// Maintain the cluster: Raft, autopilot, snapshots, keys
        #[command(subcommand)]
        Operator(operator::Command) => operator::Command::run,
        /// Clean up the cluster's state
        #[command(subcommand)]
        System(misc::SystemCommand) => misc::SystemCommand::run,
        /// Create and show certificates for TLS
        #[command(subcommand)]
        Tls(tls::Command) => tls::Command::run,
        /// Run test clusters of real processes on this machine
        #[command(subcommand)]
        Testnet(testnet::Command) => testnet::Command::run,
        /// Set up other programs for this cluster
        #[command(subcommand)]
        Setup(setup::Command) => setup::Command::run,
        Login(acl::login::LoginArgs) => acl::login::login,
        Agent(agent::AgentArgs) => agent::agent,
        AgentInfo(server::AgentInfoArgs) => server::agent_info,
        Check(check::CheckArgs) => check::check,
        /// Check the configuration files of agents
        #[command(subcommand)]
        Config(agent::ConfigCommand) => agent::ConfigCommand::run,
        Monitor(monitor::MonitorArgs) => monitor::monitor,
        Fmt(fmt::FmtArgs) => fmt::fmt,
        Ui(misc::UiArgs) => misc::ui,
        Version(misc::VersionArgs) => misc::version,
        Completion(completion::CompletionArgs) => completion::completion,
        Run(job::RunArgs) => job::run,
        Plan(job::PlanArgs) => job::plan,
        Stop(job::StopArgs) => job::stop,
        Start(job::StartArgs) => job::start,
        Init(job::InitArgs) => job::init,
        Inspect(job::InspectArgs) => job::inspect,
        Validate(job::ValidateArgs) => job::validate,
        Action(job::ActionArgs) => job::action,
        Logs(alloc::LogsArgs) => alloc::logs,
        Exec(alloc::ExecArgs) => alloc::exec,
        Fs(alloc::FsArgs) => alloc::fs,
        #[command(hide = true)]
        AllocStatus(alloc::StatusArgs) => alloc::status,
        #[command(hide = true)]
        NodeStatus(node::StatusArgs) => node::status,
        #[command(hide = true)]
        NodeDrain(node::DrainArgs) => node::drain,
        #[command(hide = true)]
        ClientConfig(node::ConfigArgs) => node::config,
        #[command(hide = true)]
        EvalStatus(eval::StatusArgs) => eval::status,
        #[command(hide = true)]
        ServerMembers(server::MembersArgs) => server::members,
        #[command(hide = true)]
        ServerJoin(server::JoinArgs) => server::join,
        #[command(hide = true)]
        ServerForceLeave(server::ForceLeaveArgs) => server::force_leave,
    }
}

/// `tumen` with all its commands.
pub fn root() -> clap::Command {
    let root = clap::Command::new("tumen")
        // The last one of repeated flags is used.
        .args_override_self(true)
        .disable_help_flag(true)
        .disable_help_subcommand(true);
    Command::augment_subcommands(root)
}

/// Returns the command that `words` start with, and the number of words in its name.
pub fn find<'a>(root: &'a clap::Command, words: &[String]) -> (&'a clap::Command, usize) {
    let mut found = root;
    for (depth, word) in words.iter().enumerate() {
        match found.find_subcommand(word) {
            Some(next) => found = next,
            None => return (found, depth),
        }
    }
    (found, words.len())
}

/// Whether it does nothing without one of its commands.
pub fn is_group(command: &clap::Command) -> bool {
    command.is_subcommand_required_set() || command.get_name() == "tumen"
}

/// Whether the command accepts flags after arguments too, which Nomad's commands do not.
pub fn takes_interspersed_flags(names: &[String]) -> bool {
    matches!(names, [first, ..] if first == "testnet") || *names == ["node", "add"]
}
