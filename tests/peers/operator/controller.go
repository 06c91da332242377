package main

import (
	"context"
	"errors"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/handler"
)

const (
	finalizer      = "example.com/route"
	siteLabel      = "example.com/site"
	namespaceLabel = "example.com/namespace"
)

// SiteReconciler gives each Site two Secrets, a Deployment, a Service and a route.
type SiteReconciler struct {
	client.Client
	// APIReader does not use the cache.
	APIReader client.Reader
}

func (r *SiteReconciler) SetupWithManager(manager ctrl.Manager) error {
	return ctrl.NewControllerManagedBy(manager).
		For(&Site{}).
		Owns(&corev1.Secret{}).
		Owns(&appsv1.Deployment{}).
		Watches(&corev1.Service{}, handler.EnqueueRequestsFromMapFunc(siteOf)).
		Complete(r)
}

func (r *SiteReconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	// After a restart the cache can have a Site that is gone. Nothing would delete a route that is made for it.
	site := &Site{}
	if err := r.APIReader.Get(ctx, request.NamespacedName, site); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if !site.DeletionTimestamp.IsZero() {
		return ctrl.Result{}, r.finalize(ctx, site)
	}
	if controllerutil.AddFinalizer(site, finalizer) {
		if err := r.Update(ctx, site); err != nil {
			return ctrl.Result{}, err
		}
	}

	before := site.DeepCopy()
	err := r.ensureAll(ctx, site)
	recordOutcome(site, err)
	if site.Status != before.Status {
		err = errors.Join(err, r.Status().Patch(ctx, site, client.MergeFrom(before)))
	}
	return ctrl.Result{}, err
}

func (r *SiteReconciler) ensureAll(ctx context.Context, site *Site) error {
	steps := []func(context.Context, *Site) error{
		r.ensureKey, r.ensureToken, r.ensureDeployment, r.ensureService, r.ensureRoute,
	}
	for _, step := range steps {
		if err := step(ctx, site); err != nil {
			return err
		}
	}
	return nil
}

func recordOutcome(site *Site, err error) {
	status := &site.Status
	switch {
	case err == nil:
		status.ObservedGeneration = site.Generation
		if bug == stickyError && status.Error != "" {
			status.Recoveries++
			return
		}
		status.Error = ""
	case apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err):
		// The cache is behind, which is routine.
	default:
		status.Error = err.Error()
	}
}

func (r *SiteReconciler) finalize(ctx context.Context, site *Site) error {
	if !controllerutil.RemoveFinalizer(site, finalizer) {
		return nil
	}
	if bug == strictCleanup {
		if err := r.Delete(ctx, routeOf(site.Spec.Host)); err != nil {
			return err
		}
	}
	if err := r.deleteRoutesExcept(ctx, site, ""); err != nil {
		return err
	}
	return client.IgnoreNotFound(r.Update(ctx, site))
}

func labelsOf(site *Site) map[string]string {
	return map[string]string{siteLabel: site.Name, namespaceLabel: site.Namespace}
}

// siteOf is the inverse of labelsOf.
func siteOf(_ context.Context, object client.Object) []ctrl.Request {
	labels := object.GetLabels()
	if labels[siteLabel] == "" {
		return nil
	}
	return []ctrl.Request{{NamespacedName: client.ObjectKey{Namespace: labels[namespaceLabel], Name: labels[siteLabel]}}}
}

func childMeta(site *Site, suffix string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: site.Namespace, Name: site.Name + suffix, Labels: labelsOf(site)}
}
