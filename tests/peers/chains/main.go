// Writes chains of certificates with the verdict of Go's library on each, for the tests of Kelson's own verifier:
//
//	go run ./chains >../../api/shared/common/src/tls/x509/chains.txt
package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"time"
)

var (
	now    = time.Date(2030, 6, 1, 0, 0, 0, 0, time.UTC)
	serial = int64(0)
)

// A certificate and its key.
type pair struct {
	cert *x509.Certificate
	key  crypto.Signer
}

type change func(*x509.Certificate)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func ec() crypto.Signer { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

func template(name string, changes []change) *x509.Certificate {
	serial++
	made := &x509.Certificate{
		SerialNumber: big.NewInt(serial),
		Subject:      pkix.Name{CommonName: name},
		NotBefore:    now.AddDate(-1, 0, 0),
		NotAfter:     now.AddDate(1, 0, 0),
	}
	for _, change := range changes {
		change(made)
	}
	return made
}

// Signed by parent, or by itself where that is nil.
func made(name string, parent *pair, key crypto.Signer, changes ...change) *pair {
	wanted := template(name, changes)
	by := parent
	if by == nil {
		by = &pair{wanted, key}
	}
	der := must(x509.CreateCertificate(rand.Reader, wanted, by.cert, key.Public(), by.key))
	return &pair{must(x509.ParseCertificate(der)), key}
}

// A certificate of version 1, as "openssl x509 -req" makes it without an extension file.
func version1(name string, parent *pair, key crypto.Signer) *pair {
	type validity struct{ NotBefore, NotAfter time.Time }
	type body struct {
		Serial    *big.Int
		Algorithm pkix.AlgorithmIdentifier
		Issuer    asn1.RawValue
		Validity  validity
		Subject   asn1.RawValue
		Key       asn1.RawValue
	}
	wanted := template(name, nil)
	subject := must(asn1.Marshal(wanted.Subject.ToRDNSequence()))
	issuer, signer := subject, key
	if parent != nil {
		issuer, signer = parent.cert.RawSubject, parent.key
	}
	algorithm := pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 2, 840, 10045, 4, 3, 2}}
	signed := must(asn1.Marshal(body{
		wanted.SerialNumber, algorithm, asn1.RawValue{FullBytes: issuer}, validity{wanted.NotBefore, wanted.NotAfter},
		asn1.RawValue{FullBytes: subject}, asn1.RawValue{FullBytes: must(x509.MarshalPKIXPublicKey(key.Public()))},
	}))
	hash := sha256.Sum256(signed)
	signature := must(signer.Sign(rand.Reader, hash[:], crypto.SHA256))
	der := must(asn1.Marshal(struct {
		Body      asn1.RawValue
		Algorithm pkix.AlgorithmIdentifier
		Signature asn1.BitString
	}{asn1.RawValue{FullBytes: signed}, algorithm, asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}}))
	return &pair{must(x509.ParseCertificate(der)), key}
}

func authority(c *x509.Certificate) { c.BasicConstraintsValid, c.IsCA = true, true }

func dns(names ...string) change { return func(c *x509.Certificate) { c.DNSNames = names } }

func address(text string) change {
	return func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.ParseIP(text)} }
}

func usage(usages ...x509.ExtKeyUsage) change {
	return func(c *x509.Certificate) { c.ExtKeyUsage = usages }
}

func until(end time.Time) change { return func(c *x509.Certificate) { c.NotAfter = end } }

func path(most int) change {
	return func(c *x509.Certificate) { c.MaxPathLen, c.MaxPathLenZero = most, most == 0 }
}

func extension(id asn1.ObjectIdentifier, critical bool, value []byte) change {
	return func(c *x509.Certificate) {
		c.ExtraExtensions = append(c.ExtraExtensions, pkix.Extension{Id: id, Critical: critical, Value: value})
	}
}

