package external

import (
	"errors"
	"os"
	"path/filepath"
	"sync"

	"k8s.io/client-go/util/cert"
)

// The name under which API servers call each other.
const peerServerName = "kubernetes.default.svc"

var isPeer bool

// In Kubernetes' own runs, all servers of a test read one certificate from a folder of fixtures.
var peerCertificate = sync.OnceValues(func() ([2][]byte, error) {
	certificate, key, err := cert.GenerateSelfSignedCertKey(peerServerName, nil, nil)
	return [2][]byte{certificate, key}, err
})

// NextServerIsPeer gives the next server this host name, and lets it reach and trust the other servers of the test.
func NextServerIsPeer(host string) {
	isPeer = true
	os.Setenv("TEST_HOST_NAME", host)
}

func addPeerFlags(flags Flags, folder string) error {
	if !isPeer {
		return nil
	}
	pair, err := peerCertificate()
	certificate, key := filepath.Join(folder, "peer.crt"), filepath.Join(folder, "peer.key")
	flags["tls-sni-cert-key"] = append(flags["tls-sni-cert-key"], certificate+","+key+":"+peerServerName)
	flags["peer-ca-file"] = []string{certificate}
	flags["peer-advertise-ip"], flags["peer-advertise-port"] = flags["bind-address"], flags["secure-port"]
	return errors.Join(err, os.WriteFile(certificate, pair[0], 0o600), os.WriteFile(key, pair[1], 0o600))
}
