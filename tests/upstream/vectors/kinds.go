package main

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	apiextensions "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/install"
	"k8s.io/apiextensions-apiserver/pkg/registry/customresourcedefinition"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authorization/authorizerfactory"
	"k8s.io/apiserver/pkg/registry/rest"
	coreclient "k8s.io/client-go/kubernetes/typed/core/v1"
	apiregistration "k8s.io/kube-aggregator/pkg/apis/apiregistration/install"
	"k8s.io/kube-aggregator/pkg/registry/apiservice"
	"k8s.io/kubernetes/pkg/api/legacyscheme"

	_ "k8s.io/kubernetes/pkg/apis/admissionregistration/install"
	_ "k8s.io/kubernetes/pkg/apis/apps/install"
	_ "k8s.io/kubernetes/pkg/apis/autoscaling/install"
	_ "k8s.io/kubernetes/pkg/apis/batch/install"
	_ "k8s.io/kubernetes/pkg/apis/certificates/install"
	_ "k8s.io/kubernetes/pkg/apis/coordination/install"
	_ "k8s.io/kubernetes/pkg/apis/core/install"
	_ "k8s.io/kubernetes/pkg/apis/discovery/install"
	_ "k8s.io/kubernetes/pkg/apis/events/install"
	_ "k8s.io/kubernetes/pkg/apis/flowcontrol/install"
	_ "k8s.io/kubernetes/pkg/apis/networking/install"
	_ "k8s.io/kubernetes/pkg/apis/node/install"
	_ "k8s.io/kubernetes/pkg/apis/policy/install"
	_ "k8s.io/kubernetes/pkg/apis/rbac/install"
	_ "k8s.io/kubernetes/pkg/apis/resource/install"
	_ "k8s.io/kubernetes/pkg/apis/scheduling/install"
	_ "k8s.io/kubernetes/pkg/apis/storage/install"

	"k8s.io/kubernetes/pkg/registry/admissionregistration/mutatingadmissionpolicy"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/mutatingadmissionpolicybinding"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/mutatingwebhookconfiguration"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/validatingadmissionpolicy"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/validatingadmissionpolicybinding"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/validatingwebhookconfiguration"
	"k8s.io/kubernetes/pkg/registry/apps/controllerrevision"
	"k8s.io/kubernetes/pkg/registry/apps/daemonset"
	"k8s.io/kubernetes/pkg/registry/apps/deployment"
	"k8s.io/kubernetes/pkg/registry/apps/replicaset"
	"k8s.io/kubernetes/pkg/registry/apps/statefulset"
	"k8s.io/kubernetes/pkg/registry/autoscaling/horizontalpodautoscaler"
	"k8s.io/kubernetes/pkg/registry/batch/cronjob"
	"k8s.io/kubernetes/pkg/registry/batch/job"
	"k8s.io/kubernetes/pkg/registry/certificates/certificates"
	"k8s.io/kubernetes/pkg/registry/coordination/lease"
	"k8s.io/kubernetes/pkg/registry/core/configmap"
	"k8s.io/kubernetes/pkg/registry/core/endpoint"
	"k8s.io/kubernetes/pkg/registry/core/event"
	"k8s.io/kubernetes/pkg/registry/core/limitrange"
	"k8s.io/kubernetes/pkg/registry/core/namespace"
	"k8s.io/kubernetes/pkg/registry/core/node"
	"k8s.io/kubernetes/pkg/registry/core/persistentvolume"
	"k8s.io/kubernetes/pkg/registry/core/persistentvolumeclaim"
	"k8s.io/kubernetes/pkg/registry/core/pod"
	"k8s.io/kubernetes/pkg/registry/core/podtemplate"
	"k8s.io/kubernetes/pkg/registry/core/replicationcontroller"
	"k8s.io/kubernetes/pkg/registry/core/resourcequota"
	"k8s.io/kubernetes/pkg/registry/core/secret"
	"k8s.io/kubernetes/pkg/registry/core/service"
	"k8s.io/kubernetes/pkg/registry/core/serviceaccount"
	"k8s.io/kubernetes/pkg/registry/discovery/endpointslice"
	"k8s.io/kubernetes/pkg/registry/flowcontrol/flowschema"
	"k8s.io/kubernetes/pkg/registry/flowcontrol/prioritylevelconfiguration"
	"k8s.io/kubernetes/pkg/registry/networking/ingress"
	"k8s.io/kubernetes/pkg/registry/networking/ingressclass"
	"k8s.io/kubernetes/pkg/registry/networking/ipaddress"
	"k8s.io/kubernetes/pkg/registry/networking/networkpolicy"
	"k8s.io/kubernetes/pkg/registry/networking/servicecidr"
	"k8s.io/kubernetes/pkg/registry/node/runtimeclass"
	"k8s.io/kubernetes/pkg/registry/policy/poddisruptionbudget"
	"k8s.io/kubernetes/pkg/registry/rbac/clusterrole"
	"k8s.io/kubernetes/pkg/registry/rbac/clusterrolebinding"
	"k8s.io/kubernetes/pkg/registry/rbac/role"
	"k8s.io/kubernetes/pkg/registry/rbac/rolebinding"
	"k8s.io/kubernetes/pkg/registry/resource/deviceclass"
	"k8s.io/kubernetes/pkg/registry/resource/devicetaintrule"
	"k8s.io/kubernetes/pkg/registry/resource/resourceclaim"
	"k8s.io/kubernetes/pkg/registry/resource/resourceclaimtemplate"
	"k8s.io/kubernetes/pkg/registry/resource/resourceslice"
	"k8s.io/kubernetes/pkg/registry/scheduling/podgroup"
	"k8s.io/kubernetes/pkg/registry/scheduling/priorityclass"
	"k8s.io/kubernetes/pkg/registry/scheduling/workload"
	"k8s.io/kubernetes/pkg/registry/storage/csidriver"
	"k8s.io/kubernetes/pkg/registry/storage/csinode"
	"k8s.io/kubernetes/pkg/registry/storage/csistoragecapacity"
	"k8s.io/kubernetes/pkg/registry/storage/storageclass"
	"k8s.io/kubernetes/pkg/registry/storage/volumeattachment"
	"k8s.io/kubernetes/pkg/registry/storage/volumeattributesclass"
)