// Verifies and writes one case. An empty host stands for a client's certificate.
func try(name, host string, leaf *pair, roots []*pair, sent ...*pair) {
	options := x509.VerifyOptions{
		DNSName: host, CurrentTime: now, Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	purpose := "server " + host
	if host == "" {
		purpose, options.KeyUsages = "client", []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	fmt.Printf("case %s\nfor %s\nleaf %s\n", name, purpose, base64.StdEncoding.EncodeToString(leaf.cert.Raw))
	for _, other := range sent {
		options.Intermediates.AddCert(other.cert)
		fmt.Println("sent", base64.StdEncoding.EncodeToString(other.cert.Raw))
	}
	for _, root := range roots {
		options.Roots.AddCert(root.cert)
		fmt.Println("root", base64.StdEncoding.EncodeToString(root.cert.Raw))
	}
	verdict := "accepted"
	if _, err := leaf.cert.Verify(options); err != nil {
		verdict = "refused"
	}
	fmt.Printf("%s\n\n", verdict)
}

func main() {
	fmt.Printf("# Written by tests/peers/chains: each chain with the verdict of Go's library.\nnow %d\n\n", now.Unix())
	root := made("root", nil, ec(), authority)
	roots := []*pair{root}
	plain := made("plain", root, ec())
	try("a certificate without extensions of its own", "", plain, roots)
	try("version 1", "", version1("old", root, ec()), roots)
	old := version1("old root", nil, ec())
	try("an authority of version 1", "", made("leaf", old, ec()), []*pair{old})
	try("an authority shown by a client", "", made("below", root, ec(), authority), roots)
	try("the root itself shown by a client", "", root, roots)
	alone := made("alone", nil, ec(), dns("localhost"))
	try("a certificate that is its own authority", "localhost", alone, []*pair{alone})
	try("its own authority, which nobody trusts", "", alone, roots)
	try("a certificate of one that is no authority", "", made("leaf", alone, ec()), []*pair{alone})

	_, edwards, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		panic(err)
	}
	for name, key := range map[string]crypto.Signer{
		"RSA":      must(rsa.GenerateKey(rand.Reader, 2048)),
		"RSA-1024": must(rsa.GenerateKey(rand.Reader, 1024)),
		"P-384":    must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader)),
		"P-521":    must(ecdsa.GenerateKey(elliptic.P521(), rand.Reader)),
		"Ed25519":  edwards,
	} {
		by := made(name, nil, key, authority)
		try("signed with "+name, "", made("leaf", by, ec()), []*pair{by})
		other := map[string]x509.SignatureAlgorithm{
			"RSA": x509.SHA256WithRSAPSS, "RSA-1024": x509.SHA256WithRSAPSS, "P-521": x509.ECDSAWithSHA256,
		}
		if algorithm, found := other[name]; found {
			with := func(c *x509.Certificate) { c.SignatureAlgorithm = algorithm }
			try(fmt.Sprintf("signed with %s and %s", name, algorithm), "", made("leaf", by, ec(), with), []*pair{by})
		}
	}

	middle := made("middle", root, ec(), authority)
	low := made("low", middle, ec(), authority)
	deep := made("deep", low, ec())
	try("two authorities between, in the wrong order", "", deep, roots, middle, low)
	try("an authority between is missing", "", deep, roots, low)
	try("an authority between is of version 1", "", made("leaf", version1("middle", root, ec()), ec()), roots, version1("middle", root, ec()))
	weak := version1("weak", root, ec())
	try("signed by one of version 1 that is no root", "", made("leaf", weak, ec()), roots, weak)
	bare := made("bare", root, ec())
	try("signed by one without basic constraints", "", made("leaf", bare, ec()), roots, bare)
	other := made("root", nil, ec(), authority)
	try("an authority of the same name with another key", "", plain, []*pair{other})
	try("both authorities of one name", "", plain, []*pair{other, root})
	try("no authority at all", "", plain, nil)

	past, future := now.Add(-time.Second), func(c *x509.Certificate) { c.NotBefore = now.Add(time.Second) }
	try("expired", "", made("leaf", root, ec(), until(past)), roots)
	try("in its last second", "", made("leaf", root, ec(), until(now)), roots)
	try("not valid yet", "", made("leaf", root, ec(), future), roots)
	stale := made("stale", nil, ec(), authority, until(past))
	try("the root has expired", "", made("leaf", stale, ec()), []*pair{stale})
	gone := made("gone", root, ec(), authority, until(past))
	try("an authority between has expired", "", made("leaf", gone, ec()), roots, gone)

	flat := made("flat", nil, ec(), authority, path(0))
	try("pathlen 0 and a leaf", "", made("leaf", flat, ec()), []*pair{flat})
	below := made("below", flat, ec(), authority)
	try("pathlen 0 and another authority", "", made("leaf", below, ec()), []*pair{flat}, below)
	signs := func(usage x509.KeyUsage) change { return func(c *x509.Certificate) { c.KeyUsage = usage } }
	encrypts := made("encrypts", nil, ec(), authority, signs(x509.KeyUsageDigitalSignature))
	try("an authority that may not sign certificates", "", made("leaf", encrypts, ec()), []*pair{encrypts})
	certifies := made("certifies", nil, ec(), authority, signs(x509.KeyUsageCertSign))
	try("an authority that may only sign certificates", "", made("leaf", certifies, ec()), []*pair{certifies})

	server, client := usage(x509.ExtKeyUsageServerAuth), usage(x509.ExtKeyUsageClientAuth)
	try("for servers, shown by a client", "", made("leaf", root, ec(), server), roots)
	try("for clients, shown by a client", "", made("leaf", root, ec(), client), roots)
	try("for clients, shown by a server", "localhost", made("leaf", root, ec(), client, dns("localhost")), roots)
	try("for any use", "", made("leaf", root, ec(), usage(x509.ExtKeyUsageAny)), roots)
	try("for signing code", "", made("leaf", root, ec(), usage(x509.ExtKeyUsageCodeSigning)), roots)
	servers := made("servers", root, ec(), authority, server)
	try("an authority for servers alone", "", made("leaf", servers, ec()), roots, servers)

	named := made("localhost", root, ec(), dns("a.example.com", "*.b.example.com"), address("127.0.0.1"))
	for _, host := range []string{
		"a.example.com", "A.EXAMPLE.COM", "x.b.example.com", "127.0.0.1", "localhost", "b.example.com", "x.y.b.example.com", "127.0.0.2", "::1",
	} {
		try("a server called "+host, host, named, roots)
	}
	try("a server of version 1", "old", version1("old", root, ec()), roots)

	network := func(text string) []*net.IPNet { _, found, _ := net.ParseCIDR(text); return []*net.IPNet{found} }
	email := func(c *x509.Certificate) { c.EmailAddresses = []string{"me@mail.example.com"} }
	link := func(c *x509.Certificate) { c.URIs = []*url.URL{must(url.Parse("spiffe://trust.example.com/me"))} }
	for _, limit := range []struct {
		name string
		set  change
	}{
		{"permitted example.com", func(c *x509.Certificate) { c.PermittedDNSDomains = []string{"example.com"} }},
		{"permitted .example.com", func(c *x509.Certificate) { c.PermittedDNSDomains = []string{".example.com"} }},
		{"excluded a.example.com", func(c *x509.Certificate) { c.ExcludedDNSDomains = []string{"a.example.com"} }},
		{"permitted 10.0.0.0/8", func(c *x509.Certificate) { c.PermittedIPRanges = network("10.0.0.0/8") }},
		{"excluded 10.1.0.0/16", func(c *x509.Certificate) { c.ExcludedIPRanges = network("10.1.0.0/16") }},
		{"permitted mail at example.com", func(c *x509.Certificate) { c.PermittedEmailAddresses = []string{"example.com"} }},
		{"permitted mail of one", func(c *x509.Certificate) { c.PermittedEmailAddresses = []string{"me@mail.example.com"} }},
		{"excluded URIs", func(c *x509.Certificate) { c.ExcludedURIDomains = []string{".example.com"} }},
	} {
		by := made("limited", nil, ec(), authority, limit.set)
		for _, leaf := range []struct {
			name string
			set  change
		}{
			{"no names", func(*x509.Certificate) {}}, {"example.com", dns("example.com")}, {"a.example.com", dns("a.example.com")},
			{"*.example.com", dns("*.example.com")}, {"notexample.com", dns("notexample.com")}, {"10.1.2.3", address("10.1.2.3")},
			{"11.1.2.3", address("11.1.2.3")}, {"mail", email}, {"a URI", link},
		} {
			try(limit.name+": "+leaf.name, "", made("leaf", by, ec(), leaf.set), []*pair{by})
		}
	}

	strange := asn1.ObjectIdentifier{1, 2, 3, 4}
	try("a strange extension", "", made("leaf", root, ec(), extension(strange, false, []byte{5, 0})), roots)
	try("a strange critical extension", "", made("leaf", root, ec(), extension(strange, true, []byte{5, 0})), roots)
	policies := made("policies", root, ec(), authority, extension(asn1.ObjectIdentifier{2, 5, 29, 36}, true, []byte{0x30, 3, 0x80, 1, 0}))
	try("an authority that requires policies", "", made("leaf", policies, ec()), roots, policies)
	damaged := made("damaged", root, ec())
	damaged.cert.Raw[len(damaged.cert.Raw)-1] ^= 1
	if broken, err := x509.ParseCertificate(damaged.cert.Raw); err == nil {
		try("a damaged signature", "", &pair{broken, nil}, roots)
	}
}
