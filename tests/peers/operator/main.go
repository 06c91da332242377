// Command site-operator runs web sites. It is correct unless --bug plants one of the mistakes in bugs.go.
// It knows nothing of Kelson.
package main

import (
	"errors"
	"flag"
	"log/slog"
	"os"

	"github.com/go-logr/logr"
	"k8s.io/apimachinery/pkg/runtime"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	ctrl "sigs.k8s.io/controller-runtime"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

var (
	leaderElect = flag.Bool("leader-elect", false, "act only while holding the Lease gateway/site-operator")
	verbosity   = flag.Int("v", 0, "verbosity of the log; 4 shows client-go's watches and retries")
)

func newManager(config *rest.Config) (ctrl.Manager, error) {
	scheme := runtime.NewScheme()
	if err := errors.Join(clientgoscheme.AddToScheme(scheme), addToScheme(scheme)); err != nil {
		return nil, err
	}

	manager, err := ctrl.NewManager(config, ctrl.Options{
		Scheme:                  scheme,
		Metrics:                 metricsserver.Options{BindAddress: "0"},
		LeaderElection:          *leaderElect,
		LeaderElectionID:        "site-operator",
		LeaderElectionNamespace: routeNamespace,
	})
	if err != nil {
		return nil, err
	}

	reconciler := &SiteReconciler{Client: manager.GetClient(), APIReader: manager.GetAPIReader()}
	return manager, reconciler.SetupWithManager(manager)
}

func main() {
	flag.Parse()
	slog.SetLogLoggerLevel(slog.Level(-*verbosity))
	ctrl.SetLogger(logr.FromSlogHandler(slog.Default().Handler()))

	manager, err := newManager(ctrl.GetConfigOrDie())
	if err == nil {
		err = manager.Start(ctrl.SetupSignalHandler())
	}
	if err != nil {
		ctrl.Log.Error(err, "The operator ends")
		os.Exit(1)
	}
}
