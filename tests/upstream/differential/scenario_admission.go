package main

import (
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"

	"k8s.io/client-go/util/cert"
)

// write is a kind of request of the controllers or the scheduler.
type write struct {
	operation, resource string
	// Whether it may be refused for several stages. A change of the workload must make its controller try again, because
	// the backoff has grown to minutes by then.
	canLast bool
}

var (
	createPods = write{"CREATE", "pods", true}
	deletePods = write{"DELETE", "pods", true}
	bindPods   = write{"CREATE", "pods/binding", false}
)

func statusOf(kind string) write {
	return write{"UPDATE", kinds[kind].plural + "/status", true}
}

// Conditions in CEL on the user of a request. The nodes act as the administrator, whose name is admin.
const (
	byComponents = "request.userInfo.username.startsWith('system:')"
	byWorkloads  = "request.userInfo.username.matches(':(deployment|replicaset|replication|statefulset|daemon-set|job)-controller$')"
	byEditor     = "request.userInfo.username == '" + editor + "'"
)

// matching returns members that limit a webhook or a policy to some requests in the scenario's namespace.
func matching(rulesMember, operations, resources string) string {
	return fmt.Sprintf(`namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: $ns}},
		%s: [{apiGroups: ["*"], apiVersions: ["*"], operations: [%s], resources: [%q], scope: Namespaced}]`,
		rulesMember, operations, resources)
}

// admission returns the stages that install a webhook or a policy, and remove it. Either may be nil.
func (a *author) admission() (install, lift func()) {
	webhook := func(kind, behaviour, failurePolicy, operations, resources, users string) (func(), func()) {
		install := func() {
			a.create(kind, "$ns", `webhooks: [{name: check.example.com, sideEffects: None, admissionReviewVersions: [v1],
				timeoutSeconds: 30, failurePolicy: %s, clientConfig: {url: "$webhook/$ns/%s", caBundle: $authority},
				matchConditions: [{name: user, expression: %q}], %s}]`,
				failurePolicy, behaviour, users, matching("rules", operations, resources))
		}
		return install, func() { a.delete(kind, "$ns", "") }
	}
	policy := func(kind, spec, binding, operations, resources string) (func(), func()) {
		install := func() {
			a.create(kind, "$ns", "spec: {matchConstraints: {%s}, %s}", matching("resourceRules", operations, resources), spec)
			a.create(kind+"Binding", "$ns", "spec: {policyName: $ns, %s}", binding)
		}
		return install, func() { a.delete(kind+"Binding", "$ns", "") }
	}
	const validating = "ValidatingWebhookConfiguration"
	refusal := func(operations, resources, users string) (func(), func()) {
		switch a.IntN(5) {
		case 0, 1:
			return webhook(validating, "refuse", "Fail", operations, resources, users)
		case 2:
			return webhook(validating, "break", pick(a.dice, "Fail", "Fail", "Ignore"), operations, resources, users)
		}
		return policy("ValidatingAdmissionPolicy", fmt.Sprintf("validations: [{expression: %q, message: not now, reason: %s}]",
			"!("+users+")", pick(a.dice, "Invalid", "Forbidden")),
			"validationActions: ["+pick(a.dice, "Deny", "Deny", "Deny", "Warn")+"]", operations, resources)
	}
	if a.refusable == nil {
		return nil, nil
	}
	refused := pick(a.dice, a.refusable...)
	switch roll := a.IntN(100); {
	case roll < 12:
		return refusal("CREATE, UPDATE, DELETE", "*", byEditor)
	case roll < 18:
		return webhook("MutatingWebhookConfiguration", "label", "Fail", "CREATE", "pods", "true")
	case roll < 24:
		return policy("MutatingAdmissionPolicy", `reinvocationPolicy: Never, mutations: [{patchType: ApplyConfiguration,
			applyConfiguration: {expression: "Object{metadata: Object.metadata{labels: {'checked': 'by-policy'}}}"}}]`,
			"", "CREATE", "pods")
	case roll < 70 && refused.canLast:
		return refusal(refused.operation, refused.resource, byWorkloads)
	}
	// The controller has to try again without any help.
	install, _ = webhook(validating, fmt.Sprint("refuse-first/", 1+a.IntN(2)), "Fail", refused.operation, refused.resource, byComponents)
	return install, nil
}

// The message of a refusal that ends by itself.
const briefRefusal = "try again in a moment"

// webhooks serves /NAMESPACE/BEHAVIOUR.
type webhooks struct {
	url string
	// The certificates in base64.
	authority string
	lock      sync.Mutex
	calls     map[string]int
}

// serveTLS serves on the loopback interface until the program ends.
func serveTLS(handler http.Handler) (url string, authority []byte) {
	authority, key := selfSigned()
	pair, err := tls.X509KeyPair(authority, key)
	check(err)
	s := httptest.NewUnstartedServer(handler)
	s.EnableHTTP2, s.TLS = true, &tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{"h2", "http/1.1"}}
	// The controllers keep a watch open for each kind.
	s.Config.HTTP2 = &http.HTTP2Config{MaxConcurrentStreams: 2000}
	s.StartTLS()
	return s.URL, authority
}

var selfSigned = sync.OnceValues(func() ([]byte, []byte) {
	chain, key, err := cert.GenerateSelfSignedCertKey("127.0.0.1", nil, nil)
	check(err)
	return chain, key
})

func startWebhooks() *webhooks {
	h := &webhooks{calls: map[string]int{}}
	url, authority := serveTLS(h)
	h.url, h.authority = url, base64.StdEncoding.EncodeToString(authority)
	return h
}

func (h *webhooks) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	text, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	asked := objectAt(decode(text), "request")
	h.lock.Lock()
	h.calls[r.URL.Path]++
	calls := h.calls[r.URL.Path]
	h.lock.Unlock()

	answer := object{"uid": asked["uid"], "allowed": true}
	switch behaviour := strings.Split(r.URL.Path, "/")[2:]; behaviour[0] {
	case "break":
		http.Error(w, "out of order", http.StatusInternalServerError)
		return
	case "refuse":
		message := fmt.Sprintf("%s may not %s %s", at(asked, "userInfo", "username"), asked["operation"], at(asked, "kind", "kind"))
		answer["allowed"], answer["status"] = false, object{"code": http.StatusForbidden, "message": message}
	case "refuse-first":
		if limit, _ := strconv.Atoi(behaviour[1]); calls <= limit {
			answer["allowed"], answer["status"] = false, object{"message": briefRefusal}
		}
	case "label":
		labels := with(at(asked, "object", "metadata", "labels"), "by-webhook", "checked")
		patch := encode([]any{object{"op": "add", "path": "/metadata/labels", "value": labels}})
		answer["patchType"], answer["patch"], answer["warnings"] = "JSONPatch", []byte(patch), []string{"labelled"}
	}
	w.Header().Set("Content-Type", jsonType)
	fmt.Fprint(w, encode(object{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": answer}))
}
