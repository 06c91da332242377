//! The feature gates of Kubernetes. `make generate` writes this file.
//!
//! Each line has a gate's stages, as (first minor version, stage, default), and the gates that it depends on.

use super::stage::DefaultValue::{LockedOff, LockedOn, Off, On};
use super::stage::Maturity::{Alpha, Beta, Deprecated, Stable};
use super::stage::{Stage, features};

features! {
    APIResponseCompression [(8, Alpha, Off), (16, Beta, On)];
    APIServerIdentity [(20, Alpha, Off), (26, Beta, On)];
    APIServerTracing [(22, Alpha, Off), (27, Beta, On), (34, Stable, LockedOn)];
    APIServingWithRoutine [(30, Alpha, Off)];
    AggregatedDiscoveryRemoveBetaType [(0, Stable, Off), (33, Deprecated, On), (35, Deprecated, LockedOn)];
    AllowDNSOnlyNodeCSR [(0, Stable, On), (31, Deprecated, Off)];
    AllowInsecureKubeletCertificateSigningRequests [(0, Stable, On), (31, Deprecated, Off)];
    AllowOverwriteTerminationGracePeriodSeconds [(0, Stable, On), (32, Deprecated, Off), (35, Deprecated, LockedOff)];
    AllowParsingUserUIDFromCertAuth [(33, Beta, On)];
    AllowServiceExternalIPs [(0, Stable, On)];
    AllowUnsafeMalformedObjectDeletion [(32, Alpha, Off)];
    AnonymousAuthConfigurableEndpoints [(31, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)];
    AnyVolumeDataSource [(18, Alpha, Off), (24, Beta, On), (33, Stable, LockedOn)];
    AtomicFIFO [(36, Beta, On)];
    AuthorizeNodeWithSelectors [(31, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)]
        needs [AuthorizeWithSelectors];
    AuthorizePodWebsocketUpgradeCreatePermission [(35, Beta, On)];
    AuthorizeWithSelectors [(31, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)];
    BtreeWatchCache [(32, Beta, On), (33, Stable, LockedOn)];
    CBORServingAndStorage [(32, Alpha, Off)];
    CPUManagerPolicyAlphaOptions [(23, Alpha, Off)];
    CPUManagerPolicyBetaOptions [(23, Beta, On)];
    CPUManagerPolicyOptions [(22, Alpha, Off), (23, Beta, On), (33, Stable, LockedOn)];
    CRDObservedGenerationTracking [(35, Beta, Off), (36, Beta, On)];
    CRDValidationRatcheting [(28, Alpha, Off), (30, Beta, On), (33, Stable, LockedOn)];
    CRIListStreaming [(36, Alpha, Off)];
    CSIServiceAccountTokenSecrets [(35, Beta, On), (36, Stable, LockedOn)];
    CSIVolumeHealth [(21, Alpha, Off)];
    ChangeContainerStatusOnKubeletRestart [(0, Stable, On), (35, Deprecated, Off)];
    ClearingNominatedNodeNameAfterBinding [(34, Alpha, Off), (35, Beta, On)];
    ClientsAllowCARotation [(36, Beta, On)];
    ClientsAllowCBOR [(32, Alpha, Off)];
    ClientsAllowTLSCacheGC [(36, Beta, On)];
    ClientsPreferCBOR [(32, Alpha, Off)];
    CloudControllerManagerWatchBasedRoutesReconciliation [(35, Alpha, Off)];
    CloudControllerManagerWebhook [(27, Alpha, Off)];
    ClusterTrustBundle [(27, Alpha, Off), (33, Beta, Off)];
    ClusterTrustBundleProjection [(29, Alpha, Off), (33, Beta, Off)]
        needs [ClusterTrustBundle];
    ComponentFlagz [(32, Alpha, Off), (36, Beta, On)];
    ComponentStatusz [(32, Alpha, Off), (36, Beta, On)];
    ConcurrentWatchObjectDecode [(31, Beta, Off)];
    ConsistentListFromCache [(28, Alpha, Off), (31, Beta, On), (34, Stable, LockedOn)];
    ConstrainedImpersonation [(35, Alpha, Off), (36, Beta, On)];
    ContainerCheckpoint [(25, Alpha, Off), (30, Beta, On)];
    ContainerRestartRules [(34, Alpha, Off), (35, Beta, On)];
    ContainerStopSignals [(33, Alpha, Off)];
    ContextualLogging [(24, Alpha, Off), (30, Beta, On)];
    ControllerManagerReleaseLeaderElectionLockOnExit [(36, Alpha, Off)];
    CoordinatedLeaderElection [(31, Alpha, Off), (33, Beta, Off)];
    CrossNamespaceVolumeDataSource [(26, Alpha, Off)];
    CustomCPUCFSQuotaPeriod [(12, Alpha, Off), (36, Stable, On)];
    CustomResourceFieldSelectors [(30, Alpha, Off), (31, Beta, On), (32, Stable, LockedOn)];
    DRAAdminAccess [(32, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)]
        needs [DynamicResourceAllocation];
    DRAConsumableCapacity [(34, Alpha, Off), (36, Beta, On)]
        needs [DynamicResourceAllocation];
    DRADeviceBindingConditions [(34, Alpha, Off), (36, Beta, On)]
        needs [DynamicResourceAllocation, DRAResourceClaimDeviceStatus];
    DRADeviceTaintRules [(35, Alpha, Off), (36, Beta, Off)]
        needs [DRADeviceTaints];
    DRADeviceTaints [(33, Alpha, Off), (36, Beta, On)]
        needs [DynamicResourceAllocation];
    DRAExtendedResource [(34, Alpha, Off), (36, Beta, On)]
        needs [DynamicResourceAllocation];
    DRAListTypeAttributes [(36, Alpha, Off)]
        needs [DynamicResourceAllocation];
    DRANodeAllocatableResources [(36, Alpha, Off)]
        needs [DynamicResourceAllocation];
    DRAPartitionableDevices [(33, Alpha, Off), (36, Beta, On)]
        needs [DynamicResourceAllocation];
    DRAPrioritizedList [(33, Alpha, Off), (34, Beta, On), (36, Stable, On)]
        needs [DynamicResourceAllocation];
    DRAResourceClaimDeviceStatus [(32, Alpha, Off), (33, Beta, On)];
    DRAResourceClaimGranularStatusAuthorization [(36, Beta, On)]
        needs [DynamicResourceAllocation, DRAResourceClaimDeviceStatus];
    DRAResourcePoolStatus [(36, Alpha, Off)]
        needs [DynamicResourceAllocation];
    DRASchedulerFilterTimeout [(34, Beta, On)]
        needs [DynamicResourceAllocation];
    DRAWorkloadResourceClaims [(36, Alpha, Off)]
        needs [DynamicResourceAllocation, GenericWorkload];
    DeclarativeValidation [(33, Beta, On), (36, Stable, LockedOn)];
    DeclarativeValidationBeta [(36, Beta, On)]
        needs [DeclarativeValidation];
    DeclarativeValidationTakeover [(33, Beta, Off), (36, Deprecated, Off)]
        needs [DeclarativeValidation];
    DeploymentReplicaSetTerminatingReplicas [(33, Alpha, Off), (35, Beta, On)];
    DetectCacheInconsistency [(34, Beta, On)];
    DisableAllocatorDualWrite [(31, Alpha, Off), (33, Beta, Off), (34, Stable, On), (35, Stable, LockedOn)]
        needs [MultiCIDRServiceAllocator];
    DisableCPUQuotaWithExclusiveCPUs [(33, Beta, On), (36, Deprecated, On)];
    DisableNodeKubeProxyVersion [(29, Alpha, Off), (31, Deprecated, Off), (33, Deprecated, On), (36, Deprecated, LockedOn)];
    DynamicResourceAllocation [(26, Alpha, Off), (32, Beta, Off), (34, Stable, On), (35, Stable, LockedOn)];
    EnvFiles [(34, Alpha, Off), (35, Beta, On)];
    EventedPLEG [(26, Alpha, Off)];
    ExecProbeTimeout [(20, Stable, On), (35, Stable, LockedOn)];
    ExtendWebSocketsToKubelet [(36, Beta, On)]
        needs [NodeDeclaredFeatures];
    ExternalServiceAccountTokenSigner [(32, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)];
    GangScheduling [(35, Alpha, Off)]
        needs [GenericWorkload];
    GenericWorkload [(35, Alpha, Off)];
    GitRepoVolumeDriver [(0, Stable, On), (33, Deprecated, Off), (36, Deprecated, LockedOff)];
    GracefulNodeShutdown [(20, Alpha, Off), (21, Beta, On)];
    GracefulNodeShutdownBasedOnPodPriority [(23, Alpha, Off), (24, Beta, On)]
        needs [GracefulNodeShutdown];
    HPAConfigurableTolerance [(33, Alpha, Off), (35, Beta, On)];
    HPAScaleToZero [(16, Alpha, Off)];
    HostnameOverride [(34, Alpha, Off), (35, Beta, On)];
    ImageMaximumGCAge [(29, Alpha, Off), (30, Beta, On), (35, Stable, LockedOn)];
    ImageVolume [(31, Alpha, Off), (33, Beta, Off), (35, Beta, On), (36, Stable, LockedOn)];
    ImageVolumeWithDigest [(35, Alpha, Off)]
        needs [ImageVolume];
    InOrderInformers [(33, Beta, On), (36, Stable, LockedOn)];
    InOrderInformersBatchProcess [(35, Beta, On)];
    InPlacePodLevelResourcesVerticalScaling [(35, Alpha, Off), (36, Beta, On)]
        needs [InPlacePodVerticalScaling, PodLevelResources, NodeDeclaredFeatures];
    InPlacePodVerticalScaling [(27, Alpha, Off), (33, Beta, On), (35, Stable, LockedOn)];
    InPlacePodVerticalScalingExclusiveCPUs [(32, Alpha, Off)]
        needs [InPlacePodVerticalScaling];
    InPlacePodVerticalScalingExclusiveMemory [(34, Alpha, Off)]
        needs [InPlacePodVerticalScaling];
    InPlacePodVerticalScalingInitContainers [(36, Beta, On)]
        needs [InPlacePodVerticalScaling, NodeDeclaredFeatures];
    InformerResourceVersion [(30, Alpha, Off), (35, Stable, On)];
    JobBackoffLimitPerIndex [(28, Alpha, Off), (29, Beta, On), (33, Stable, LockedOn)];
    JobManagedBy [(30, Alpha, Off), (32, Beta, On), (35, Stable, LockedOn)];
    JobPodReplacementPolicy [(28, Alpha, Off), (29, Beta, On), (34, Stable, LockedOn)];
    JobSuccessPolicy [(30, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)];
    KMSv1 [(0, Stable, On), (28, Deprecated, On), (29, Deprecated, Off)];
    KubeletCgroupDriverFromCRI [(28, Alpha, Off), (31, Beta, On), (34, Stable, LockedOn)];
    KubeletCrashLoopBackOffMax [(32, Alpha, Off), (35, Beta, On)];
    KubeletEnsureSecretPulledImages [(33, Alpha, Off), (35, Beta, On)];
    KubeletFineGrainedAuthz [(32, Alpha, Off), (33, Beta, On), (36, Stable, LockedOn)];
    KubeletInUserNamespace [(22, Alpha, Off)];
    KubeletPSI [(33, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)];
    KubeletPodResourcesDynamicResources [(27, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)];
    KubeletPodResourcesGet [(27, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)];
    KubeletPodResourcesListUseActivePods [(0, Stable, Off), (34, Deprecated, On)];
    KubeletRegistrationGetOnExistsOnly [(0, Stable, On), (32, Deprecated, Off)];
    KubeletSeparateDiskGC [(29, Alpha, Off), (31, Beta, On)];
    KubeletServiceAccountTokenForCredentialProviders [(33, Alpha, Off), (34, Beta, On)];
    KubeletTracing [(25, Alpha, Off), (27, Beta, On), (34, Stable, LockedOn)];
    ListFromCacheSnapshot [(33, Alpha, Off), (34, Beta, On)];
    LocalStorageCapacityIsolationFSQuotaMonitoring [(15, Alpha, Off), (31, Beta, Off)];
    LogarithmicScaleDown [(21, Alpha, Off), (22, Beta, On), (31, Stable, LockedOn)];
    LoggingAlphaOptions [(24, Alpha, Off)];
    LoggingBetaOptions [(24, Beta, On)];
    ManifestBasedAdmissionControlConfig [(36, Alpha, Off)];
    MatchLabelKeysInPodAffinity [(29, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)];
    MatchLabelKeysInPodTopologySpread [(25, Alpha, Off), (27, Beta, On)];
    MatchLabelKeysInPodTopologySpreadSelectorMerge [(34, Beta, On)]
        needs [MatchLabelKeysInPodTopologySpread];
    MaxUnavailableStatefulSet [(24, Alpha, Off), (35, Beta, Off)];
    MemoryQoS [(22, Alpha, Off)];
    MultiCIDRServiceAllocator [(27, Alpha, Off), (31, Beta, Off), (33, Stable, On), (34, Stable, LockedOn)];
    MutableCSINodeAllocatableCount [(33, Alpha, Off), (34, Beta, Off), (35, Beta, On), (36, Stable, LockedOn)];
    MutablePVNodeAffinity [(35, Alpha, Off)];
    MutablePodResourcesForSuspendedJobs [(35, Alpha, Off), (36, Beta, On)];
    MutableSchedulingDirectivesForSuspendedJobs [(35, Alpha, Off), (36, Beta, On)];
    MutatingAdmissionPolicy [(32, Alpha, Off), (34, Beta, Off), (36, Stable, On)];
    NFTablesProxyMode [(29, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)];
    NativeHistograms [(36, Alpha, Off)];
    NodeDeclaredFeatures [(35, Alpha, Off), (36, Beta, On)];
    NodeInclusionPolicyInPodTopologySpread [(25, Alpha, Off), (26, Beta, On), (33, Stable, LockedOn)];
    NodeLogQuery [(27, Alpha, Off), (30, Beta, Off), (36, Stable, LockedOn)];
    NodeSwap [(22, Alpha, Off), (28, Beta, Off), (30, Beta, On), (34, Stable, LockedOn)];
    NominatedNodeNameForExpectation [(34, Alpha, Off), (35, Beta, On)];
    OpenAPIEnums [(23, Alpha, Off), (24, Beta, On)];
    OpportunisticBatching [(35, Beta, On)];
    OrderedNamespaceDeletion [(30, Beta, Off), (33, Beta, On), (34, Stable, LockedOn)];
    PLEGOnDemandRelist [(36, Beta, On)];
    PersistentVolumeClaimUnusedSinceTime [(36, Alpha, Off)];
    PodAndContainerStatsFromCRI [(23, Alpha, Off)];
    PodCertificateRequest [(34, Alpha, Off), (35, Beta, Off)]
        needs [AuthorizeNodeWithSelectors];
    PodDeletionCost [(21, Alpha, Off), (22, Beta, On)];
    PodLevelResourceManagers [(36, Alpha, Off)]
        needs [PodLevelResources];
    PodLevelResources [(32, Alpha, Off), (34, Beta, On)];
    PodLifecycleSleepAction [(29, Alpha, Off), (30, Beta, On), (34, Stable, LockedOn)];
    PodLifecycleSleepActionAllowZero [(32, Alpha, Off), (33, Beta, On), (34, Stable, LockedOn)]
        needs [PodLifecycleSleepAction];
    PodLogsQuerySplitStreams [(32, Alpha, Off)];
    PodObservedGenerationTracking [(33, Alpha, Off), (34, Beta, On), (35, Stable, LockedOn)];
    PodReadyToStartContainersCondition [(28, Alpha, Off), (29, Beta, On)];
    PodSchedulingReadiness [(26, Alpha, Off), (27, Beta, On), (30, Stable, LockedOn)];
    PodTopologyLabelsAdmission [(33, Alpha, Off), (35, Beta, On)];
    PodsAPI [(36, Alpha, Off)];
    PortForwardWebsockets [(30, Alpha, Off), (31, Beta, On)];
    PreferSameTrafficDistribution [(33, Alpha, Off), (34, Beta, On), (35, Stable, LockedOn)];
    PreventStaticPodAPIReferences [(34, Beta, On)];
    ProcMountType [(12, Alpha, Off), (31, Beta, Off), (33, Beta, On), (36, Stable, LockedOn)]
        needs [UserNamespacesSupport];
    QOSReserved [(11, Alpha, Off)];
    RecoverVolumeExpansionFailure [(23, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)];
    RecursiveReadOnlyMounts [(30, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)];
    ReduceDefaultCrashLoopBackOffDecay [(33, Alpha, Off)];
    RelaxedDNSSearchValidation [(32, Alpha, Off), (33, Beta, On), (34, Stable, LockedOn)];
    RelaxedEnvironmentVariableValidation [(30, Alpha, Off), (32, Beta, On), (34, Stable, LockedOn)];
    RelaxedServiceNameValidation [(34, Alpha, Off), (36, Beta, On)];
    ReloadKubeletClientCAFile [(36, Beta, On)];
    ReloadKubeletServerCertificateFile [(31, Beta, On)];
    RemoteRequestHeaderUID [(32, Alpha, Off), (33, Beta, On)];
    ResilientWatchCacheInitialization [(31, Beta, On), (34, Stable, LockedOn)];
    ResourceHealthStatus [(31, Alpha, Off), (36, Beta, On)]
        needs [DynamicResourceAllocation];
    ResourceHealthStatusMessage [(36, Beta, On)]
        needs [ResourceHealthStatus];
    RestartAllContainersOnContainerExits [(35, Alpha, Off), (36, Beta, On)]
        needs [ContainerRestartRules, NodeDeclaredFeatures];
    RetryGenerateName [(30, Alpha, Off), (31, Beta, On), (32, Stable, LockedOn)];
    RotateKubeletServerCertificate [(7, Alpha, Off), (12, Beta, On)];
    RuntimeClassInImageCriApi [(29, Alpha, Off)];
    SELinuxChangePolicy [(32, Alpha, Off), (33, Beta, On), (36, Stable, LockedOn)];
    SELinuxMount [(30, Alpha, Off), (33, Beta, Off)];
    SELinuxMountReadWriteOncePod [(25, Alpha, Off), (27, Beta, Off), (28, Beta, On), (36, Stable, LockedOn)];
    SchedulerAsyncAPICalls [(34, Beta, Off)];
    SchedulerAsyncPreemption [(32, Alpha, Off), (33, Beta, On)];
    SchedulerPopFromBackoffQ [(33, Beta, On)];
    SchedulerQueueingHints [(28, Beta, Off), (32, Beta, On), (34, Stable, LockedOn)];
    SeparateCacheWatchRPC [(28, Beta, On), (33, Deprecated, Off), (36, Deprecated, LockedOff)];
    SeparateTaintEvictionController [(29, Beta, On), (34, Stable, LockedOn)];
    ServiceAccountNodeAudienceRestriction [(32, Beta, Off), (33, Beta, On)];
    ServiceAccountTokenJTI [(29, Alpha, Off), (30, Beta, On), (32, Stable, LockedOn)];
    ServiceAccountTokenNodeBinding [(29, Alpha, Off), (31, Beta, On), (33, Stable, LockedOn)]
        needs [ServiceAccountTokenNodeBindingValidation];
    ServiceAccountTokenNodeBindingValidation [(29, Alpha, Off), (30, Beta, On), (32, Stable, LockedOn)];
    ServiceAccountTokenPodNodeInfo [(29, Alpha, Off), (30, Beta, On), (32, Stable, LockedOn)];
    ServiceCIDRStatusFieldWiping [(0, Stable, Off), (36, Deprecated, On)];
    ShardedListAndWatch [(36, Alpha, Off)];
    SidecarContainers [(28, Alpha, Off), (29, Beta, On), (33, Stable, LockedOn)];
    SizeBasedListCostEstimate [(34, Beta, On)];
    StaleControllerConsistencyDaemonSet [(36, Beta, On)]
        needs [AtomicFIFO];
    StaleControllerConsistencyJob [(36, Beta, On)]
        needs [AtomicFIFO];
    StaleControllerConsistencyReplicaSet [(36, Beta, On)]
        needs [AtomicFIFO];
    StaleControllerConsistencyStatefulSet [(36, Beta, On)]
        needs [AtomicFIFO];
    StatefulSetSemanticRevisionComparison [(0, Beta, On)];
    StorageCapacityScoring [(33, Alpha, Off)];
    StorageNamespaceIndex [(30, Beta, On), (33, Deprecated, On)];
    StorageVersionAPI [(20, Alpha, Off)]
        needs [APIServerIdentity];
    StorageVersionHash [(14, Alpha, Off), (15, Beta, On)];
    StorageVersionMigrator [(30, Alpha, Off), (35, Beta, Off)];
    StreamingCollectionEncodingToJSON [(33, Beta, On), (34, Stable, LockedOn)];
    StreamingCollectionEncodingToProtobuf [(33, Beta, On), (34, Stable, LockedOn)];
    StrictIPCIDRValidation [(33, Alpha, Off), (36, Beta, On)];
    StructuredAuthenticationConfiguration [(29, Alpha, Off), (30, Beta, On), (34, Stable, LockedOn)];
    StructuredAuthenticationConfigurationEgressSelector [(34, Beta, On)]
        needs [StructuredAuthenticationConfiguration];
    StructuredAuthenticationConfigurationJWKSMetrics [(35, Beta, On)]
        needs [StructuredAuthenticationConfiguration];
    SupplementalGroupsPolicy [(31, Alpha, Off), (33, Beta, On), (35, Stable, LockedOn)];
    SystemdWatchdog [(32, Beta, On), (35, Stable, LockedOn)];
    TaintTolerationComparisonOperators [(35, Alpha, Off)];
    TokenRequestServiceAccountUIDValidation [(34, Beta, On)];
    TopologyAwareWorkloadScheduling [(36, Alpha, Off)]
        needs [GenericWorkload];
    TopologyManagerPolicyAlphaOptions [(26, Alpha, Off)];
    TopologyManagerPolicyBetaOptions [(26, Beta, Off), (28, Beta, On)];
    TopologyManagerPolicyOptions [(26, Alpha, Off), (28, Beta, On), (32, Stable, LockedOn)];
    TranslateStreamCloseWebsocketRequests [(29, Alpha, Off), (30, Beta, On)];
    UnauthenticatedHTTP2DOSMitigation [(25, Beta, Off), (29, Beta, On)];
    UnknownVersionInteroperabilityProxy [(28, Alpha, Off), (36, Beta, On)]
        needs [APIServerIdentity];
    UnlockWhileProcessingFIFO [(36, Beta, On)];
    UserNamespacesHostNetworkSupport [(35, Alpha, Off)]
        needs [UserNamespacesSupport, NodeDeclaredFeatures];
    UserNamespacesSupport [(25, Alpha, Off), (30, Beta, Off), (33, Beta, On), (36, Stable, LockedOn)];
    VolumeAttributesClass [(29, Alpha, Off), (31, Beta, Off), (34, Stable, On), (36, Stable, LockedOn)];
    VolumeLimitScaling [(35, Alpha, Off)];
    WatchCacheInitializationPostStartHook [(31, Beta, Off), (36, Beta, On)];
    WatchList [(27, Alpha, Off), (32, Beta, On), (33, Beta, Off), (34, Beta, On)];
    WatchListClient [(30, Beta, Off), (35, Beta, On)];
    WinDSR [(14, Alpha, Off), (33, Beta, On), (34, Stable, LockedOn)];
    WinOverlay [(14, Alpha, Off), (20, Beta, On), (34, Stable, LockedOn)];
    WindowsCPUAndMemoryAffinity [(32, Alpha, Off)];
    WindowsGracefulNodeShutdown [(32, Alpha, Off), (34, Beta, On)]
        needs [GracefulNodeShutdown];
    WindowsHostNetwork [(26, Alpha, Off), (33, Deprecated, Off)];
    WorkloadAwarePreemption [(36, Alpha, Off)]
        needs [GangScheduling];
    WorkloadWithJob [(36, Alpha, Off)]
        needs [GenericWorkload];
}
