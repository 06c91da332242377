//! The feature gates of Kubernetes. `make generate` writes this file.
//!
//! Each line has a gate's stages, as (first minor version, stage, default), the first version without the gate, and
//! the gates that it depends on, with the versions that check this.

use super::stage::DefaultValue::{LockedOff, LockedOn, Off, On};
use super::stage::Maturity::{Alpha, Beta, Deprecated, Stable};
use super::stage::{Stage, features};

features! {
    APIResponseCompression [(33, Beta, On)];
    APIServerIdentity [(33, Beta, On)];
    APIServerTracing [(33, Beta, On), (34, Stable, LockedOn)] removed 37;
    APIServerWebhookAuthenticationToken [(37, Alpha, Off)];
    APIServingWithRoutine [(33, Alpha, Off)];
    AggregatedDiscoveryRemoveBetaType [(33, Deprecated, On), (35, Deprecated, LockedOn)];
    AllowDNSOnlyNodeCSR [(33, Deprecated, Off)];
    AllowInsecureKubeletCertificateSigningRequests [(33, Deprecated, Off)];
    AllowOverwriteTerminationGracePeriodSeconds [(33, Deprecated, Off), (35, Deprecated, LockedOff)];
    AllowParsingUserUIDFromCertAuth [(33, Beta, On)];
    AllowServiceExternalIPs [(33, Stable, On)];
    AllowServiceLBStatusOnNonLB [(33, Deprecated, LockedOff)] removed 35;
    AllowUnsafeMalformedObjectDeletion [(33, Alpha, Off), (37, Beta, On)];
    AnonymousAuthConfigurableEndpoints [(33, Beta, On), (34, Stable, LockedOn)] removed 37;
    AnyVolumeDataSource [(33, Stable, LockedOn)] removed 37;
    AtomicFIFO [(36, Beta, On)];
    AtomicWriteVolumeUserFields [(37, Alpha, Off)];
    AuthorizeNodeWithSelectors [(33, Beta, On), (34, Stable, LockedOn)] removed 37
        needs(AuthorizeWithSelectors, 35..=36);
    AuthorizePodWebsocketUpgradeCreatePermission [(35, Beta, On)];
    AuthorizeWithSelectors [(33, Beta, On), (34, Stable, LockedOn)] removed 37;
    BtreeWatchCache [(33, Stable, LockedOn)] removed 37;
    CBORServingAndStorage [(33, Alpha, Off)];
    CPUCFSQuotaPeriod [(33, Alpha, Off)] removed 35;
    CPUManagerPolicyAlphaOptions [(33, Alpha, Off)];
    CPUManagerPolicyBetaOptions [(33, Beta, On)];
    CPUManagerPolicyOptions [(33, Stable, LockedOn)];
    CRDObservedGenerationTracking [(35, Beta, Off), (36, Beta, On)];
    CRDValidationRatcheting [(33, Stable, LockedOn)];
    CRIListStreaming [(36, Alpha, Off)];
    CSIMigrationPortworx [(33, Stable, LockedOn)] removed 36;
    CSIServiceAccountTokenSecrets [(35, Beta, On), (36, Stable, LockedOn)];
    CSIVolumeHealth [(33, Alpha, Off)];
    ChangeContainerStatusOnKubeletRestart [(33, Stable, On), (35, Deprecated, Off)];
    ClearingNominatedNodeNameAfterBinding [(34, Alpha, Off), (35, Beta, On)];
    ClientsAllowCARotation [(36, Beta, On)];
    ClientsAllowCBOR [(33, Alpha, Off)];
    ClientsAllowTLSCacheGC [(36, Beta, On)];
    ClientsPreferCBOR [(33, Alpha, Off)];
    CloudControllerManagerWatchBasedRoutesReconciliation [(35, Alpha, Off)];
    CloudControllerManagerWebhook [(33, Alpha, Off)];
    ClusterTrustBundle [(33, Beta, Off), (37, Stable, On)];
    ClusterTrustBundleProjection [(33, Beta, Off), (37, Stable, On)]
        needs(ClusterTrustBundle, 35..=37);
    ComponentFlagz [(33, Alpha, Off), (36, Beta, On)];
    ComponentSLIs [(33, Stable, LockedOn)] removed 35;
    ComponentStatusz [(33, Alpha, Off), (36, Beta, On)];
    CompositePodGroup [(37, Alpha, Off)]
        needs(GenericWorkload, 37..=37)
        needs(TopologyAwareWorkloadScheduling, 37..=37);
    ConcurrentWatchObjectDecode [(33, Beta, Off), (37, Beta, On)];
    ConsistentListFromCache [(33, Beta, On), (34, Stable, LockedOn)] removed 37;
    ConsistentListFromCacheSkipTimeoutFallback [(37, Alpha, Off)];
    ConstrainedImpersonation [(35, Alpha, Off), (36, Beta, On)];
    ContainerCheckpoint [(33, Beta, On)];
    ContainerRestartRules [(34, Alpha, Off), (35, Beta, On)];
    ContainerStopSignals [(33, Alpha, Off)];
    ContextualLogging [(33, Beta, On)];
    ControllerManagerReleaseLeaderElectionLockOnExit [(36, Alpha, Off)];
    CoordinatedLeaderElection [(33, Beta, Off)];
    CronJobsScheduledAnnotation [(33, Stable, LockedOn)] removed 35;
    CrossNamespaceVolumeDataSource [(33, Alpha, Off)];
    CustomCPUCFSQuotaPeriod [(33, Alpha, Off), (36, Stable, On)];
    CustomResourceFieldSelectors [(33, Stable, LockedOn)];
    DRAAdminAccess [(33, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)]
        needs(DynamicResourceAllocation, 35..=37);
    DRAConsumableCapacity [(34, Alpha, Off), (36, Beta, On)]
        needs(DynamicResourceAllocation, 35..=37);
    DRADerivedAttributes [(37, Alpha, Off)]
        needs(DynamicResourceAllocation, 37..=37);
    DRADeviceBindingConditions [(34, Alpha, Off), (36, Beta, On)]
        needs(DynamicResourceAllocation, 35..=37)
        needs(DRAResourceClaimDeviceStatus, 35..=37);
    DRADeviceCompatibilityGroups [(37, Alpha, Off)]
        needs(DynamicResourceAllocation, 37..=37)
        needs(DRAPartitionableDevices, 37..=37);
    DRADeviceTaintRules [(35, Alpha, Off), (36, Beta, Off), (37, Stable, On)]
        needs(DRADeviceTaints, 35..=37);
    DRADeviceTaints [(33, Alpha, Off), (36, Beta, On), (37, Stable, On)]
        needs(DynamicResourceAllocation, 35..=37);
    DRAExtendedResource [(34, Alpha, Off), (36, Beta, On), (37, Stable, LockedOn)]
        needs(DynamicResourceAllocation, 35..=37);
    DRAFractionalCapacityRange [(37, Beta, Off)]
        needs(DRAConsumableCapacity, 37..=37);
    DRAListTypeAttributes [(36, Alpha, Off)]
        needs(DynamicResourceAllocation, 36..=37);
    DRANodeAllocatableResources [(36, Alpha, Off)]
        needs(DynamicResourceAllocation, 36..=37);
    DRAOptionalNodeOperations [(37, Alpha, Off)]
        needs(DynamicResourceAllocation, 37..=37)
        needs(NodeDeclaredFeatures, 37..=37);
    DRAPartitionableDevices [(33, Alpha, Off), (36, Beta, On)]
        needs(DynamicResourceAllocation, 35..=37);
    DRAPartitionableDevicesType [(37, Alpha, Off)]
        needs(DynamicResourceAllocation, 37..=37)
        needs(DRAPartitionableDevices, 37..=37)
        needs(DRAResourcePoolStatus, 37..=37);
    DRAPrioritizedList [(33, Alpha, Off), (34, Beta, On), (36, Stable, On), (37, Stable, LockedOn)]
        needs(DynamicResourceAllocation, 35..=37);
    DRAResourceClaimDeviceStatus [(33, Beta, On), (37, Stable, LockedOn)];
    DRAResourceClaimGranularStatusAuthorization [(36, Beta, On)]
        needs(DynamicResourceAllocation, 36..=37)
        needs(DRAResourceClaimDeviceStatus, 36..=37);
    DRAResourcePoolStatus [(36, Alpha, Off)]
        needs(DynamicResourceAllocation, 36..=37);
    DRASchedulerFilterTimeout [(34, Beta, On)]
        needs(DynamicResourceAllocation, 35..=37);
    DRAWorkloadResourceClaims [(36, Alpha, Off), (37, Beta, Off)]
        needs(DynamicResourceAllocation, 36..=37)
        needs(GenericWorkload, 36..=37);
    DeclarativeValidation [(33, Beta, On), (36, Stable, LockedOn)];
    DeclarativeValidationBeta [(36, Beta, On)]
        needs(DeclarativeValidation, 36..=37);
    DeclarativeValidationTakeover [(33, Beta, Off), (36, Deprecated, Off), (37, Deprecated, LockedOff)]
        needs(DeclarativeValidation, 35..=37);
    DefaultPodSysctls [(37, Alpha, Off)];
    DeploymentReplicaSetTerminatingReplicas [(33, Alpha, Off), (35, Beta, On)];
    DetectCacheInconsistency [(34, Beta, On)];
    DevicePluginCDIDevices [(33, Stable, LockedOn)] removed 34;
    DisableAllocatorDualWrite [(33, Beta, Off), (34, Stable, On), (35, Stable, LockedOn)]
        needs(MultiCIDRServiceAllocator, 35..=37);
    DisableCPUQuotaWithExclusiveCPUs [(33, Beta, On), (36, Deprecated, On), (37, Deprecated, LockedOn)];
    DisableNodeKubeProxyVersion [(33, Deprecated, On), (36, Deprecated, LockedOn)];
    DynamicResourceAllocation [(33, Beta, Off), (34, Stable, On), (35, Stable, LockedOn)];
    ElasticIndexedJob [(33, Stable, LockedOn)] removed 34;
    EmptyDirVolumeMode [(37, Alpha, Off)];
    EnvFiles [(34, Alpha, Off), (35, Beta, On)];
    EtcdRangeStream [(37, Beta, On)];
    EventedPLEG [(33, Alpha, Off)]
        needs(PLEGOnDemandRelist, 37..=37);
    EvictionRequestAPI [(37, Alpha, Off)];
    ExcludeAdmissionWebhookVirtualResources [(37, Beta, On)];
    ExecProbeTimeout [(33, Stable, On), (35, Stable, LockedOn)];
    ExtendWebSocketsToKubelet [(36, Beta, On)]
        needs(NodeDeclaredFeatures, 36..=37);
    ExternalServiceAccountTokenSigner [(33, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)];
    GRPCContainerProbeTLS [(37, Alpha, Off)];
    GangScheduling [(35, Alpha, Off)] removed 37
        needs(GenericWorkload, 35..=36);
    GenericWorkload [(35, Alpha, Off), (37, Beta, Off)];
    GitRepoVolumeDriver [(33, Deprecated, Off), (36, Deprecated, LockedOff)];
    GracefulNodeShutdown [(33, Beta, On)];
    GracefulNodeShutdownBasedOnPodPriority [(33, Beta, On)]
        needs(GracefulNodeShutdown, 35..=37);
    H2CContainerProbe [(37, Alpha, Off)]
        needs(NodeDeclaredFeatures, 37..=37);
    HPAConfigurableTolerance [(33, Alpha, Off), (35, Beta, On), (37, Stable, LockedOn)];
    HPAGeneration [(37, Beta, On)];
    HPAOptimizedSelectorStore [(37, Beta, On)];
    HPAScaleToZero [(33, Alpha, Off), (37, Beta, On)];
    HonorPVReclaimPolicy [(33, Stable, LockedOn)] removed 36;
    HostnameOverride [(34, Alpha, Off), (35, Beta, On), (37, Stable, LockedOn)];
    HugepageAwareEviction [(37, Beta, On)];
    ImageMaximumGCAge [(33, Beta, On), (35, Stable, LockedOn)];
    ImageVolume [(33, Beta, Off), (35, Beta, On), (36, Stable, LockedOn)];
    ImageVolumeWithDigest [(35, Alpha, Off)]
        needs(ImageVolume, 36..=37);
    InOrderInformers [(33, Beta, On), (36, Stable, LockedOn)];
    InOrderInformersBatchProcess [(35, Beta, On)];
    InPlacePodLevelResourcesVerticalScaling [(35, Alpha, Off), (36, Beta, On)]
        needs(InPlacePodVerticalScaling, 35..=37)
        needs(PodLevelResources, 35..=37)
        needs(NodeDeclaredFeatures, 35..=37);
    InPlacePodVerticalScaling [(33, Beta, On), (35, Stable, LockedOn)];
    InPlacePodVerticalScalingAllocatedStatus [(33, Deprecated, Off)] removed 36
        needs(InPlacePodVerticalScaling, 35..=35);
    InPlacePodVerticalScalingExclusiveCPUs [(33, Alpha, Off)]
        needs(InPlacePodVerticalScaling, 35..=37);
    InPlacePodVerticalScalingExclusiveMemory [(34, Alpha, Off)]
        needs(InPlacePodVerticalScaling, 35..=37)
        needs(MemoryManager, 35..=35);
    InPlacePodVerticalScalingInitContainers [(36, Beta, On), (37, Stable, LockedOn)]
        needs(InPlacePodVerticalScaling, 36..=37)
        needs(NodeDeclaredFeatures, 36..=37);
    InPlacePodVerticalScalingMemoryBackedVolumes [(37, Alpha, Off)]
        needs(InPlacePodVerticalScaling, 37..=37)
        needs(NodeDeclaredFeatures, 37..=37);
    InPlacePodVerticalScalingSchedulerPreemption [(37, Alpha, Off)]
        needs(InPlacePodVerticalScaling, 37..=37);
    InTreePluginPortworxUnregister [(33, Alpha, Off)] removed 36;
    InformerResourceVersion [(33, Alpha, Off), (35, Stable, On)];
    InterPodAffinityHostnameFastPath [(37, Alpha, Off)];
    JobBackoffLimitPerIndex [(33, Stable, LockedOn)] removed 37;
    JobManagedBy [(33, Beta, On), (35, Stable, LockedOn)];
    JobPodReplacementPolicy [(33, Beta, On), (34, Stable, LockedOn)] removed 37;
    JobSuccessPolicy [(33, Stable, LockedOn)] removed 37;
    KMSv1 [(33, Deprecated, Off)];
    KubeProxyIPVS [(33, Stable, On), (37, Deprecated, On)];
    KubeProxyNFTablesLocalhostNodePorts [(37, Alpha, Off)];
    KubeletAllocatedPodsEndpoint [(37, Alpha, Off)]
        needs(InPlacePodVerticalScaling, 37..=37);
    KubeletCgroupDriverFromCRI [(33, Beta, On), (34, Stable, LockedOn)];
    KubeletCrashLoopBackOffMax [(33, Alpha, Off), (35, Beta, On)];
    KubeletEnsureSecretPulledImages [(33, Alpha, Off), (35, Beta, On)];
    KubeletFineGrainedAuthz [(33, Beta, On), (36, Stable, LockedOn)];
    KubeletInUserNamespace [(33, Alpha, Off), (37, Beta, On)];
    KubeletPSI [(33, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)];
    KubeletPodResourcesDynamicResources [(33, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)];
    KubeletPodResourcesGet [(33, Alpha, Off), (34, Beta, On), (36, Stable, LockedOn)];
    KubeletPodResourcesListUseActivePods [(33, Stable, Off), (34, Deprecated, On)];
    KubeletRegistrationGetOnExistsOnly [(33, Deprecated, Off)];
    KubeletSeparateDiskGC [(33, Beta, On)];
    KubeletServiceAccountTokenForCredentialProviders [(33, Alpha, Off), (34, Beta, On)];
    KubeletTracing [(33, Beta, On), (34, Stable, LockedOn)];
    LegacySidecarContainers [(33, Deprecated, Off)] removed 34;
    ListFromCacheSnapshot [(33, Alpha, Off), (34, Beta, On)];
    LoadBalancerIPMode [(33, Stable, LockedOn)] removed 35;
    LocalStorageCapacityIsolationFSQuotaMonitoring [(33, Beta, Off)];
    LogarithmicScaleDown [(33, Stable, LockedOn)] removed 37;
    LoggingAlphaOptions [(33, Alpha, Off)];
    LoggingBetaOptions [(33, Beta, On)];
    ManifestBasedAdmissionControlConfig [(36, Alpha, Off), (37, Beta, On)];
    MatchLabelKeysInPodAffinity [(33, Stable, LockedOn)];
    MatchLabelKeysInPodTopologySpread [(33, Beta, On)];
    MatchLabelKeysInPodTopologySpreadSelectorMerge [(34, Beta, On)]
        needs(MatchLabelKeysInPodTopologySpread, 35..=37);
    MaxUnavailableStatefulSet [(33, Alpha, Off), (35, Beta, Off), (37, Beta, On)];
    MemoryManager [(33, Stable, LockedOn)] removed 36;
    MemoryQoS [(33, Alpha, Off), (37, Beta, On)];
    MultiCIDRServiceAllocator [(33, Stable, On), (34, Stable, LockedOn)];
    MutableCSINodeAllocatableCount [(33, Alpha, Off), (34, Beta, Off), (35, Beta, On), (36, Stable, LockedOn)];
    MutablePVNodeAffinity [(35, Alpha, Off)];
    MutablePodResourcesForSuspendedJobs [(35, Alpha, Off), (36, Beta, On)];
    MutableSchedulingDirectivesForSuspendedJobs [(35, Alpha, Off), (36, Beta, On)];
    MutatingAdmissionPolicy [(33, Alpha, Off), (34, Beta, Off), (36, Stable, On)];
    NFTablesNetlink [(37, Beta, On)];
    NFTablesProxyMode [(33, Stable, LockedOn)];
    NativeHistograms [(36, Alpha, Off), (37, Beta, On)];
    NodeControllerLeaseCircuitBreaker [(37, Beta, On)]
        needs(AtomicFIFO, 37..=37);
    NodeDeclaredFeatures [(35, Alpha, Off), (36, Beta, On), (37, Stable, LockedOn)];
    NodeInclusionPolicyInPodTopologySpread [(33, Stable, LockedOn)];
    NodeLifecycleConditions [(37, Alpha, Off)];
    NodeLogQuery [(33, Beta, Off), (36, Stable, LockedOn)];
    NodeSwap [(33, Beta, On), (34, Stable, LockedOn)];
    NominatedNodeNameForExpectation [(34, Alpha, Off), (35, Beta, On)];
    OpenAPIEnums [(33, Beta, On)];
    OpportunisticBatching [(35, Beta, On)];
    OrderedNamespaceDeletion [(33, Beta, On), (34, Stable, LockedOn)] removed 37;
    PLEGOnDemandRelist [(36, Beta, On), (37, Stable, LockedOn)];
    PersistentVolumeClaimUnusedSinceTime [(36, Alpha, Off), (37, Beta, On)];
    PodAndContainerStatsFromCRI [(33, Alpha, Off), (37, Beta, Off)];
    PodCertificateRequest [(34, Alpha, Off), (35, Beta, Off), (37, Stable, On)]
        needs(AuthorizeNodeWithSelectors, 35..=36);
    PodDeletionCost [(33, Beta, On)];
    PodDisruptionConditions [(33, Stable, LockedOn)] removed 34;
    PodGroupPreemptionPolicy [(37, Alpha, Off)]
        needs(GenericWorkload, 37..=37);
    PodIndexLabel [(33, Stable, LockedOn)] removed 35;
    PodLevelResourceManagers [(36, Alpha, Off), (37, Beta, Off)]
        needs(PodLevelResources, 36..=37);
    PodLevelResources [(33, Alpha, Off), (34, Beta, On)];
    PodLevelResourcesFixDefaulting [(37, Beta, On)]
        needs(PodLevelResources, 37..=37);
    PodLevelResourcesFixKubeletQOSClass [(37, Beta, On)]
        needs(PodLevelResources, 37..=37);
    PodLifecycleSleepAction [(33, Beta, On), (34, Stable, LockedOn)] removed 37;
    PodLifecycleSleepActionAllowZero [(33, Beta, On), (34, Stable, LockedOn)] removed 37
        needs(PodLifecycleSleepAction, 35..=36);
    PodLogsQuerySplitStreams [(33, Alpha, Off)];
    PodObservedGenerationTracking [(33, Alpha, Off), (34, Beta, On), (35, Stable, LockedOn)];
    PodReadyToStartContainersCondition [(33, Beta, On), (37, Stable, LockedOn)];
    PodSchedulingReadiness [(33, Stable, LockedOn)];
    PodTopologyLabelsAdmission [(33, Alpha, Off), (35, Beta, On)];
    PodsAPI [(36, Alpha, Off), (37, Beta, On)];
    PortForwardWebsockets [(33, Beta, On)];
    PreferSameTrafficDistribution [(33, Alpha, Off), (34, Beta, On), (35, Stable, LockedOn)];
    PreventStaticPodAPIReferences [(34, Beta, On)] removed 37;
    ProbeHostPodSecurityStandards [(34, Stable, LockedOn)] removed 35;
    ProcMountType [(33, Beta, On), (36, Stable, LockedOn)]
        needs(UserNamespacesSupport, 35..=37);
    QOSReserved [(33, Alpha, Off)];
    RecoverVolumeExpansionFailure [(33, Beta, On), (34, Stable, LockedOn)];
    RecursiveReadOnlyMounts [(33, Stable, LockedOn)];
    ReduceDefaultCrashLoopBackOffDecay [(33, Alpha, Off)];
    RelaxedDNSSearchValidation [(33, Beta, On), (34, Stable, LockedOn)] removed 37;
    RelaxedEnvironmentVariableValidation [(33, Beta, On), (34, Stable, LockedOn)];
    RelaxedServiceNameValidation [(34, Alpha, Off), (36, Beta, On), (37, Stable, LockedOn)];
    ReloadKubeletClientCAFile [(36, Beta, On)];
    ReloadKubeletServerCertificateFile [(33, Beta, On)];
    RemoteRequestHeaderUID [(33, Beta, On)];
    ResilientWatchCacheInitialization [(33, Beta, On), (34, Stable, LockedOn)] removed 37;
    ResourceHealthStatus [(33, Alpha, Off), (36, Beta, On)]
        needs(DynamicResourceAllocation, 35..=37);
    ResourceHealthStatusMessage [(36, Beta, On)]
        needs(ResourceHealthStatus, 36..=37);
    RestartAllContainersOnContainerExits [(35, Alpha, Off), (36, Beta, On)]
        needs(ContainerRestartRules, 35..=37)
        needs(NodeDeclaredFeatures, 35..=37);
    RetryGenerateName [(33, Stable, LockedOn)] removed 37;
    RotateKubeletServerCertificate [(33, Beta, On)];
    RuntimeClassInImageCriAPI [(33, Alpha, Off)] removed 35;
    RuntimeClassInImageCriApi [(33, Alpha, Off)];
    SELinuxChangePolicy [(33, Beta, On), (36, Stable, LockedOn)];
    SELinuxMount [(33, Beta, Off), (37, Stable, On)];
    SELinuxMountReadWriteOncePod [(33, Beta, On), (36, Stable, LockedOn)];
    SchedulerAsyncAPICalls [(34, Beta, Off)];
    SchedulerAsyncPreemption [(33, Beta, On)];
    SchedulerPopFromBackoffQ [(33, Beta, On)];
    SchedulerPreQueueingHints [(37, Alpha, Off)];
    SchedulerQueueingHints [(33, Beta, On), (34, Stable, LockedOn)] removed 37;
    SeparateCacheWatchRPC [(33, Deprecated, Off), (36, Deprecated, LockedOff)];
    SeparateTaintEvictionController [(33, Beta, On), (34, Stable, LockedOn)];
    ServiceAccountNodeAudienceRestriction [(33, Beta, On)];
    ServiceAccountTokenJTI [(33, Stable, LockedOn)];
    ServiceAccountTokenNodeBinding [(33, Stable, LockedOn)]
        needs(ServiceAccountTokenNodeBindingValidation, 35..=37);
    ServiceAccountTokenNodeBindingValidation [(33, Stable, LockedOn)];
    ServiceAccountTokenPodNodeInfo [(33, Stable, LockedOn)];
    ServiceCIDRStatusFieldWiping [(33, Stable, Off), (36, Deprecated, On)];
    ServiceTrafficDistribution [(33, Stable, LockedOn)] removed 36;
    ShardedListAndWatch [(36, Alpha, Off)];
    SidecarContainers [(33, Stable, LockedOn)] removed 37;
    SizeBasedListCostEstimate [(34, Beta, On)];
    SizeMemoryBackedVolumes [(33, Stable, LockedOn)] removed 35;
    StaleControllerConsistencyDaemonSet [(36, Beta, On)]
        needs(AtomicFIFO, 36..=37);
    StaleControllerConsistencyHPA [(37, Beta, On)]
        needs(AtomicFIFO, 37..=37);
    StaleControllerConsistencyJob [(36, Beta, On)]
        needs(AtomicFIFO, 36..=37);
    StaleControllerConsistencyReplicaSet [(36, Beta, On)]
        needs(AtomicFIFO, 36..=37);
    StaleControllerConsistencyStatefulSet [(36, Beta, On)]
        needs(AtomicFIFO, 36..=37);
    StatefulSetAutoDeletePVC [(33, Stable, LockedOn)] removed 35;
    StatefulSetRecreateStrategy [(37, Alpha, Off)];
    StatefulSetSemanticRevisionComparison [(33, Beta, On)];
    StatefulSetStartOrdinal [(33, Stable, LockedOn)] removed 34;
    StorageCapacityScoring [(33, Alpha, Off), (37, Beta, On)];
    StorageNamespaceIndex [(33, Deprecated, On)];
    StorageVersionAPI [(33, Alpha, Off)]
        needs(APIServerIdentity, 35..=37);
    StorageVersionHash [(33, Beta, On)];
    StorageVersionMigrator [(33, Alpha, Off), (35, Beta, Off), (37, Stable, On)];
    StreamingCollectionEncodingToJSON [(33, Beta, On), (34, Stable, LockedOn)] removed 37;
    StreamingCollectionEncodingToProtobuf [(33, Beta, On), (34, Stable, LockedOn)] removed 37;
    StrictCostEnforcementForVAP [(33, Stable, LockedOn)] removed 35;
    StrictCostEnforcementForWebhooks [(33, Stable, LockedOn)] removed 35;
    StrictIPCIDRValidation [(33, Alpha, Off), (36, Beta, On)];
    StructuredAuthenticationConfiguration [(33, Beta, On), (34, Stable, LockedOn)] removed 37;
    StructuredAuthenticationConfigurationEgressSelector [(34, Beta, On)]
        needs(StructuredAuthenticationConfiguration, 35..=36);
    StructuredAuthenticationConfigurationJWKSMetrics [(35, Beta, On)]
        needs(StructuredAuthenticationConfiguration, 35..=36);
    StructuredAuthorizationConfiguration [(33, Stable, LockedOn)] removed 36;
    SupplementalGroupsPolicy [(33, Beta, On), (35, Stable, LockedOn)];
    SystemdWatchdog [(33, Beta, On), (35, Stable, LockedOn)];
    TaintTolerationComparisonOperators [(35, Alpha, Off)];
    TokenRequestServiceAccountUIDValidation [(34, Beta, On)];
    TopologyAwareHints [(33, Stable, LockedOn)] removed 36;
    TopologyAwareWorkloadScheduling [(36, Alpha, Off)]
        needs(GenericWorkload, 36..=37);
    TopologyManagerPolicyAlphaOptions [(33, Alpha, Off)];
    TopologyManagerPolicyBetaOptions [(33, Beta, On)];
    TopologyManagerPolicyOptions [(33, Stable, On), (36, Stable, LockedOn)];
    TranslateStreamCloseWebsocketRequests [(33, Beta, On)];
    UnauthenticatedHTTP2DOSMitigation [(33, Beta, On)];
    UnknownVersionInteroperabilityProxy [(33, Alpha, Off), (36, Beta, On)]
        needs(APIServerIdentity, 35..=37);
    UnlockWhileProcessingFIFO [(36, Beta, On)];
    UserNamespacesHostNetworkSupport [(35, Alpha, Off)]
        needs(UserNamespacesSupport, 35..=37)
        needs(NodeDeclaredFeatures, 36..=37);
    UserNamespacesPodSecurityStandards [(33, Alpha, Off)] removed 35;
    UserNamespacesSupport [(33, Beta, On), (36, Stable, LockedOn)];
    VolumeAttributesClass [(33, Beta, Off), (34, Stable, On), (36, Stable, LockedOn)];
    VolumeBindMountOptions [(37, Alpha, Off)];
    VolumeLimitScaling [(35, Alpha, Off), (37, Beta, On)];
    WatchCacheInitializationPostStartHook [(33, Beta, Off), (36, Beta, On), (37, Stable, LockedOn)];
    WatchFromStorageWithoutResourceVersion [(33, Deprecated, LockedOff)] removed 36;
    WatchList [(33, Beta, Off), (34, Beta, On)];
    WatchListClient [(33, Beta, Off), (35, Beta, On)];
    WatchListCompression [(37, Beta, On)];
    WebhookRoundTripLoadBalancing [(37, Beta, On)];
    WinDSR [(33, Beta, On), (34, Stable, LockedOn)];
    WinOverlay [(33, Beta, On), (34, Stable, LockedOn)];
    WindowsCPUAndMemoryAffinity [(33, Alpha, Off)]
        needs(MemoryManager, 35..=35);
    WindowsGracefulNodeShutdown [(33, Alpha, Off), (34, Beta, On)]
        needs(GracefulNodeShutdown, 35..=37);
    WindowsHostNetwork [(33, Deprecated, Off)];
    WorkloadAwarePreemption [(36, Alpha, Off)] removed 37
        needs(GangScheduling, 36..=36);
    WorkloadWithJob [(36, Alpha, Off)]
        needs(GenericWorkload, 36..=37);
}
