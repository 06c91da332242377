package external

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Scheduler is a running scheduler.
type Scheduler struct {
	Process *os.Process
	// URL and Client reach its secure port.
	URL    string
	Client *http.Client
	// TearDownFn ends the process and removes its files.
	TearDownFn func()
	// Ended is closed when the process has ended.
	Ended <-chan struct{}
}

// Kubeconfig returns the file with the address and the credentials of the latest server.
func Kubeconfig() string {
	return latest.Load().kubeconfig
}

// StartScheduler starts a program with kube-scheduler's flags and the feature gates of the test. It returns when the
// secure port answers.
func StartScheduler(ctx context.Context, program string, arguments []string) (*Scheduler, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	folder, err := os.MkdirTemp("", "scheduler")
	if err = errors.Join(err, listener.Close()); err != nil {
		return nil, err
	}
	certificate, key, err := servingCertificate()
	certificateFile := filepath.Join(folder, "tls.crt")
	keyFile := filepath.Join(folder, "tls.key")
	err = errors.Join(err, os.WriteFile(certificateFile, certificate, 0o600), os.WriteFile(keyFile, key, 0o600))
	if err != nil {
		return nil, err
	}
	serving := []string{
		"--bind-address=127.0.0.1", Flag("secure-port", listener.Addr().(*net.TCPAddr).Port),
		Flag("tls-cert-file", certificateFile), Flag("tls-private-key-file", keyFile),
	}
	ctx, cancel := context.WithCancel(ctx)
	process, ended, err := start(ctx, program, slices.Concat(arguments, serving, gateArguments()))
	if err != nil {
		cancel()
		return nil, err
	}
	trust := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: serverName}
	trust.RootCAs.AppendCertsFromPEM(certificate)
	scheduler := &Scheduler{
		Process:    process,
		URL:        "https://" + listener.Addr().String(),
		Client:     &http.Client{Transport: &http.Transport{TLSClientConfig: trust}, Timeout: startTimeout},
		TearDownFn: func() { cancel(); <-ended; os.RemoveAll(folder) },
		Ended:      ended,
	}
	return scheduler, scheduler.await("/healthz", func(int) bool { return true })
}

// AwaitReady waits until /readyz passes.
func (s *Scheduler) AwaitReady() error {
	return s.await("/readyz", func(status int) bool { return status == http.StatusOK })
}

// Attempts returns the number of scheduling attempts with any result, also of those that wait for volumes.
func (s *Scheduler) Attempts() (int, error) {
	status, text, err := s.get("/metrics")
	if err != nil || status != http.StatusOK {
		return 0, fmt.Errorf("GET /metrics: status %d, error %v", status, err)
	}
	sums := map[string]float64{}
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) == 2 {
			name, _, _ := strings.Cut(fields[0], "{")
			value, _ := strconv.ParseFloat(fields[1], 64)
			sums[name] += value
		}
	}
	// The first lacks pods whose binding has not ended, and the second lacks the pods of groups.
	return int(max(sums["scheduler_schedule_attempts_total"], sums["scheduler_scheduling_algorithm_duration_seconds_count"])), nil
}

func (s *Scheduler) get(path string) (int, string, error) {
	response, err := s.Client.Get(s.URL + path)
	if err != nil {
		return 0, "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return response.StatusCode, string(body), err
}

func (s *Scheduler) await(path string, accepts func(status int) bool) error {
	deadline := time.After(startTimeout)
	for {
		status, body, err := s.get(path)
		if err == nil && accepts(status) {
			return nil
		}
		select {
		case <-s.Ended:
			return errors.New("the scheduler ended before it was ready")
		case <-deadline:
			return fmt.Errorf("GET %s: status %d, body %q, error %v", path, status, body, err)
		case <-time.After(25 * time.Millisecond):
		}
	}
}
