package main

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// A route is an alias of a Site's Service in this namespace. An owner cannot be in another namespace, so the operator
// deletes routes itself.
const routeNamespace = "gateway"

// previousHosts is used only with the bug rememberedHost. The controller has one worker.
var previousHosts = map[types.UID]string{}

func routeOf(host string) *corev1.Service {
	return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: routeNamespace, Name: host}}
}

// ensureRoute creates the route of the present host, and then deletes those of earlier hosts.
func (r *SiteReconciler) ensureRoute(ctx context.Context, site *Site) error {
	route := routeOf(site.Spec.Host)
	route.Labels = labelsOf(site)
	_, err := ctrl.CreateOrUpdate(ctx, r.Client, route, func() error {
		if !labels.SelectorFromSet(labelsOf(site)).Matches(labels.Set(route.Labels)) {
			return fmt.Errorf("the host %s is taken: choose another", site.Spec.Host)
		}
		route.Spec.Type = corev1.ServiceTypeExternalName
		route.Spec.ExternalName = fmt.Sprintf("%s.%s.svc.cluster.local", site.Name, site.Namespace)
		return nil
	})
	if err != nil {
		return err
	}

	if bug == rememberedHost {
		if previous := previousHosts[site.UID]; previous != "" && previous != site.Spec.Host {
			if err := r.Delete(ctx, routeOf(previous)); client.IgnoreNotFound(err) != nil {
				return err
			}
		}
		previousHosts[site.UID] = site.Spec.Host
		return nil
	}
	return r.deleteRoutesExcept(ctx, site, site.Spec.Host)
}

func (r *SiteReconciler) deleteRoutesExcept(ctx context.Context, site *Site, host string) error {
	// The cache can lack a new route, which would then outlive the finalizer.
	var routes corev1.ServiceList
	err := r.APIReader.List(ctx, &routes, client.InNamespace(routeNamespace), client.MatchingLabels(labelsOf(site)))
	if err != nil {
		return err
	}

	for _, route := range routes.Items {
		if route.Name == host || route.Spec.Type != corev1.ServiceTypeExternalName {
			continue
		}
		if err := r.Delete(ctx, &route, client.Preconditions{UID: &route.UID}); client.IgnoreNotFound(err) != nil {
			return err
		}
	}
	return nil
}