type strategy interface {
	rest.RESTCreateStrategy
	rest.RESTUpdateStrategy
}

type kind struct {
	resource string
	strategy strategy
}

func init() {
	apiextensions.Install(legacyscheme.Scheme)
	apiregistration.Install(legacyscheme.Scheme)
}

// Namespaces that allow administrative access to devices.
type adminNamespaces struct{ coreclient.NamespaceInterface }

func (adminNamespaces) Get(context.Context, string, metav1.GetOptions) (*corev1.Namespace, error) {
	labels := map[string]string{"resource.kubernetes.io/admin-access": "true"}
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Labels: labels}}, nil
}

var (
	claimStrategy  = resourceclaim.NewStrategy(adminNamespaces{}, authorizerfactory.NewAlwaysAllowAuthorizer())
	policyStrategy = validatingadmissionpolicy.NewStrategy(nil, nil)
)

// By `apiVersion kind`.
var kinds = map[string]kind{
	"v1 ConfigMap":             {"configmaps", configmap.Strategy},
	"v1 Endpoints":             {"endpoints", endpoint.Strategy},
	"v1 Event":                 {"events", event.Strategy},
	"v1 LimitRange":            {"limitranges", limitrange.Strategy},
	"v1 Namespace":             {"namespaces", namespace.Strategy},
	"v1 Node":                  {"nodes", node.Strategy},
	"v1 PersistentVolume":      {"persistentvolumes", persistentvolume.Strategy},
	"v1 PersistentVolumeClaim": {"persistentvolumeclaims", persistentvolumeclaim.Strategy},
	"v1 Pod":                   {"pods", pod.Strategy},
	"v1 PodTemplate":           {"podtemplates", podtemplate.Strategy},
	"v1 ReplicationController": {"replicationcontrollers", replicationcontroller.Strategy},
	"v1 ResourceQuota":         {"resourcequotas", resourcequota.Strategy},
	"v1 Secret":                {"secrets", secret.Strategy},
	"v1 Service":               {"services", service.Strategy},
	"v1 ServiceAccount":        {"serviceaccounts", serviceaccount.Strategy},

	"admissionregistration.k8s.io/v1 MutatingAdmissionPolicy":          {"mutatingadmissionpolicies", mutatingadmissionpolicy.NewStrategy(nil, nil)},
	"admissionregistration.k8s.io/v1 MutatingAdmissionPolicyBinding":   {"mutatingadmissionpolicybindings", mutatingadmissionpolicybinding.NewStrategy(nil, nil, nil)},
	"admissionregistration.k8s.io/v1 MutatingWebhookConfiguration":     {"mutatingwebhookconfigurations", mutatingwebhookconfiguration.Strategy},
	"admissionregistration.k8s.io/v1 ValidatingAdmissionPolicy":        {"validatingadmissionpolicies", policyStrategy},
	"admissionregistration.k8s.io/v1 ValidatingAdmissionPolicyBinding": {"validatingadmissionpolicybindings", validatingadmissionpolicybinding.NewStrategy(nil, nil, nil)},
	"admissionregistration.k8s.io/v1 ValidatingWebhookConfiguration":   {"validatingwebhookconfigurations", validatingwebhookconfiguration.Strategy},

	"apiextensions.k8s.io/v1 CustomResourceDefinition": {"customresourcedefinitions", customresourcedefinition.NewStrategy(legacyscheme.Scheme)},
	"apiregistration.k8s.io/v1 APIService":             {"apiservices", apiservice.NewStrategy(legacyscheme.Scheme)},

	"apps/v1 ControllerRevision": {"controllerrevisions", controllerrevision.Strategy},
	"apps/v1 DaemonSet":          {"daemonsets", daemonset.Strategy},
	"apps/v1 Deployment":         {"deployments", deployment.Strategy},
	"apps/v1 ReplicaSet":         {"replicasets", replicaset.Strategy},
	"apps/v1 StatefulSet":        {"statefulsets", statefulset.Strategy},

	"autoscaling/v1 HorizontalPodAutoscaler": {"horizontalpodautoscalers", horizontalpodautoscaler.Strategy},
	"autoscaling/v2 HorizontalPodAutoscaler": {"horizontalpodautoscalers", horizontalpodautoscaler.Strategy},
	"batch/v1 CronJob":                       {"cronjobs", cronjob.Strategy},
	"batch/v1 Job":                           {"jobs", job.Strategy},

	"certificates.k8s.io/v1 CertificateSigningRequest": {"certificatesigningrequests", certificates.Strategy},
	"coordination.k8s.io/v1 Lease":                     {"leases", lease.Strategy},
	"discovery.k8s.io/v1 EndpointSlice":                {"endpointslices", endpointslice.Strategy},
	"events.k8s.io/v1 Event":                           {"events", event.Strategy},

	"flowcontrol.apiserver.k8s.io/v1 FlowSchema":                 {"flowschemas", flowschema.Strategy},
	"flowcontrol.apiserver.k8s.io/v1 PriorityLevelConfiguration": {"prioritylevelconfigurations", prioritylevelconfiguration.Strategy},

	"networking.k8s.io/v1 IPAddress":     {"ipaddresses", ipaddress.Strategy},
	"networking.k8s.io/v1 Ingress":       {"ingresses", ingress.Strategy},
	"networking.k8s.io/v1 IngressClass":  {"ingressclasses", ingressclass.Strategy},
	"networking.k8s.io/v1 NetworkPolicy": {"networkpolicies", networkpolicy.Strategy},
	"networking.k8s.io/v1 ServiceCIDR":   {"servicecidrs", servicecidr.Strategy},

	"node.k8s.io/v1 RuntimeClass":        {"runtimeclasses", runtimeclass.Strategy},
	"policy/v1 PodDisruptionBudget":      {"poddisruptionbudgets", poddisruptionbudget.Strategy},
	"scheduling.k8s.io/v1 PriorityClass": {"priorityclasses", priorityclass.Strategy},

	"rbac.authorization.k8s.io/v1 ClusterRole":        {"clusterroles", clusterrole.Strategy},
	"rbac.authorization.k8s.io/v1 ClusterRoleBinding": {"clusterrolebindings", clusterrolebinding.Strategy},
	"rbac.authorization.k8s.io/v1 Role":               {"roles", role.Strategy},
	"rbac.authorization.k8s.io/v1 RoleBinding":        {"rolebindings", rolebinding.Strategy},

	"scheduling.k8s.io/v1beta1 PodGroup": {"podgroups", podgroup.NewStrategy()},
	"scheduling.k8s.io/v1beta1 Workload": {"workloads", workload.Strategy},

	"resource.k8s.io/v1 DeviceTaintRule":       {"devicetaintrules", devicetaintrule.Strategy},
	"resource.k8s.io/v1 DeviceClass":           {"deviceclasses", deviceclass.Strategy},
	"resource.k8s.io/v1 ResourceClaim":         {"resourceclaims", claimStrategy},
	"resource.k8s.io/v1 ResourceClaimTemplate": {"resourceclaimtemplates", resourceclaimtemplate.NewStrategy(adminNamespaces{})},
	"resource.k8s.io/v1 ResourceSlice":         {"resourceslices", resourceslice.Strategy},

	"storage.k8s.io/v1 CSIDriver":             {"csidrivers", csidriver.Strategy},
	"storage.k8s.io/v1 CSINode":               {"csinodes", csinode.Strategy},
	"storage.k8s.io/v1 CSIStorageCapacity":    {"csistoragecapacities", csistoragecapacity.Strategy},
	"storage.k8s.io/v1 StorageClass":          {"storageclasses", storageclass.Strategy},
	"storage.k8s.io/v1 VolumeAttachment":      {"volumeattachments", volumeattachment.Strategy},
	"storage.k8s.io/v1 VolumeAttributesClass": {"volumeattributesclasses", volumeattributesclass.Strategy},
}

