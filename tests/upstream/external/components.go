package external

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/server/options"
)

// StartComponent starts kube-controller-manager or kube-scheduler, which writes a serving certificate to `folder`. It
// returns when the secure port answers. The listener of the result is closed, and only tells the address.
func StartComponent(
	ctx context.Context, program, folder string, arguments []string,
) (*options.SecureServingOptions, *server.SecureServingInfo, func(), error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, nil, err
	}
	listener.Close()
	port := listener.Addr().(*net.TCPAddr).Port
	serving := []string{"--bind-address=127.0.0.1", Flag("secure-port", port), Flag("cert-dir", folder)}
	ctx, cancel := context.WithCancel(ctx)
	_, ended, err := start(ctx, program, slices.Concat(arguments, serving, gateArguments()))
	if err != nil {
		cancel()
		return nil, nil, nil, err
	}
	stop := func() { cancel(); <-ended }
	if err := awaitHandshake(listener.Addr().String(), ended); err != nil {
		stop()
		return nil, nil, nil, fmt.Errorf("%s: %w", program, err)
	}
	certificate := options.GeneratableKeyCert{CertDirectory: folder, PairName: program}
	return &options.SecureServingOptions{ServerCert: certificate}, &server.SecureServingInfo{Listener: listener}, stop, nil
}

// awaitHandshake polls until an address speaks TLS. The test verifies the certificate afterwards.
func awaitHandshake(address string, ended <-chan struct{}) error {
	deadline := time.After(startTimeout)
	for {
		dialer := &net.Dialer{Timeout: startTimeout}
		connection, err := tls.DialWithDialer(dialer, "tcp", address, &tls.Config{InsecureSkipVerify: true})
		if err == nil {
			connection.Close()
			return nil
		}
		select {
		case <-ended:
			return errors.New("it ended before it was ready")
		case <-deadline:
			return err
		case <-time.After(25 * time.Millisecond):
		}
	}
}
