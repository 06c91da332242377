package main

import (
	"fmt"
	"log"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"

	"sigs.k8s.io/yaml"
)

// Stages of a scenario after the first, which creates its namespace.
const scenarioLength = 9

// The token of each user is its name. Each namespace binds a role to all of them but the administrator.
const (
	administrator = "administrator"
	editor        = "editor"
	viewer        = "viewer"
	operator      = "operator"
)

// scenario is what some users do in one namespace. It depends only on its seed.
type scenario struct {
	theme  string
	stages []stage
	// The stage at which another control plane takes over, and whether that happens before the stage has settled.
	handOverAt      int
	handsOverMidway bool
}

// stage is a few requests, after which the control plane settles. Its reads begin before the requests, and end when it
// has settled.
type stage struct {
	requests []request
	reads    []read
	// The pod that $pod stands for: an index into the running pods, in an order that does not depend on chance.
	pod int
}

// request has the placeholders $ns, $pod, $webhook, $authority and $uid(Kind/name).
type request struct {
	user, method, target, contentType, body string
}

func (r request) String() string {
	return strings.TrimSpace(fmt.Sprintf("%s: %s %s %s", r.user, r.method, r.target, r.body))
}

func (s stage) String() string {
	var lines []string
	for _, r := range s.requests {
		lines = append(lines, strings.ReplaceAll(r.String(), "$pod", fmt.Sprintf("$pod%d", s.pod)))
	}
	for _, r := range s.reads {
		lines = append(lines, r.String())
	}
	return strings.Join(lines, "\n     ")
}

// kindInfo says where the objects of a kind are.
type kindInfo struct {
	apiVersion, plural string
	isClusterScoped    bool
	// Whether the settled objects are compared.
	isObserved bool
}

var kinds = map[string]kindInfo{
	"ConfigMap":                        {"v1", "configmaps", false, true},
	"ControllerRevision":               {"apps/v1", "controllerrevisions", false, true},
	"Crate":                            {customGroup + "/v1", "crates", false, true},
	"CustomResourceDefinition":         {"apiextensions.k8s.io/v1", "customresourcedefinitions", true, true},
	"DaemonSet":                        {"apps/v1", "daemonsets", false, true},
	"Deployment":                       {"apps/v1", "deployments", false, true},
	"EndpointSlice":                    {"discovery.k8s.io/v1", "endpointslices", false, true},
	"Endpoints":                        {"v1", "endpoints", false, true},
	"Event":                            {"v1", "events", false, true},
	"Job":                              {"batch/v1", "jobs", false, true},
	"LimitRange":                       {"v1", "limitranges", false, false},
	"MutatingAdmissionPolicy":          {admissionVersion, "mutatingadmissionpolicies", true, false},
	"MutatingAdmissionPolicyBinding":   {admissionVersion, "mutatingadmissionpolicybindings", true, false},
	"MutatingWebhookConfiguration":     {admissionVersion, "mutatingwebhookconfigurations", true, false},
	"Namespace":                        {"v1", "namespaces", true, true},
	"PersistentVolume":                 {"v1", "persistentvolumes", true, true},
	"PersistentVolumeClaim":            {"v1", "persistentvolumeclaims", false, true},
	"Pod":                              {"v1", "pods", false, true},
	"PodDisruptionBudget":              {"policy/v1", "poddisruptionbudgets", false, true},
	"ReplicaSet":                       {"apps/v1", "replicasets", false, true},
	"ReplicationController":            {"v1", "replicationcontrollers", false, true},
	"ResourceQuota":                    {"v1", "resourcequotas", false, true},
	"Role":                             {rbacVersion, "roles", false, false},
	"RoleBinding":                      {rbacVersion, "rolebindings", false, false},
	"Service":                          {"v1", "services", false, true},
	"ServiceAccount":                   {"v1", "serviceaccounts", false, true},
	"StatefulSet":                      {"apps/v1", "statefulsets", false, true},
	"ValidatingAdmissionPolicy":        {admissionVersion, "validatingadmissionpolicies", true, false},
	"ValidatingAdmissionPolicyBinding": {admissionVersion, "validatingadmissionpolicybindings", true, false},
	"ValidatingWebhookConfiguration":   {admissionVersion, "validatingwebhookconfigurations", true, false},
	"VolumeAttachment":                 {"storage.k8s.io/v1", "volumeattachments", true, true},
}

const (
	admissionVersion = "admissionregistration.k8s.io/v1"
	rbacVersion      = "rbac.authorization.k8s.io/v1"
)

// collectionPath returns the path of all objects of a kind if the namespace is empty.
func collectionPath(kind, namespace string) string {
	info := kinds[kind]
	if info.isClusterScoped || namespace == "" {
		return versionPath(info.apiVersion) + "/" + info.plural
	}
	return versionPath(info.apiVersion) + "/namespaces/" + namespace + "/" + info.plural
}

// fromYAML formats and parses a document, which is mostly in YAML's flow style.
func fromYAML(format string, arguments ...any) any {
	text := fmt.Sprintf(format, arguments...)
	converted, err := yaml.YAMLToJSON([]byte(strings.ReplaceAll(text, "\t", " ")))
	if err != nil {
		log.Fatalf("%v in %s", err, text)
	}
	return decode(converted)
}