// By `resource/subresource`.
var subresources = map[string]rest.RESTUpdateStrategy{
	"apiservices/status":                  apiservice.NewStatusStrategy(legacyscheme.Scheme),
	"certificatesigningrequests/approval": certificates.ApprovalStrategy,
	"certificatesigningrequests/status":   certificates.StatusStrategy,
	"cronjobs/status":                     cronjob.StatusStrategy,
	"customresourcedefinitions/status":    customresourcedefinition.NewStatusStrategy(legacyscheme.Scheme),
	"daemonsets/status":                   daemonset.StatusStrategy,
	"deployments/status":                  deployment.StatusStrategy,
	"devicetaintrules/status":             devicetaintrule.StatusStrategy,
	"flowschemas/status":                  flowschema.StatusStrategy,
	"horizontalpodautoscalers/status":     horizontalpodautoscaler.StatusStrategy,
	"ingresses/status":                    ingress.StatusStrategy,
	"jobs/status":                         job.StatusStrategy,
	"namespaces/finalize":                 namespace.FinalizeStrategy,
	"namespaces/status":                   namespace.StatusStrategy,
	"nodes/status":                        node.StatusStrategy,
	"persistentvolumeclaims/status":       persistentvolumeclaim.StatusStrategy,
	"persistentvolumes/status":            persistentvolume.StatusStrategy,
	"poddisruptionbudgets/status":         poddisruptionbudget.StatusStrategy,
	"podgroups/status":                    podgroup.NewStatusStrategy(podgroup.NewStrategy()),
	"pods/ephemeralcontainers":            pod.EphemeralContainersStrategy,
	"pods/resize":                         pod.ResizeStrategy,
	"pods/status":                         pod.StatusStrategy,
	"prioritylevelconfigurations/status":  prioritylevelconfiguration.StatusStrategy,
	"replicasets/status":                  replicaset.StatusStrategy,
	"replicationcontrollers/status":       replicationcontroller.StatusStrategy,
	"resourceclaims/status":               resourceclaim.NewStatusStrategy(claimStrategy),
	"resourcequotas/status":               resourcequota.StatusStrategy,
	"servicecidrs/status":                 servicecidr.StatusStrategy,
	"services/status":                     service.StatusStrategy,
	"statefulsets/status":                 statefulset.StatusStrategy,
	"validatingadmissionpolicies/status":  validatingadmissionpolicy.NewStatusStrategy(policyStrategy),
	"volumeattachments/status":            volumeattachment.StatusStrategy,
}
