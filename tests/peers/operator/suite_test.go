package main

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/go-logr/logr"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func eventually(t *testing.T, what string, holds wait.ConditionWithContextFunc) {
	t.Helper()
	if err := wait.PollUntilContextTimeout(t.Context(), 50*time.Millisecond, time.Minute, true, holds); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// start runs a control plane and the operator. As in kubebuilder's suites, test and operator are the same user.
func start(t *testing.T) client.Client {
	ctrl.SetLogger(logr.Discard())
	environment := &envtest.Environment{CRDDirectoryPaths: []string{"install.yaml"}, ErrorIfCRDPathMissing: true}
	// A start that fails can leave the servers running.
	t.Cleanup(func() { must(t, environment.Stop()) })
	config, err := environment.Start()
	must(t, err)

	manager, err := newManager(config)
	must(t, err)
	ended := make(chan error)
	go func() { ended <- manager.Start(t.Context()) }()
	t.Cleanup(func() { must(t, <-ended) })

	api, err := client.New(config, client.Options{Scheme: manager.GetScheme()})
	must(t, err)
	must(t, api.Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: routeNamespace}}))
	return api
}

func expectRoutes(t *testing.T, api client.Client, hosts ...string) {
	t.Helper()
	var routes corev1.ServiceList
	must(t, api.List(t.Context(), &routes, client.InNamespace(routeNamespace)))
	var names []string
	for _, route := range routes.Items {
		names = append(names, route.Name)
	}
	expect(t, "routes", fmt.Sprint(names), fmt.Sprint(hosts))
}

// expectReconciled waits for the operator, and compares the objects of a Site with its spec.
func expectReconciled(t *testing.T, api client.Client, site *Site) {
	t.Helper()
	name := client.ObjectKeyFromObject(site)
	eventually(t, "the generation is observed", func(ctx context.Context) (bool, error) {
		err := api.Get(ctx, name, site)
		return site.Status.ObservedGeneration == site.Generation, err
	})
	expect(t, "error", site.Status.Error, "")

	var secrets corev1.SecretList
	must(t, api.List(t.Context(), &secrets, client.MatchingLabels(labelsOf(site))))
	expect(t, "Secrets", len(secrets.Items), 2)

	var deployment appsv1.Deployment
	must(t, api.Get(t.Context(), name, &deployment))
	expect(t, "image", deployment.Spec.Template.Spec.Containers[0].Image, site.Spec.Image)

	must(t, api.Get(t.Context(), name, &corev1.Service{}))
	expectRoutes(t, api, site.Spec.Host)
}

func TestSiteIsCreatedChangedAndDeleted(t *testing.T) {
	api := start(t)
	site := &Site{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "shop"},
		Spec:       SiteSpec{Image: "nginx:1.28", Host: "beta"},
	}
	must(t, api.Create(t.Context(), site))
	expectReconciled(t, api, site)

	before := site.DeepCopy()
	site.Spec = SiteSpec{Image: "nginx:1.29", Host: "www"}
	must(t, api.Patch(t.Context(), site, client.MergeFrom(before)))
	expectReconciled(t, api, site)

	must(t, api.Delete(t.Context(), site))
	eventually(t, "the Site is gone", func(ctx context.Context) (bool, error) {
		err := api.Get(ctx, client.ObjectKeyFromObject(site), site)
		return err != nil, client.IgnoreNotFound(err)
	})
	expectRoutes(t, api)
}