// author writes one scenario. It knows what it has asked for, but not what the servers made of it, so some requests
// are refused.
type author struct {
	dice
	// The stage that is being written, and the user of its next requests.
	stage stage
	user  string
	// The kinds that are worth reading, and the writes of controllers that are worth refusing.
	readable  []string
	refusable []write
	// Whether the last stage deletes the namespace.
	endsNamespace bool
}

// A theme adds its first stage, and returns a function that adds each further one.
type theme func(*author) func()

var themes = map[string]theme{
	"rollout": rolloutTheme, "job": jobTheme, "volume": volumeTheme, "quota": quotaTheme, "ownership": ownershipTheme,
	"definition": definitionTheme,
}

// Consecutive seeds take turns, so that a short run has all themes.
var themeOrder = []string{"rollout", "job", "volume", "rollout", "quota", "ownership", "definition"}

func newScenario(seed uint64) scenario {
	a := &author{dice: dice{rand.New(rand.NewPCG(seed, 1))}}
	s := scenario{theme: themeOrder[seed%uint64(len(themeOrder))]}
	a.endsNamespace = a.percent(10)
	add := func(user string, write func()) {
		a.stage, a.user = stage{pod: a.IntN(4)}, user
		write()
		s.stages = append(s.stages, a.stage)
	}
	add(administrator, a.namespace)
	var next func()
	add(pick(a.dice, administrator, editor), func() { next = themes[s.theme](a) })

	// The stages that install and remove a webhook or a policy. The first can precede the theme's first stage.
	install, lift := a.admission()
	installAt := 1 + a.IntN(scenarioLength-4)
	liftAt := installAt + 2 + a.IntN(2)
	if a.percent(45) {
		install, lift = nil, nil
	}
	for index := 2; index <= scenarioLength; index++ {
		switch {
		case index == scenarioLength && a.endsNamespace:
			add(administrator, func() { a.delete("Namespace", "$ns", "") })
		case install != nil && index == max(installAt, 2):
			if add(administrator, install); installAt == 1 {
				slices.Reverse(s.stages[1:])
			}
		case lift != nil && index == liftAt:
			add(administrator, lift)
		default:
			add(a.anyUser(), func() {
				if next(); a.percent(60) {
					a.stage.reads = append(a.stage.reads, a.read(pick(a.dice, a.readable...)))
				}
			})
		}
	}
	s.handOverAt, s.handsOverMidway = 2+a.IntN(scenarioLength-1), a.percent(50)
	return s
}

func (a *author) anyUser() string {
	if a.percent(8) {
		return pick(a.dice, viewer, operator)
	}
	return pick(a.dice, administrator, editor)
}

// as adds requests of another user.
func (a *author) as(user string, write func()) {
	previous := a.user
	a.user = user
	write()
	a.user = previous
}

// oneOf calls one of the functions.
func (a *author) oneOf(moves ...func()) {
	pick(a.dice, moves...)()
}

// maybe returns the text with a chance in percent, and else nothing.
func (a *author) maybe(chance int, text string) string {
	if a.percent(chance) {
		return text
	}
	return ""
}

func (a *author) send(method, target, contentType string, body any) {
	r := request{user: a.user, method: method, target: target, contentType: contentType}
	if body != nil {
		r.body = encode(body)
	}
	a.stage.requests = append(a.stage.requests, r)
}

// create takes the members of the object in YAML, without braces around them. So does patch.
func (a *author) create(kind, name, format string, arguments ...any) {
	body := with(identified(fromYAML("{"+format+"}", arguments...), kinds[kind].apiVersion, kind), name, "metadata", "name")
	a.send(http.MethodPost, collectionPath(kind, "$ns"), jsonType, body)
}

// patch sends a strategic patch to built-in kinds. The name may end with a subresource.
func (a *author) patch(kind, name, format string, arguments ...any) {
	contentType := patchTypes[strategicPatch]
	if kind == "Crate" || kind == "CustomResourceDefinition" {
		contentType = mergeType
	}
	a.send(http.MethodPatch, collectionPath(kind, "$ns")+"/"+name, contentType, fromYAML("{"+format+"}", arguments...))
}

// replaceIn sends a merge patch, which replaces whole lists.
func (a *author) replaceIn(kind, name, format string, arguments ...any) {
	a.send(http.MethodPatch, collectionPath(kind, "$ns")+"/"+name, mergeType, fromYAML("{"+format+"}", arguments...))
}

func (a *author) delete(kind, name, propagation string) {
	target := collectionPath(kind, "$ns") + "/" + name
	if propagation != "" {
		target += "?propagationPolicy=" + propagation
	}
	a.send(http.MethodDelete, target, "", nil)
}

func (a *author) propagation() string {
	return pick(a.dice, "", "Background", "Foreground", "Foreground", "Orphan")
}

func (a *author) namespace() {
	a.create("Namespace", "$ns", "")
	a.create("Role", operator, `rules: [{apiGroups: [""], resources: [pods], verbs: [list, delete]},
		{apiGroups: [apps], resources: ["*/scale"], verbs: [patch]},
		{apiGroups: ["", apps, batch], resources: ["*"], resourceNames: [web], verbs: [get, list, watch, patch]}]`)
	for _, binding := range [][3]string{{editor, "ClusterRole", "edit"}, {viewer, "ClusterRole", "view"}, {operator, "Role", operator}} {
		a.create("RoleBinding", binding[0], "subjects: [{kind: User, name: %s}], roleRef: {kind: %s, name: %s}",
			binding[0], binding[1], binding[2])
	}
}
