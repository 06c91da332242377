// Hands the binding of volumes to kube-controller-manager. The test's volume plugins cannot be linked into it, so they
// stay in the test as external provisioners.

package volumescheduling

import (
	"context"
	"fmt"
	"sync"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/cache"
	helpers "k8s.io/component-helpers/storage/volume"
	"k8s.io/klog/v2"
	"k8s.io/kubernetes/pkg/controller/volume/persistentvolume"
	"k8s.io/kubernetes/pkg/volume"
	"k8s.io/kubernetes/test/external"
)

// separateBinder stands for the controller of persistent volumes.
type separateBinder struct {
	persistentvolume.ControllerParameters
	// The UIDs of the claims that a plugin has been asked for.
	attempted sync.Map
}

func newSeparateBinder(ctx context.Context, parameters persistentvolume.ControllerParameters) (*separateBinder, error) {
	binder := &separateBinder{ControllerParameters: parameters}
	_, err := parameters.ClaimInformer.Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(claim any) { binder.claimChanged(ctx, claim.(*v1.PersistentVolumeClaim)) },
		UpdateFunc: func(_, claim any) { binder.claimChanged(ctx, claim.(*v1.PersistentVolumeClaim)) },
	})
	return binder, err
}

// Run runs the program until the context ends.
func (b *separateBinder) Run(ctx context.Context) {
	external.RunController(ctx, "persistentvolume-binder-controller", external.Flag("pvclaimbinder-sync-period", b.SyncPeriod))
}

// claimChanged starts the plugin that the binder has named in a claim.
func (b *separateBinder) claimChanged(ctx context.Context, claim *v1.PersistentVolumeClaim) {
	for _, plugin := range b.VolumePlugins {
		if plugin.GetPluginName() != claim.Annotations[helpers.AnnStorageProvisioner] || claim.Spec.VolumeName != "" {
			continue
		}
		if _, isKnown := b.attempted.LoadOrStore(claim.UID, true); !isKnown {
			go func() {
				if err := b.provision(ctx, plugin.(volume.ProvisionableVolumePlugin), claim); err != nil {
					klog.ErrorS(err, "No volume was provisioned", "claim", klog.KObj(claim))
				}
			}()
		}
	}
}

// provision creates the volume of a claim. If the plugin fails, it asks the scheduler for another node.
func (b *separateBinder) provision(ctx context.Context, plugin volume.ProvisionableVolumePlugin, claim *v1.PersistentVolumeClaim) error {
	class, err := b.KubeClient.StorageV1().StorageClasses().Get(ctx, *claim.Spec.StorageClassName, metav1.GetOptions{})
	if err != nil {
		return err
	}
	provisioner, err := plugin.NewProvisioner(klog.FromContext(ctx), volume.VolumeOptions{
		PersistentVolumeReclaimPolicy: *class.ReclaimPolicy,
		PVName:                        "pvc-" + string(claim.UID),
		PVC:                           claim,
		Parameters:                    class.Parameters,
	})
	if err != nil {
		return err
	}
	// The plugins ignore the node.
	created, err := provisioner.Provision(nil, class.AllowedTopologies)
	if err != nil {
		patch := fmt.Appendf(nil, `{"metadata": {"annotations": {%q: null}}}`, helpers.AnnSelectedNode)
		claims := b.KubeClient.CoreV1().PersistentVolumeClaims(claim.Namespace)
		_, err = claims.Patch(ctx, claim.Name, types.MergePatchType, patch, metav1.PatchOptions{})
		return err
	}

	created.Annotations[helpers.AnnDynamicallyProvisioned] = plugin.GetPluginName()
	created.Spec.StorageClassName = class.Name
	created.Spec.ClaimRef = &v1.ObjectReference{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID}
	_, err = b.KubeClient.CoreV1().PersistentVolumes().Create(ctx, created, metav1.CreateOptions{})
	return err
}
