package main

import (
	"context"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	ctrl "sigs.k8s.io/controller-runtime"
)

// ensureDeployment runs the image, and notes in the status whether its rollout is complete.
func (r *SiteReconciler) ensureDeployment(ctx context.Context, site *Site) error {
	deployment := &appsv1.Deployment{ObjectMeta: childMeta(site, "")}
	_, err := ctrl.CreateOrUpdate(ctx, r.Client, deployment, func() error {
		if deployment.CreationTimestamp.IsZero() {
			deployment.Spec = newDeploymentSpec(site)
		}
		if bug != ignoredConflict || site.Status.ObservedGeneration != site.Generation {
			deployment.Spec.Template.Spec.Containers[0].Image = site.Spec.Image
		}
		return ctrl.SetControllerReference(site, deployment, r.Scheme())
	})
	if bug == ignoredConflict && apierrors.IsConflict(err) {
		return nil
	}
	if err != nil {
		return err
	}

	status := deployment.Status
	isUpdated := status.ObservedGeneration == deployment.Generation && status.UpdatedReplicas == status.Replicas
	site.Status.Ready = isUpdated && status.AvailableReplicas > 0
	return nil
}

func newDeploymentSpec(site *Site) appsv1.DeploymentSpec {
	key := &corev1.SecretEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: site.Name + "-key"}}
	server := corev1.Container{Name: "server", Image: site.Spec.Image, EnvFrom: []corev1.EnvFromSource{{SecretRef: key}}}
	return appsv1.DeploymentSpec{
		Selector: &metav1.LabelSelector{MatchLabels: labelsOf(site)},
		Template: corev1.PodTemplateSpec{
			ObjectMeta: metav1.ObjectMeta{Labels: labelsOf(site)},
			Spec:       corev1.PodSpec{Containers: []corev1.Container{server}},
		},
	}
}

func (r *SiteReconciler) ensureService(ctx context.Context, site *Site) error {
	service := &corev1.Service{ObjectMeta: childMeta(site, "")}
	_, err := ctrl.CreateOrUpdate(ctx, r.Client, service, func() error {
		service.Spec.Selector = labelsOf(site)
		service.Spec.Ports = []corev1.ServicePort{{Protocol: corev1.ProtocolTCP, Port: 80, TargetPort: intstr.FromInt32(80)}}
		return ctrl.SetControllerReference(site, service, r.Scheme())
	})
	return err
}
