// Package external lets Kubernetes' integration tests use servers, controllers and schedulers in separate processes.
// tests/suites/kubernetes/integration.py adds it to a copy of Kubernetes' module. The programs are taken from PATH.
package external

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
	"k8s.io/client-go/util/keyutil"
)

const (
	startTimeout = 3 * time.Minute
	// kube-apiserver does not end while a watch is open.
	stopTimeout = 3 * time.Second
	// The name under which the server has a certificate for the test's own client, whatever the test configures.
	serverName = "integration-client"
	// The address of the network namespace. The advertised address must not be a loopback one.
	advertisedAddress = "192.0.2.1"
)

// Server is a running API server.
type Server struct {
	Process *os.Process
	// Config authenticates as system:apiserver in system:masters, like the loopback client of kube-apiserver.
	Config *rest.Config
	// Stop ends the process and removes its files.
	Stop       func()
	kubeconfig string
	signingKey string
}

// latest is the server that controllers connect to.
var latest atomic.Pointer[Server]

// start runs a program until the context ends. The channel is closed when the process has ended.
func start(ctx context.Context, program string, arguments []string) (*os.Process, <-chan struct{}, error) {
	fmt.Fprintln(os.Stderr, "starting", program, strings.Join(arguments, " "))
	command := exec.CommandContext(ctx, program, arguments...)
	if name := os.Getenv("TEST_HOST_NAME"); name != "" {
		wrapper := []string{"--uts", "sh", "-c", `hostname "$0" && exec "$@"`, name, program}
		command = exec.CommandContext(ctx, "unshare", append(wrapper, arguments...)...)
	}
	command.Stdout, command.Stderr = os.Stderr, os.Stderr
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
	command.WaitDelay = stopTimeout
	if err := command.Start(); err != nil {
		return nil, nil, err
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		fmt.Fprintln(os.Stderr, program, "ended:", command.Wait())
	}()
	return command.Process, ended, nil
}

// StartServer starts kube-apiserver with the flags and the feature gates of the test. It closes `listener`, if there
// is one, and uses its port. Unless `healthy` is false, it waits until /healthz passes.
func StartServer(flags Flags, listener net.Listener, healthy bool) (_ *Server, err error) {
	if listener == nil {
		if listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
			return nil, err
		}
	}
	port := fmt.Sprint(listener.Addr().(*net.TCPAddr).Port)
	folder, err := os.MkdirTemp("", "external")
	if err = errors.Join(err, listener.Close()); err != nil {
		return nil, err
	}
	flags["secure-port"] = []string{port}
	flags.setDefault("bind-address", "127.0.0.1")
	flags.setDefault("advertise-address", advertisedAddress)
	flags.setDefault("cert-dir", folder)
	server := &Server{kubeconfig: filepath.Join(folder, "kubeconfig")}
	if err := server.writeCredentials(flags, folder, "https://127.0.0.1:"+port); err != nil {
		return nil, err
	}
	if err := addPeerFlags(flags, folder); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	process, ended, err := start(ctx, "kube-apiserver", slices.Concat(flags.arguments(), gateArguments()))
	if err != nil {
		cancel()
		return nil, err
	}
	server.Process = process
	server.Stop = sync.OnceFunc(func() {
		cancel()
		<-ended
		os.RemoveAll(folder)
	})
	targets := []string{"/api/v1/namespaces/default", "/api/v1/namespaces/kube-system"}
	if healthy {
		targets = append(targets, "/healthz")
	}
	if err := server.await(targets, ended); err != nil {
		server.Stop()
		return nil, err
	}
	latest.Store(server)
	return server, nil
}

// writeCredentials adds a token and a serving certificate to those that the flags name, and makes clients use them.
func (s *Server) writeCredentials(flags Flags, folder, url string) error {
	token := rand.Text()
	tokens := token + ",system:apiserver,apiserver,system:masters\n"
	for _, file := range flags["token-auth-file"] {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		tokens += string(text)
	}
	certificate, key, err := servingCertificate()
	if err != nil {
		return err
	}
	accountKey, err := keyutil.MakeEllipticPrivateKeyPEM()
	write := func(name string, content []byte) string {
		err = errors.Join(err, os.WriteFile(filepath.Join(folder, name), content, 0o600))
		return filepath.Join(folder, name)
	}
	flags["token-auth-file"] = []string{write("tokens", []byte(tokens))}
	pair := write("client.crt", certificate) + "," + write("client.key", key) + ":" + serverName
	flags["tls-sni-cert-key"] = append(flags["tls-sni-cert-key"], pair)
	if flags["service-account-issuer"] == nil {
		flags.setDefault("service-account-issuer", "https://kubernetes.default.svc")
		flags.setDefault("service-account-key-file", write("accounts.key", accountKey))
		flags.setDefault("service-account-signing-key-file", write("accounts.key", accountKey))
	}
	s.signingKey = strings.Join(flags["service-account-signing-key-file"], "")
	s.Config = &rest.Config{Host: url, BearerToken: token, QPS: -1}
	s.Config.CAData, s.Config.ServerName, s.Config.ContentType = certificate, serverName, runtime.ContentTypeProtobuf
	kubeconfig := clientcmdapi.NewConfig()
	kubeconfig.CurrentContext = "test"
	kubeconfig.Contexts["test"] = &clientcmdapi.Context{Cluster: "test", AuthInfo: "test"}
	kubeconfig.AuthInfos["test"] = &clientcmdapi.AuthInfo{Token: token}
	kubeconfig.Clusters["test"] = &clientcmdapi.Cluster{
		Server: url, CertificateAuthorityData: certificate, TLSServerName: serverName,
	}
	return errors.Join(err, clientcmd.WriteToFile(*kubeconfig, s.kubeconfig))
}

// await polls until a GET of each target succeeds.
func (s *Server) await(targets []string, ended <-chan struct{}) error {
	client, err := kubernetes.NewForConfig(s.Config)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), startTimeout)
	defer cancel()
	for len(targets) > 0 {
		if err = client.CoreV1().RESTClient().Get().AbsPath(targets[0]).Do(ctx).Error(); err == nil {
			targets = targets[1:]
			continue
		}
		select {
		case <-ended:
			return errors.New("kube-apiserver ended before it was ready")
		case <-ctx.Done():
			return fmt.Errorf("GET %s: %w", targets[0], err)
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil
}
