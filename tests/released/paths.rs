//! Every public path of a0a4178, as rustdoc lists them for that commit. If this file compiles, they
//! all exist. Never remove one: when an item moves, re-export it in `src/lib.rs`.

#![expect(unused_imports, reason = "importing is the test")]

use tumen::agent::command::{self as _, run as _, validate as _};
use tumen::agent::config::flags::{self as _, AgentArgs as _, parse as _};
use tumen::agent::config::schema::{
    self as _, BLOCKS as _, KeySupport as _, keys as _, nearest as _, pattern as _, support as _,
};
use tumen::agent::config::settings::{
    self as _, Key as _, LoadError as _, Place as _, Setting as _, Settings as _, load as _,
    parse as _,
};
use tumen::agent::config::{
    self as _, Addrs as _, AuditConfig as _, ClientConfig as _, Config as _, ConfigErrors as _,
    HostInfo as _, IngressConfig as _, JoinConfig as _, Ports as _, ServerConfig as _,
    TlsConfig as _, resolve_names as _,
};
use tumen::agent::notify::{self as _, SOCKET as _, ready as _, stopping as _};
use tumen::agent::offline::{
    self as _, Content as _, InspectError as _, Peer as _, RaftInfo as _, ReadError as _,
    RecoveryError as _, RecoveryReport as _, Secrets as _, ServerId as _, client_state as _,
    find_raft_dir as _, inspect as _, raft_info as _, raft_log as _, raft_state as _, recover as _,
    redact as _, reset_bootstrap as _, snapshot_state as _,
};
use tumen::agent::{self as _, Agent as _, BuildError as _, REVISION as _, VERSION as _};
use tumen::auth::assertion::{self as _, SigningKey as _, thumbprint as _};
use tumen::auth::claims::{self as _, Attributes as _, Expected as _, check as _};
use tumen::auth::jwk::{self as _, PublicKey as _, from_jwks as _, from_pem as _};
use tumen::auth::jwt::{self as _, Algorithm as _, Jwt as _, JwtError as _, encode as _};
use tumen::auth::name_template::{self as _, fill as _};
use tumen::auth::policy::{
    self as _, Grade as _, Intentions as _, PathRule as _, Policy as _, PolicyError as _, Rule as _,
};
use tumen::auth::{self as _, Acl as _, Workload as _};
use tumen::cli::{self as _, run as _};
use tumen::client::alloc_runner::{
    self as _, AllocCommand as _, AllocRunner as _, AllocState as _, ClientContext as _,
    CommandReply as _, INBOX_MAX as _,
};
use tumen::client::artifact::{
    self as _, ArtifactOptions as _, ExtraPath as _, FETCH_ARTIFACT as _, Limits as _,
    fetch_artifact_main as _,
};
use tumen::client::driver::docker::{
    self as _, DockerDriver as _, DockerOptions as _, EngineKind as _, check_endpoint as _,
};
use tumen::client::driver::exec::{
    self as _, ExecDriver as _, ExecOptions as _, Host as _, IdRanges as _, Kind as _,
    NamespaceMode as _, helper_main as _,
};
use tumen::client::driver::mock::{self as _, MockDriver as _};
use tumen::client::driver::signal::{self as _, KILL as _, number as _};
use tumen::client::driver::{
    self as _, Driver as _, DriverError as _, DriverEvent as _, DriverFingerprint as _,
    DriverState as _, Drivers as _, EventSink as _, ExecRequest as _, ExitResult as _,
    KnownNetwork as _, LogTarget as _, NetworkSpec as _, NodeFacts as _, SharedNetwork as _,
    StartError as _, TaskDirs as _, TaskHandle as _, TaskPort as _, TaskResources as _,
    TaskSpec as _, TaskVolume as _, granted_cores as _, granted_gpus as _, helper_main as _,
    task_ports as _,
};
use tumen::client::fingerprint::{
    self as _, COMPATIBLE_VERSION as _, NodeConfig as _, SIGNALS as _, differs as _, node as _,
};
use tumen::client::logs::{
    self as _, Cursor as _, LogReader as _, LogWriter as _, Output as _, Position as _,
    file_index as _, file_name as _, stream_file as _, stream_logs as _,
};
use tumen::client::network::{self as _, HostNetworks as _, NetworkOptions as _, Networks as _};
use tumen::client::template::{
    self as _, Context as _, Data as _, Dependency as _, Instance as _, NodeInfo as _,
    Rendered as _, ServiceSummary as _, Source as _, Values as _, Variable as _, VaultSecret as _,
    render as _,
};
use tumen::client::{
    self as _, AllocRecord as _, Client as _, Config as _, Dependencies as _, Identity as _,
    StartError as _, StateDb as _, TaskPaths as _, TemplateConfig as _, VaultConfig as _,
    load_existing_identity as _, load_identity as _,
};
use tumen::consensus::{
    self as _, AddressResolver as _, Bootstrap as _, COMMAND_BYTES_MAX as _, Config as _,
    Consensus as _, EntryContent as _, IdentityError as _, Leader as _, Leadership as _,
    LogConfig as _, LogEntry as _, LogError as _, Member as _, MembershipError as _, Peer as _,
    Progress as _, ProposeError as _, RaftInfo as _, ReadError as _, RecoveryError as _,
    RecoveryReport as _, Role as _, SLOWDOWN_MAX as _, ServerId as _, SnapshotPolicy as _,
    StartError as _, Status as _, Timers as _, TransferError as _, read_entries as _,
    read_info as _, read_state as _, recover as _, reset_bootstrap as _,
};
use tumen::env::alloc_fs::{
    self as _, AllocFs as _, FileInfo as _, FsError as _, FsResult as _, MemoryDir as _,
    NewFile as _, RootedPath as _, TreeEntry as _, TreeEntryKind as _,
};
use tumen::env::archive::{
    self as _, Archive as _, ArchiveError as _, Configuration as _, Meta as _, Server as _,
    digest as _, dir_header as _, file_header as _, pack_files as _,
};
use tumen::env::atomic_file::{self as _, AtomicFileError as _, Magic as _, load as _, save as _};
use tumen::env::backoff::{self as _, Backoff as _};
use tumen::env::disk::{
    self as _, Disk as _, DiskFile as _, DiskLock as _, DiskResult as _, Open as _, read_all as _,
    replace as _,
};
use tumen::env::faults::control::{
    self as _, ControlError as _, INITIAL_FAULTS as _, injector_from_env as _, listen as _,
    serve as _, set_faults as _,
};
use tumen::env::faults::cpu::{self as _, run as _};
use tumen::env::faults::{self as _, DiskFault as _, FaultInjector as _, Faults as _, Link as _};
use tumen::env::fetch::{self as _, Fetch as _, Limits as _, Redirects as _, Trust as _};
use tumen::env::host::{
    self as _, DiskUsage as _, Gpu as _, Host as _, HostFacts as _, HostUsage as _,
    name_servers as _,
};
use tumen::env::http1::{self as _, exchange as _, send as _};
use tumen::env::log::{
    self as _, Format as _, LINES_KEPT as _, Level as _, LogLayer as _, LogLine as _, LogNext as _,
    LogRing as _, LogSubscription as _, UnknownLevel as _,
};
use tumen::env::metrics::{
    self as _, Aggregate as _, INTERVAL as _, Key as _, Labels as _, Metrics as _, Observed as _,
    Snapshot as _,
};
use tumen::env::pprof::{self as _, Profile as _};
use tumen::env::process::{self as _, Process as _, Within as _};
use tumen::env::prometheus::{self as _, CONTENT_TYPE as _, text as _};
use tumen::env::real::{
    self as _, MountEntry as _, RealAllocFs as _, RealClock as _, RealDisk as _, RealEntropy as _,
    RealHost as _, RealNet as _, RealStore as _, RealStores as _, ThreadInfo as _,
    become_user as _, interfaces as _, listen_redirected as _, original_file_limit as _,
    own_mounts as _, quick_facts as _, raise_file_limit as _, raise_network_thread_priority as _,
    raise_priority as _, remove_tree as _, reset_priority as _, reset_thread_priority as _,
    set_file_limit as _, threads as _,
};
use tumen::env::sim::{
    self as _, SimAllocFs as _, SimClock as _, SimDisk as _, SimEntropy as _, SimHost as _,
    SimNet as _, SimNetwork as _, SimStore as _, SimWorld as _,
};
use tumen::env::store::{
    self as _, Batch as _, Pair as _, Store as _, StoreError as _, Stores as _,
};
use tumen::env::task_list::{
    self as _, CpuRecording as _, CpuTimes as _, Listed as _, TaskInfo as _, kind as _,
    listed as _, tasks as _,
};
use tumen::env::tls::{
    self as _, Authority as _, CLOCK_SKEW as _, Cause as _, Certificate as _, ClientConfig as _,
    Clients as _, FileError as _, Hello as _, Identity as _, Issued as _, Lifetime as _,
    Names as _, PemFile as _, Protocol as _, RootCertStore as _, Secured as _, ServerConfig as _,
    Subject as _, SubjectPart as _, Successor as _, WallTime as _, accept as _, agent_client as _,
    authorities as _, authorities_of as _, certificate_of as _, certificates as _, connect as _,
    create_authority as _, explain as _, first_byte as _, host_request as _, is_hello as _,
    joining as _, machine_authorities as _, of_machine as _, peek_hello as _, provider as _,
    server as _, server_for_hosts as _, signing_request as _, trusting as _, verifying as _,
};
use tumen::env::{
    self as _, AllocFs as _, Clock as _, Conn as _, Datagram as _, Disk as _, DiskFile as _,
    Elapsed as _, Entropy as _, Env as _, Host as _, Listener as _, LogRing as _, Metrics as _,
    Net as _, Runtime as _, SteadyClock as _, Store as _, Stores as _, Stream as _, Task as _,
    TaskError as _, TaskSet as _, blocking as _, spawn as _, spawn_essential as _, timeout as _,
    timeout_at as _,
};
use tumen::federation::{
    self as _, Federation as _, NoPath as _, RegionService as _, SAVED_REGIONS_KEY as _,
    Tunnel as _, TunnelSender as _, load_saved as _, tunnel_listener as _,
};
use tumen::gossip::keyring::{self as _, Key as _, KeyError as _, Keyring as _, PlainGossip as _};
use tumen::gossip::{
    self as _, Bound as _, Gossip as _, GossipError as _, JoinRefusal as _, Key as _,
    KeyError as _, Keyring as _, Party as _, PlainGossip as _, PushPullError as _,
    RecordError as _, bind as _,
};
use tumen::gotemplate::{
    self as _, Absent as _, Budget as _, Func as _, Functions as _, Limits as _, List as _,
    Map as _, Struct as _, Syntax as _, Template as _, TemplateError as _, Value as _, equal as _,
    print as _, quote as _, sprintf as _,
};
use tumen::http::dto::acl::{
    self as _, AclPolicy as _, AclRole as _, AclRolePolicy as _, AclToken as _, AclTokenRole as _,
    BootstrapRequest as _, ExchangeRequest as _, ExchangeResponse as _, Grade as _,
    IntroductionRequest as _, IntroductionResponse as _, JobAcl as _, NamespaceRule as _,
    OPEN_POLICY as _, OneTimeToken as _, OneTimeTokenResponse as _, PathRule as _, Rule as _,
    RulesJson as _, VariablesRule as _,
};
use tumen::http::dto::agent::{
    self as _, AgentHealth as _, AgentMember as _, AgentMembers as _, AgentSelf as _,
    HostData as _, HostDataResponse as _, HostDiskUsage as _, JoinResponse as _,
    KeyringRequest as _, KeyringResponse as _, RoleHealth as _, SchedulerWorker as _,
    SchedulerWorkerConfig as _, SchedulerWorkers as _,
};
use tumen::http::dto::alloc::{
    self as _, AllocDeploymentStatus as _, AllocListStub as _, AllocMetric as _,
    AllocNetworkStatus as _, AllocState as _, AllocStopResponse as _, AllocatedCpu as _,
    AllocatedMemory as _, AllocatedResources as _, AllocatedSharedResources as _,
    AllocatedTaskResources as _, Allocation as _, DesiredTransition as _, DnsConfig as _,
    NetworkResource as _, NodeScoreMeta as _, Port as _, PortMapping as _, RescheduleEvent as _,
    RescheduleTracker as _, Resources as _, TaskEvent as _, TaskLifecycle as _, TaskState as _,
};
use tumen::http::dto::client::base64_bytes::{self as _, deserialize as _, serialize as _};
use tumen::http::dto::client::{
    self as _, AllocFileInfo as _, AllocResourceUsage as _, AllocRestartRequest as _,
    AllocSignalRequest as _, CheckQueryResult as _, CpuStats as _, DiskStats as _, ExecData as _,
    ExecInput as _, ExecOutput as _, ExecResult as _, HostCpuStats as _, HostMemoryStats as _,
    HostStats as _, IndexOnly as _, MemoryStats as _, NodeIdentity as _, NodeIdentityRequest as _,
    NodeMetadata as _, NodeMetadataRequest as _, ResourceUsage as _, StreamFrame as _,
    TaskResourceUsage as _, TtySize as _, UsageSample as _,
};
use tumen::http::dto::convert::{
    self as _, NodeExtras as _, acl_policy as _, acl_policy_stub as _, acl_role as _,
    acl_token as _, acl_token_stub as _, actions as _, alloc as _, alloc_stats as _,
    alloc_stub as _, anonymous_token as _, auth_config_of as _, auth_method as _,
    auth_method_stub as _, autopilot_config as _, autopilot_config_of as _, binding_rule as _,
    binding_rule_stub as _, check as _, cluster_health as _, deployment as _, eval as _,
    eval_stub as _, file_info as _, frame as _, host_stats as _, job_diff as _, job_stub as _,
    job_summary as _, member as _, metric as _, node as _, node_stub as _, one_time_token as _,
    planned as _, raft as _, root_key as _, scale_status as _, scheduler_config as _, service as _,
    submission as _, task_event as _, task_state as _, variable as _, variable_meta as _,
    warnings as _,
};
use tumen::http::dto::deployment::{
    self as _, Deployment as _, DeploymentAllocHealthRequest as _, DeploymentPauseRequest as _,
    DeploymentPromoteRequest as _, DeploymentState as _, DeploymentUpdateResponse as _,
};
use tumen::http::dto::diff::{
    self as _, FieldDiff as _, JobDiff as _, ObjectDiff as _, TaskDiff as _, TaskGroupDiff as _,
};
use tumen::http::dto::eval::{
    self as _, EvalCountResponse as _, EvalDeleteRequest as _, EvalDeleteResponse as _,
    Evaluation as _, EvaluationStub as _,
};
use tumen::http::dto::job::group::{
    self as _, Cni as _, Disconnect as _, Dns as _, EphemeralDisk as _, Migrate as _, Network as _,
    Port as _, Reschedule as _, Restart as _, Scaling as _, TaskGroup as _, Update as _,
    Volume as _, scaling as _,
};
use tumen::http::dto::job::{
    self as _, Affinity as _, Constraint as _, Job as _, Link as _, Parameterized as _,
    Periodic as _, Spread as _, SpreadTarget as _, Ui as _, VersionTag as _, job as _,
    multiregion as _,
};
use tumen::http::dto::jobs::{
    self as _, DesiredUpdates as _, EvalOptions as _, GroupScaleStatus as _, GroupSummary as _,
    JobAction as _, JobChildren as _, JobDeregisterResponse as _, JobDispatchRequest as _,
    JobDispatchResponse as _, JobEvaluateRequest as _, JobListStub as _, JobPlanRequest as _,
    JobPlanResponse as _, JobRegisterRequest as _, JobRegisterResponse as _, JobRevertRequest as _,
    JobScaleRequest as _, JobScaleStatus as _, JobStabilityRequest as _, JobSubmission as _,
    JobSummary as _, JobTagRequest as _, JobTagResponse as _, JobValidateRequest as _,
    JobValidateResponse as _, JobVersionsResponse as _, JobsParseRequest as _,
    PeriodicForceResponse as _, PlanAnnotations as _, ScalingEvent as _, ScalingPolicyStub as _,
};
use tumen::http::dto::join_token::{self as _, JoinToken as _, JoinTokenRequest as _};
use tumen::http::dto::misc::{
    self as _, FuzzyMatch as _, FuzzySearchRequest as _, FuzzySearchResponse as _, GaugeValue as _,
    MetricsSummary as _, Namespace as _, NamespaceCapabilities as _,
    NamespaceNodePoolConfiguration as _, PointValue as _, SampledValue as _, SearchRequest as _,
    SearchResponse as _,
};
use tumen::http::dto::node::{
    self as _, DrainSpec as _, DrainStrategy as _, DriverInfo as _, HostNetwork as _,
    HostVolume as _, LastDrain as _, Node as _, NodeAddress as _, NodeCore as _, NodeCpu as _,
    NodeDisk as _, NodeDrainRequest as _, NodeEligibilityRequest as _, NodeEvent as _,
    NodeListStub as _, NodeMemory as _, NodeNetwork as _, NodePool as _, NodeProcessors as _,
    NodeReservedCpu as _, NodeReservedNetworks as _, NodeReservedResources as _,
    NodeResources as _, NodeTopology as _, NodeUpdateResponse as _,
};
use tumen::http::dto::nullable::{self as _, deserialize as _, serialize as _};
use tumen::http::dto::operator::{
    self as _, AgentTls as _, AutopilotConfiguration as _, AutopilotHealth as _,
    AutopilotServer as _, FirstSteps as _, FirstToken as _, LeadershipSide as _,
    LeadershipTransfer as _, PreemptionConfig as _, RaftConfiguration as _, RaftServer as _,
    SchedulerConfiguration as _, SchedulerConfigurationResponse as _, SchedulerSetResponse as _,
    TlsAuthority as _,
};
use tumen::http::dto::page::{
    self as _, ACT as _, Page as _, PageRequest as _, Pages as _, RUN as _, decoded as _,
    encoded as _,
};
use tumen::http::dto::quota::{
    self as _, QuotaLimit as _, QuotaResources as _, QuotaSpec as _, QuotaUsage as _,
};
use tumen::http::dto::service::{
    self as _, ServiceNamespaceStub as _, ServiceRegistration as _, ServiceStub as _,
};
use tumen::http::dto::sign_in::{
    self as _, AssertionKey as _, AuthMethod as _, AuthMethodConfig as _, AuthMethodStub as _,
    BindingRule as _, BindingRuleStub as _, ClientAssertion as _, LoginRequest as _,
    OidcLoginRequest as _, OidcUrlRequest as _, OidcUrlResponse as _, SignedDuration as _,
};
use tumen::http::dto::time::{self as _, DurationString as _, Rfc3339Time as _};
use tumen::http::dto::variable::{
    self as _, KeyringRotateResponse as _, RootKeyMeta as _, Variable as _, VariableLock as _,
};
use tumen::http::dto::volume::{
    self as _, HostVolume as _, HostVolumeRequest as _, HostVolumeResponse as _,
    VolumeCapability as _, VolumeClaim as _,
};
use tumen::http::dto::{
    self as _, AUTHORITY_HEADER as _, JobJson as _, Rfc3339Time as _, is_zero as _,
};
use tumen::http::explain::{self as _, explain as _};
use tumen::http::{
    self as _, App as _, Audit as _, AuditFilter as _, AuditSink as _, HttpTls as _, Limits as _,
    MetricsPush as _, MetricsSink as _, OtherRegions as _, PushProtocol as _, push_metrics as _,
    serve as _, serve_regions as _, serve_tasks as _,
};
use tumen::jobspec::layout::{self as _, format as _};
use tumen::jobspec::render::{self as _, error_lines as _, graphical as _};
use tumen::jobspec::{
    self as _, Diagnostic as _, ENV_PREFIX as _, HostAccess as _, Location as _, NoHostAccess as _,
    Position as _, SOURCE_BYTES_MAX as _, Severity as _, Source as _, Variables as _, check as _,
    parse as _, values as _,
};
use tumen::model::access::{
    self as _, Access as _, Caller as _, Capability as _, Jwt as _, PoolCapability as _,
    Purpose as _, Secret as _, TaskCaller as _, VariableCapability as _, VolumeCapability as _,
};
use tumen::model::acl::{
    self as _, ANONYMOUS as _, AclObjects as _, AclPolicy as _, AclRead as _, AclRole as _,
    AclToken as _, AclWrite as _, OneTimeToken as _, PolicyWorkload as _, RoleLink as _,
    TokenRequest as _,
};
use tumen::model::action::{self as _, Action as _};
use tumen::model::address::{self as _, IpRange as _, in_network as _, join_host_port as _};
use tumen::model::alloc::{
    self as _, AllocClientStatus as _, AllocDesiredStatus as _, AllocUpdate as _, Allocation as _,
    DeploymentHealth as _, DesiredTransition as _, RescheduleEvent as _, alloc_name as _,
    index_of as _,
};
use tumen::model::artifact::{
    self as _, ArchiveChoice as _, Artifact as _, Mode as _, Protocol as _, Source as _,
    checksum_type as _,
};
use tumen::model::autopilot::{self as _, AutopilotConfig as _};
use tumen::model::canonicalize::{self as _, CanonicalDefaults as _, CanonicalJob as _};
use tumen::model::child_job::{
    self as _, ChildCounts as _, Dispatched as _, dispatched as _, launched as _, periodic_id as _,
};
use tumen::model::claims::{
    self as _, ExtraClaims as _, Subject as _, identified_job as _, mistake as _,
};
use tumen::model::client_assertion::{
    self as _, AssertionKey as _, ClientAssertion as _, PrivateKey as _,
};
use tumen::model::connect::{
    self as _, CertificateRequest as _, ExposedPath as _, GATEWAY_KIND as _, MeshService as _,
    PROXY_COMMAND as _, PROXY_DRIVER as _, PROXY_KIND as _, PROXY_SUFFIX as _,
    ProxyCertificate as _, ProxyIdentity as _, ProxySettings as _, UpstreamSettings as _,
    VIRTUAL_RANGE as _, proxy_config as _, proxy_service as _, transparent as _, upstreams as _,
};
use tumen::model::constraint::{
    self as _, Affinity as _, Constraint as _, Operand as _, Spread as _, SpreadTarget as _,
};
use tumen::model::cores::{self as _, CoreSet as _, NumaAffinity as _, parse as _, text as _};
use tumen::model::deployment::description::{
    self as _, BLOCKED as _, FAILED_ALLOCATIONS as _, FAILED_BY_USER as _, FAILED_PEER as _,
    FAILED_PROGRESS as _, NEWER_JOB as _, PAUSED as _, PENDING_PEER as _, RUNNING as _,
    RUNNING_AUTO_PROMOTION as _, RUNNING_NEEDS_PROMOTION as _, STOPPED_JOB as _, SUCCESSFUL as _,
    of_running as _,
};
use tumen::model::deployment::{
    self as _, Deployment as _, DeploymentGroup as _, DeploymentStatus as _,
};
use tumen::model::device::{
    self as _, AllocatedDevices as _, DeviceRequest as _, NodeDevices as _,
};
use tumen::model::diff::{
    self as _, DesiredUpdates as _, DiffKind as _, FieldDiff as _, GroupDiff as _, JobDiff as _,
    ObjectDiff as _, TaskDiff as _, annotate as _, between as _,
};
use tumen::model::draft::{
    self as _, ActionDraft as _, AffinityDraft as _, ArtifactDraft as _, BindAddressDraft as _,
    ChangeScriptDraft as _, CheckDraft as _, CheckRestartDraft as _, CniDraft as _,
    ConnectDraft as _, ConstraintDraft as _, ConsulDraft as _, CsiPluginDraft as _,
    DeviceDraft as _, DisconnectDraft as _, DispatchPayloadDraft as _, DnsDraft as _,
    EphemeralDiskDraft as _, ExposeDraft as _, ExposePathDraft as _, GatewayDraft as _,
    GatewayProxyDraft as _, GatewayTlsDraft as _, GroupDraft as _, HeaderModifiersDraft as _,
    IdentityDraft as _, IngressDraft as _, IngressServiceDraft as _, JobDraft as _,
    LifecycleDraft as _, LinkedServiceDraft as _, ListenerDraft as _, LogsDraft as _,
    MeshDraft as _, MeshGatewayDraft as _, MigrateDraft as _, MultiregionDraft as _,
    MultiregionRegionDraft as _, MultiregionStrategyDraft as _, Nanos as _, NetworkDraft as _,
    NumaDraft as _, ParameterizedDraft as _, PeriodicDraft as _, PortDraft as _, ProxyDraft as _,
    RescheduleDraft as _, ResourcesDraft as _, RestartDraft as _, ScalingDraft as _,
    ScheduleCronDraft as _, ScheduleDraft as _, SdsDraft as _, SecretDraft as _, ServiceDraft as _,
    SidecarServiceDraft as _, SidecarTaskDraft as _, SpreadDraft as _, SpreadTargetDraft as _,
    TaskDraft as _, TemplateDraft as _, TerminatingDraft as _, TransparentProxyDraft as _,
    UiDraft as _, UiLinkDraft as _, UpdateDraft as _, UpstreamDraft as _, VaultDraft as _,
    VersionTagDraft as _, VolumeDraft as _, VolumeMountDraft as _, VolumeMountOptionsDraft as _,
    WaitDraft as _, WeightsDraft as _,
};
use tumen::model::driver_config::{
    self as _, BindOptions as _, ConnectProxyConfig as _, DRIVERS as _, DeviceConfig as _,
    DockerAuth as _, DockerConfig as _, DriverConfig as _, ExecConfig as _, LoggingConfig as _,
    MockConfig as _, MountConfig as _, MountKind as _, RawExecConfig as _, TmpfsOptions as _,
    TransparentConfig as _, Upstream as _, VolumeOptions as _,
};
use tumen::model::duration::{self as _, DurationError as _, format as _, parse as _};
use tumen::model::eval::{self as _, EvalStatus as _, EvalTrigger as _, Evaluation as _};
use tumen::model::event::{self as _, Event as _, EventFilter as _, EventObject as _, Topic as _};
use tumen::model::failpoints::{self as _, Failpoint as _};
use tumen::model::filter::{self as _};
use tumen::model::go_regex::{self as _, compile as _};
use tumen::model::host_network::{self as _, HostNetwork as _};
use tumen::model::identity::{
    self as _, AUDIENCE as _, DEFAULT as _, INTRO_TOKEN as _, Identity as _,
    IntroductionRequest as _, KeyAlgorithm as _, PublicKey as _, PublicKeys as _, Token as _,
    TokenRequest as _,
};
use tumen::model::ids::{
    self as _, AllocId as _, DeploymentId as _, EvalId as _, JobId as _, JobKey as _,
    Namespace as _, NodeId as _, RequestId as _, derived_id as _,
};
use tumen::model::job::{
    self as _, DelayFunction as _, Disconnect as _, DiskData as _, HealthCheck as _, Job as _,
    JobSpec as _, JobStatus as _, JobSubmission as _, JobType as _, JobUi as _, Lifecycle as _,
    LifecycleHook as _, LogConfig as _, MigrateStrategy as _, NETWORK_DRIVER as _,
    ReconcileChoice as _, ReschedulePolicy as _, RestartMode as _, RestartPolicy as _, Task as _,
    TaskGroup as _, UpdateStrategy as _,
};
use tumen::model::join_token::{
    self as _, DIRECTORY as _, InvalidJoinToken as _, JoinToken as _, StoredToken as _, id as _,
    is_id as _, path as _,
};
use tumen::model::level::{
    self as _, DecodeError as _, EncodeError as _, HintSince as _, Level as _, Since as _,
    UnitSince as _, UnknownLevel as _, VariantSince as _, decode_tagged as _, encode_tagged as _,
    encode_tagged_into as _,
};
use tumen::model::member::{
    self as _, Member as _, MemberRecord as _, MemberStatus as _, Members as _, ServerRole as _,
};
use tumen::model::member_name::{
    self as _, MEMBER_ATTRIBUTE as _, MemberName as _, REMOVED as _, RemovedAgents as _,
    WITHOUT_CERTIFICATE as _,
};
use tumen::model::metric::{self as _, AllocMetric as _, NodeScore as _, Scorer as _};
use tumen::model::multiregion::{
    self as _, JobRegion as _, Multiregion as _, MultiregionWrite as _, OnFailure as _,
    Progress as _, Step as _,
};
use tumen::model::namespace::{
    self as _, NamespaceCapabilities as _, NamespaceNodePools as _, NamespaceSpec as _,
    NamespaceWrite as _,
};
use tumen::model::node::{
    self as _, CNI_ATTRIBUTE as _, Drain as _, DrainLimit as _, DrainSpec as _, DrainStatus as _,
    DriverInfo as _, Eligibility as _, GOSSIP_TRANSPORT_ATTRIBUTE as _, GossipTransport as _,
    HTTPS_ATTRIBUTE as _, LastDrain as _, NFTABLES_ATTRIBUTE as _, NODE_EVENTS_MAX as _,
    NUMA_ATTRIBUTE as _, Node as _, NodeEvent as _, NodeNetwork as _, NodeReserved as _,
    NodeResources as _, NodeStatus as _,
};
use tumen::model::operation::{
    self as _, DeleteService as _, DeleteVolumeClaim as _, DeregisterJob as _, DispatchJob as _,
    DrainNode as _, EvaluateJob as _, NodeCredentials as _, NoteScaling as _, PauseDeployment as _,
    PlanJob as _, PromoteDeployment as _, RegisterJob as _, RegisterServices as _,
    RemoveRootKey as _, RevertJob as _, RotateRootKey as _, ScaleJob as _, SetConfig as _,
    SetDeploymentHealth as _, SetJobStability as _, SetNodeEligibility as _, SetServices as _,
    SetVersionTag as _, SnapshotChunk as _, StopAlloc as _, VariableWrite as _, WriteVariable as _,
};
use tumen::model::parameterized::{self as _, Dispatch as _, Parameterized as _, PayloadRule as _};
use tumen::model::periodic::{self as _, Periodic as _, Schedule as _};
use tumen::model::plan::{
    self as _, DeploymentUpdate as _, Plan as _, PlanResult as _, PlannedStop as _,
};
use tumen::model::pool::{
    self as _, ALL as _, DEFAULT as _, NAME_PATTERN as _, NodePool as _, is_built_in as _,
    is_name as _,
};
use tumen::model::proposed_usage::{self as _, ProposedUsage as _};
use tumen::model::quota::{
    self as _, Quota as _, QuotaAmounts as _, QuotaHit as _, QuotaUsage as _,
};
use tumen::model::reference::{self as _, is_name as _, quoted_key as _, variable_name as _};
use tumen::model::replication::{self as _, Replicated as _};
use tumen::model::resources::{
    self as _, AllocatedPort as _, AllocatedResources as _, AllocatedTask as _, Amounts as _,
    CniRequest as _, Dns as _, Network as _, NetworkMode as _, NetworkStatus as _, NodeUsage as _,
    PortRequest as _, Resources as _,
};
use tumen::model::root_key::{
    self as _, RootKey as _, RootKeyInfo as _, RootKeyMeta as _, RootKeyState as _,
};
use tumen::model::scaling::{
    self as _, EVENTS_MAX as _, ScalingEvent as _, ScalingNote as _, ScalingPolicy as _,
    policy_id as _,
};
use tumen::model::secret::{self as _, Provider as _, Secret as _, without_folder as _};
use tumen::model::service::{
    self as _, AddressMode as _, Check as _, CheckKind as _, CheckRestart as _,
    CheckThresholds as _, ConsulSettings as _, GrpcCheck as _, OnUpdate as _, ScriptCheck as _,
    Service as _, ServiceHealth as _, ServiceRegistration as _,
};
use tumen::model::sign_in::{
    self as _, AuthConfig as _, AuthKind as _, AuthMethod as _, AuthMethodRequest as _,
    BindKind as _, BindingRule as _, BindingRuleRequest as _, Leeway as _, OidcAnswer as _,
    OidcRequest as _, REDACTED as _, SecretText as _, SignInObjects as _, SignInRead as _,
    SignInWrite as _,
};
use tumen::model::task::{
    self as _, EVENTS_MAX as _, TaskEvent as _, TaskPhase as _, TaskState as _,
};
use tumen::model::template::{
    self as _, ChangeMode as _, ChangeScript as _, Template as _, TemplateWait as _,
};
use tumen::model::text::{self as _, decode_text as _, shell_word as _};
use tumen::model::time::{self as _, Timestamp as _};
use tumen::model::traffic::{
    self as _, CONNECTIONS as _, Direction as _, EntryPoint as _, FAILED as _, PeerCounts as _,
    PeerTraffic as _, REQUESTS as _, RouteId as _, RouteTraffic as _,
};
use tumen::model::trust::{
    self as _, AUTHORITIES as _, CERTIFICATES as _, FIRST_SERVER as _, GOSSIP_KEYS as _,
    ORDERS as _, Order as _, Trust as _, id as _, is_hidden as _, is_internal as _, is_secret as _,
};
use tumen::model::usage::{self as _, INTERVAL_S as _, KEPT_S as _, Sample as _, sum as _};
use tumen::model::validate::{self as _, ValidationReport as _, validate as _};
use tumen::model::validation_error::{
    self as _, Scope as _, ValidationError as _, format_errors as _, grouped as _, multierror as _,
};
use tumen::model::value::plain_json::option::{self as _, deserialize as _, serialize as _};
use tumen::model::value::plain_json::{self as _, deserialize as _, serialize as _};
use tumen::model::value::{self as _, ConfigValue as _};
use tumen::model::variable::{
    self as _, ITEMS_MAX as _, Items as _, LOCK_DELAY as _, LOCK_TTL as _, SealedItems as _,
    Variable as _, VariableLock as _, VariableMeta as _, check_path as _, check_ttl as _,
    directories as _, directory as _,
};
use tumen::model::vault::{self as _, AUDIENCE as _, DEFAULT_CLUSTER as _, VaultAccess as _};
use tumen::model::version::{
    self as _, ConstraintError as _, check_constraint as _, satisfies as _,
};
use tumen::model::version_tag::{self as _, VersionTag as _};
use tumen::model::view::{
    self as _, Algorithm as _, ClusterView as _, Preemption as _, SchedulerConfig as _,
};
use tumen::model::volume::{
    self as _, ACCESS_MODES as _, CreatedVolume as _, HostVolume as _, Propagation as _,
    READER_ONLY as _, VolumeClaim as _, VolumeMount as _, VolumeRequest as _,
};
use tumen::model::why::{
    self as _, AllocWhy as _, CheckWhy as _, EventWhy as _, GroupWhy as _, Holder as _,
    LogTail as _, NearMiss as _, Placement as _, Removed as _, Rule as _, Step as _, Subject as _,
    TaskWhy as _, Verdict as _, Why as _, WhyKind as _, logs_command as _,
};
use tumen::model::workers::{self as _, WorkerConfig as _, WorkerStatus as _};
use tumen::model::{
    self as _, Access as _, Action as _, Affinity as _, AllocClientStatus as _,
    AllocDesiredStatus as _, AllocId as _, AllocMetric as _, AllocUpdate as _, AllocatedPort as _,
    AllocatedResources as _, AllocatedTask as _, Allocation as _, Caller as _, Capability as _,
    Check as _, CheckKind as _, ChildCounts as _, ClusterView as _, ConfigValue as _,
    Constraint as _, Deployment as _, DeploymentGroup as _, DeploymentHealth as _,
    DeploymentId as _, DeploymentStatus as _, DesiredTransition as _, Dispatch as _,
    Eligibility as _, EvalId as _, EvalStatus as _, EvalTrigger as _, Evaluation as _, Index as _,
    Job as _, JobId as _, JobKey as _, JobStatus as _, JobType as _, JoinToken as _, Jwt as _,
    Level as _, Member as _, MemberRecord as _, MemberStatus as _, Members as _, Namespace as _,
    Node as _, NodeId as _, NodeStatus as _, NodeUsage as _, Operand as _, Parameterized as _,
    Periodic as _, Plan as _, PlanResult as _, PlanVerdict as _, Purpose as _, RequestId as _,
    RescheduleEvent as _, Resources as _, ScalingPolicy as _, Secret as _, ServerRole as _,
    Service as _, ServiceHealth as _, ServiceRegistration as _, SmallMap as _, Spread as _,
    SpreadTarget as _, Task as _, TaskEvent as _, TaskGroup as _, TaskPhase as _, TaskState as _,
    Timestamp as _, Variable as _, VariableMeta as _, VersionTag as _, closest_match as _,
    error_chain as _, glob as _, verify_plan as _,
};
use tumen::proxy::catalog::{self as _, Catalog as _, ServiceName as _};
use tumen::proxy::dns::{self as _, NameServer as _, PORT as _, TaskNamespaces as _};
use tumen::proxy::ingress::{
    self as _, AcmeConfig as _, Challenge as _, DnsWebhook as _, Settings as _, run as _,
};
use tumen::proxy::instances::{self as _, Filter as _, Origin as _, choose as _, works as _};
use tumen::proxy::routes::certificate::{self as _, HostCertificate as _, PATH as _};
use tumen::proxy::routes::middleware::{
    self as _, Hash as _, Headers as _, Middleware as _, RateLimit as _,
};
use tumen::proxy::routes::rule::{self as _, Request as _, Rule as _};
use tumen::proxy::routes::tcp::{self as _, TcpRoute as _, TlsMode as _, entry_point as _};
use tumen::proxy::routes::{
    self as _, Backend as _, Found as _, Problem as _, Protocol as _, Route as _, Routes as _,
    Target as _,
};
use tumen::proxy::sidecar::{self as _, connect_proxy_main as _};
use tumen::proxy::{self as _};
use tumen::rpc::agent::{
    self as _, AgentApi as _, AgentError as _, AgentInfo as _, Health as _, KeyringOp as _,
    KeyringReport as _, MemberTls as _,
};
use tumen::rpc::api::{
    self as _, Api as _, ApiError as _, Body as _, Call as _, CallResponse as _, ClientAllocs as _,
    ClusterHealth as _, DesiredUpdates as _, GroupSummary as _, JobList as _, JobSummary as _,
    ListedJob as _, Op as _, Part as _, PlannedJob as _, Query as _, QueryResponse as _,
    RaftServer as _, RaftView as _, Read as _, ServerHealth as _,
};
use tumen::rpc::codec::{
    self as _, CodecError as _, decode as _, encode as _, encode_response as _,
};
use tumen::rpc::frame::{
    self as _, FRAME_MAX as _, Frame as _, FrameError as _, FrameKind as _, FrameReader as _,
    FrameWriter as _, HELLO_MAX as _, PART_MAX as _, RESPONSE_MAX as _, SNAPSHOT_FRAME_MAX as _,
    decode as _, encode as _,
};
use tumen::rpc::handshake::{
    self as _, ClusterToken as _, ConnKind as _, ConnRefusal as _, Connection as _,
    HANDSHAKE_TIMEOUT as _, HandshakeError as _, Tokens as _, accept as _, connect as _,
};
use tumen::rpc::node::{
    self as _, AllocStats as _, CheckResult as _, CheckStatus as _, CpuStats as _, DiskStats as _,
    ExecInput as _, ExecOpen as _, ExecOutput as _, ExecStream as _, FileInfo as _,
    FrameStream as _, HostStats as _, NodeApi as _, NodeError as _, NodeRequest as _,
    NodeResponse as _, Nodes as _, StreamFrame as _, StreamOpen as _, StreamOrigin as _,
    TaskStats as _,
};
use tumen::rpc::pool::{self as _, Pool as _};
use tumen::rpc::serve::{
    self as _, CONNECTIONS_MAX as _, CONNECTIONS_PER_ADDRESS as _, Reject as _, Request as _,
    Service as _, Services as _, StreamService as _, TunnelService as _, serve as _,
};
use tumen::rpc::services::{
    self as _, AgentService as _, ApiService as _, NodeService as _, decode as _, encode as _,
};
use tumen::rpc::stream::{
    self as _, RawFrame as _, RawStream as _, STREAM_QUEUE as _, StreamFailure as _,
};
use tumen::rpc::watch_cache::{self as _, Source as _, WatchCache as _, Watched as _};
use tumen::rpc::wire::{
    self as _, AgentRequest as _, AgentResponse as _, ApiRequest as _, ApiResponse as _,
    StreamOpened as _, StreamRequest as _,
};
use tumen::rpc::{
    self as _, AgentApi as _, AgentError as _, AgentInfo as _, AgentService as _,
    AgentStreams as _, Api as _, ApiError as _, ApiService as _, Body as _, Call as _,
    CallError as _, CallResponse as _, CallerApi as _, Certified as _, ClusterToken as _,
    ConnKind as _, ConnLimiter as _, ConnPermit as _, ForwardingApi as _, Gateway as _,
    Health as _, Inspection as _, InspectionOpen as _, JOIN_PROTOCOL as _, JoinApi as _,
    JoinCaller as _, JoinRequest as _, JoinResponse as _, KeyringOp as _, KeyringReport as _,
    LeaderWatch as _, LogFrames as _, LogOpen as _, MemberTls as _, Membership as _, NodeApi as _,
    NodeError as _, NodeRequest as _, NodeResponse as _, NodeService as _, Nodes as _, Op as _,
    PeerRole as _, Pool as _, Query as _, QueryResponse as _, Read as _, Reject as _,
    RemoteApi as _, RemoteNode as _, RemoteNodes as _, Request as _, RootKeyApi as _, RpcTls as _,
    RpcTlsConfig as _, ServerList as _, Service as _, Services as _, StreamService as _,
    TaskSocket as _, Tokens as _, TunnelService as _, fetch_root_key as _, gateways as _,
    keyring_at as _, members_at as _, request_join as _, send_root_key as _, serve as _,
    task_sockets as _,
};
use tumen::scheduler::explain::{
    self as _, EvalReader as _, ExplainContext as _, explain as _, placement as _,
};
use tumen::scheduler::{
    self as _, FailedPlacements as _, Inputs as _, ScheduleResult as _, attempts_max as _,
    is_candidate as _, schedule as _,
};
use tumen::server::leader::alloc_updates::{self as _};
use tumen::server::leader::autopilot::{self as _};
use tumen::server::leader::deployment_watcher::{self as _};
use tumen::server::leader::eval_broker::{self as _};
use tumen::server::leader::eval_worker::{self as _};
use tumen::server::leader::gc::{
    self as _, GcConfig as _, GcThresholds as _, RootKeyThresholds as _,
};
use tumen::server::leader::heartbeat::{
    self as _, ANNOUNCED_RESTART_MAX as _, HEARTBEAT_TIMEOUT as _,
};
use tumen::server::leader::keyring::{self as _};
use tumen::server::leader::multiregion::{self as _};
use tumen::server::leader::node_drainer::{self as _};
use tumen::server::leader::node_liveness::{self as _, MASS_FAILURE_DELAY as _};
use tumen::server::leader::periodic_launcher::{self as _};
use tumen::server::leader::placements_in_flight::{self as _};
use tumen::server::leader::plan_applier::{self as _};
use tumen::server::leader::replication::{self as _};
use tumen::server::leader::system_jobs::{self as _};
use tumen::server::leader::variable_locks::{self as _};
use tumen::server::leader::{self as _};
use tumen::server::ops::{self as _};
use tumen::server::raft_log::{self as _, RaftLog as _};
use tumen::server::secrets::{self as _, Keystore as _};
use tumen::server::{
    self as _, AclConfig as _, Enforcement as _, GcConfig as _, GcThresholds as _,
    GracePeriods as _, IdentityConfig as _, IntroductionConfig as _, Keystore as _,
    NodeProber as _, RaftCluster as _, RaftLog as _, RootKeyThresholds as _, Server as _,
};
use tumen::state::acl_command::{self as _, AclChange as _, AclGarbage as _};
use tumen::state::command::{
    self as _, Change as _, ChangeError as _, ChangeResult as _, Command as _, Garbage as _,
    JobRegistration as _, JobScaling as _, LaunchPeriodicJob as _, NewDispatch as _,
    SetNodeDrain as _, SetNodeStatus as _,
};
use tumen::state::key::{self as _, Key as _, Table as _};
use tumen::state::pack::{self as _, MissingJob as _, StoredAllocs as _, StoredPlan as _};
use tumen::state::tables::acl::{self as _, AclTables as _};
use tumen::state::tables::alloc::{self as _};
use tumen::state::tables::changed_at::{self as _, JOB_ALLOCS as _, JobIndexes as _};
use tumen::state::tables::deployment::{self as _};
use tumen::state::tables::eval::{self as _};
use tumen::state::tables::job::{self as _, JobRow as _, VERSIONS_MAX as _};
use tumen::state::tables::namespace::{self as _};
use tumen::state::tables::node::{self as _};
use tumen::state::tables::pool::{self as _};
use tumen::state::tables::request::{
    self as _, CompletedRequest as _, RETAINED_MAX as _, RETENTION as _,
};
use tumen::state::tables::restore_upload::{self as _};
use tumen::state::tables::root_key::{self as _};
use tumen::state::tables::service::{self as _};
use tumen::state::tables::variable::{self as _, StoredVariable as _, VariableKey as _};
use tumen::state::tables::{self as _};
use tumen::state::variable_command::{
    self as _, ReencryptedItems as _, RootKeyChange as _, VariableAction as _, VariableChange as _,
};
use tumen::state::watch::{self as _, WatchRegistry as _, Watcher as _};
use tumen::state::{
    self as _, Applied as _, Change as _, ChangeError as _, ChangeResult as _, Command as _,
    Content as _, Garbage as _, JobRegistration as _, JobScaling as _, Key as _,
    LaunchPeriodicJob as _, NewDispatch as _, RestoreError as _, SeenJobs as _, SetNodeDrain as _,
    SetNodeStatus as _, Snapshot as _, State as _, Store as _, StoredPlan as _, Table as _,
    Watcher as _,
};
use tumen::testnet::action::{
    self as _, ActionError as _, ActionRunner as _, TestnetAction as _, default_busy_threads as _,
    parse_disk_fault as _, parse_percentage as _,
};
use tumen::testnet::address::{
    self as _, AddressError as _, Addrs as _, CLIENTS_MAX as _, Layout as _, PORTS_PER_NODE as _,
    PortState as _, SERVERS_MAX as _, allocate as _, allocate_client as _,
    allocate_containers as _, candidate_networks as _, probe as _,
};
use tumen::testnet::api::{self as _, ApiClient as _, ApiError as _, Response as _};
use tumen::testnet::container::{self as _, ContainerError as _};
use tumen::testnet::demo::app::{self as _, AppConfig as _, serve as _};
use tumen::testnet::demo::{
    self as _, COUNT as _, Demo as _, DemoCleanup as _, DemoError as _, ImageError as _,
    Instance as _, Instances as _, JOB as _, NAME as _, Options as _, Step as _, changes as _,
};
use tumen::testnet::down::{
    self as _, DownError as _, TeardownReport as _, down as _, remove as _,
};
use tumen::testnet::fault_set::{
    self as _, FaultSet as _, NetworkFault as _, NetworkFaultError as _, format_clock_offset as _,
    format_disk_fault as _,
};
use tumen::testnet::faults::{self as _, FaultError as _, update as _};
use tumen::testnet::logs::{self as _, LogLine as _, Logs as _};
use tumen::testnet::mode::{self as _, Mode as _};
use tumen::testnet::node_selector::{self as _, NodeSelector as _, SelectError as _};
use tumen::testnet::node_signal::{
    self as _, NodeSignal as _, NodeSignalError as _, signal_nodes as _,
};
use tumen::testnet::process::{
    self as _, DETACH as _, ExitFuture as _, Launch as _, ProcessIdentity as _, StopError as _,
    detach_main as _, last_of_node as _, start as _, write_atomically as _,
};
use tumen::testnet::reader::{self as _, suggestion as _};
use tumen::testnet::registry::{
    self as _, Listed as _, NodeRecord as _, Phase as _, Record as _, Registry as _,
    RegistryError as _, Role as _,
};
use tumen::testnet::scenario::history::{self as _, History as _};
use tumen::testnet::scenario::parse::{
    self as _, Condition as _, Scenario as _, ScenarioError as _, Step as _, StepKind as _,
};
use tumen::testnet::scenario::{
    self as _, Scenario as _, ScenarioError as _, ScenarioReport as _, ScenarioRunError as _,
    ScenarioRunner as _,
};
use tumen::testnet::signals::{self as _, Signals as _};
use tumen::testnet::status::{self as _, NodeReport as _, PAUSED as _, status as _};
use tumen::testnet::topology::{
    self as _, Driver as _, NAME_RULE as _, NodeSpec as _, Topology as _, TopologyError as _,
    is_name as _,
};
use tumen::testnet::up::{self as _, Starter as _, UpError as _, unknown_node as _};
use tumen::testnet::view::{self as _, Raft as _, View as _, leader as _, query as _};
use tumen::testnet::{
    self as _, DETACH as _, Record as _, Registry as _, Starter as _, detach_main as _,
};
use tumen::ui::{self as _, Ui as _, pages as _};
