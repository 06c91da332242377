package external

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

const controllerManager = "kube-controller-manager"

// SignerFlags are the flags of the signing controller that was created last.
var SignerFlags []string

// SeparateControllers reports whether there is a program for the controllers. Without one, Kubernetes' own controllers
// run inside the test process.
func SeparateControllers() bool {
	_, err := exec.LookPath(controllerManager)
	return err == nil
}

// SigningKeyFlag returns the flag that gives a controller the key with which the latest server signs tokens.
func SigningKeyFlag() string {
	return Flag("service-account-private-key-file", latest.Load().signingKey)
}

// Constant returns one of Kelson's flags for a value that Kubernetes has as a constant. It is empty for the real
// program, whose file has its own name.
func Constant(name string, value any) string {
	link, _ := exec.LookPath(controllerManager)
	if file, _ := filepath.EvalSymlinks(link); filepath.Base(file) == controllerManager {
		return ""
	}
	return Flag(name, value)
}

// RunController runs one controller of kube-controller-manager against the latest server, until the context ends.
func RunController(ctx context.Context, name string, arguments ...string) {
	server := latest.Load()
	if server == nil {
		panic("a controller was started without an API server")
	}
	common := []string{"--controllers=" + name, "--kubeconfig=" + server.kubeconfig, "--leader-elect=false"}
	runControllerManager(ctx, slices.Concat(arguments, common))
}

func runControllerManager(ctx context.Context, arguments []string) {
	arguments = slices.DeleteFunc(arguments, func(argument string) bool { return argument == "" })
	common := []string{"--secure-port=0", "--kube-api-qps=1000", "--kube-api-burst=1000"}
	_, ended, err := start(ctx, controllerManager, slices.Concat(common, gateArguments(), arguments))
	if err == nil {
		<-ended
	}
	if ctx.Err() == nil {
		panic(fmt.Sprint(controllerManager, " ended before the test: ", err))
	}
}

// ControllerManager is a running kube-controller-manager.
type ControllerManager struct {
	TearDownFn func()
}

// StartControllerManager starts kube-controller-manager with the flags of a test.
func StartControllerManager(_ *testing.T, ctx context.Context, arguments []string) *ControllerManager {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		runControllerManager(ctx, arguments)
	}()
	return &ControllerManager{TearDownFn: func() { cancel(); <-ended }}
}
