package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

type verb string

const (
	create verb = "create"
	// A PUT of the stored object with some edits.
	update verb = "update"
	// A PUT of an object that does not come from the server.
	replace        verb = "replace"
	mergePatch     verb = "merge-patch"
	strategicPatch verb = "strategic-patch"
	jsonPatch      verb = "json-patch"
	apply          verb = "apply"
	remove         verb = "delete"
)

var patchTypes = map[verb]string{
	mergePatch:     mergeType,
	strategicPatch: "application/strategic-merge-patch+json",
	jsonPatch:      "application/json-patch+json",
	apply:          "application/apply-patch+yaml",
}

// step is one request. Placeholders such as $name, $uid and $version stand for values that differ between servers.
type step struct {
	Verb        verb
	Resource    *resource
	Subresource string            `json:",omitempty"`
	Options     map[string]string `json:",omitempty"`
	Body        any
	Edits       []edit `json:",omitempty"`
}

func (s step) method() string {
	switch s.Verb {
	case create:
		return http.MethodPost
	case update, replace:
		return http.MethodPut
	case remove:
		return http.MethodDelete
	}
	return http.MethodPatch
}

func (s step) target() string {
	target := s.Resource.Collection
	if s.Verb != create || s.Subresource != "" {
		target = strings.TrimSuffix(target+"/$name/"+s.Subresource, "/")
	}
	query := url.Values{}
	for name, value := range s.Options {
		query.Set(name, value)
	}
	return strings.TrimSuffix(target+"?"+query.Encode(), "?")
}

func (s step) String() string {
	if s.Verb == update {
		return fmt.Sprintf("%s %s: the stored object with %v", s.Verb, s.target(), s.Edits)
	}
	return fmt.Sprintf("%s %s %s", s.Verb, s.target(), encode(s.Body))
}

// session runs one sequence on one server.
type session struct {
	server *server
	home   *resource
	name   string
	// The response to the last read of the object, and its text with placeholders; nil if it does not exist.
	current    response
	storedText json.RawMessage
	// The values of the placeholders.
	actual map[string]string
	// The text of all steps so far. An address or a port that is not in it was allocated by the server.
	requested string
}

// outcome is what a client sees of one step. Documents have placeholders, and their members are sorted.
type outcome struct {
	Code     int
	Warnings []string `json:",omitempty"`
	Answer   json.RawMessage
	// The object after the step, or null. It is left out if it is the answer, or if it is the same as before.
	Stored       json.RawMessage `json:",omitempty"`
	StoresAnswer bool            `json:",omitempty"`
	// Whether the resource version of the stored object changed.
	Written bool `json:",omitempty"`
}

func (o outcome) succeeded() bool {
	return o.Code < http.StatusMultipleChoices
}

func newSession(s *server, home *resource) *session {
	s.sessions++
	name := fmt.Sprintf("x%07d", s.sessions)
	if home.Kind == "IPAddress" {
		name = fmt.Sprintf("10.%d.%d.%d", 100+s.sessions/10_000%100, 100+s.sessions/100%100, 100+s.sessions%100)
	}
	actual := map[string]string{"$name": name, "$uid": "none", "$version": "1"}
	return &session{server: s, home: home, name: name, actual: actual, current: response{code: http.StatusNotFound}}
}

// read returns the object in a version. In its own version it was read after the last step.
func (s *session) read(r *resource) response {
	if r.APIVersion == s.home.APIVersion {
		return s.current
	}
	return s.server.get(r.Collection + "/" + s.name)
}

func (s *session) exists() bool {
	return s.storedText != nil
}

// isAmbiguous reports whether a step sends $time while the object has different times from the server's clock.
// The placeholder stands for only one of them.
func (s *session) isAmbiguous(next step) bool {
	isOther := func(value string) bool {
		return value != s.actual["$time"] && s.withPlaceholders(value, false) == "$time"
	}
	return strings.Contains(next.String(), "$time") &&
		slices.ContainsFunc(timePattern.FindAllString(s.current.text, -1), isOther)
}

func (s *session) run(next step) outcome {
	s.requested += next.String()
	body, contentType := next.Body, patchTypes[next.Verb]
	if contentType == "" {
		contentType = jsonType
	}
	if next.Verb == update {
		body = identified(nil, next.Resource.APIVersion, next.Resource.Kind)
		if current := s.read(next.Resource); current.succeeded() {
			body = decode([]byte(current.text))
		}
		body = applyEdits(body, next.Edits)
	}
	answer := s.server.send(next.method(), s.resolve(next.target()), contentType, s.resolve(encode(body)))
	result := outcome{Code: answer.code}
	for _, warning := range answer.warnings {
		result.Warnings = append(result.Warnings, s.withPlaceholders(warning, false))
	}
	version, previous := s.actual["$version"], s.current
	switch s.current = s.server.get(s.home.Collection + "/" + s.name); {
	case s.current.code == http.StatusNotFound:
		s.storedText, result.Stored = nil, json.RawMessage("null")
	case s.current.text != previous.text:
		s.storedText = s.normalize(s.current.text, true)
		result.Stored = s.storedText
	}
	if s.exists() && answer.text == s.current.text {
		result.Answer, result.Stored, result.StoresAnswer = s.storedText, nil, true
	} else {
		result.Answer = s.normalize(answer.text, false)
	}
	result.Written = version != s.actual["$version"]
	return result
}

// close deletes the object, so that it has no effect on later sequences and holds no port or address.
func (s *session) close() {
	if !s.exists() {
		return
	}
	target := s.home.Collection + "/" + s.name
	s.server.send(http.MethodDelete, target, jsonType, `{"gracePeriodSeconds":0,"propagationPolicy":"Background"}`)
	if strings.Contains(s.current.text, `"finalizers":`) {
		s.server.send(http.MethodPatch, target, mergeType, `{"metadata":{"finalizers":null}}`)
	}
}

var (
	placeholderPattern = regexp.MustCompile(`"\$port\d+"|\$(name|uid|version|time|address|token)`)
	// Without its first group of digits: a pattern that begins with a fixed text is many times faster.
	uidTailPattern = regexp.MustCompile(`-[0-9a-f]{4}(-[0-9a-f]{4}){2}-[0-9a-f]{12}`)
	versionPattern = regexp.MustCompile(`(esourceVersion(\\*":\\*"| in [a-z ]+[:(] ?))\d+`)
	timePattern    = regexp.MustCompile(`20\d\d-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z`)
	addressPattern = regexp.MustCompile(`10\.96\.\d+\.\d+`)
	portPattern    = regexp.MustCompile(`odePort":(3\d{4})\b`)
	tokenPattern   = regexp.MustCompile(`kube-api-access-\w{5}`)
)

// A time nearer than this to the present comes from a server's clock. The times in the samples are further away.
const clockRange = 48 * time.Hour

func (s *session) resolve(text string) string {
	return placeholderPattern.ReplaceAllStringFunc(text, func(placeholder string) string {
		if value, ok := s.actual[placeholder]; ok {
			return value
		}
		return placeholder
	})
}

// withPlaceholders replaces the values that a server chooses. With `learn`, later steps resolve to these values.
func (s *session) withPlaceholders(text string, learn bool) string {
	hide := func(placeholder, value string) string {
		if learn {
			s.actual[placeholder] = value
		}
		return placeholder
	}
	replace := func(pattern *regexp.Regexp, placeholder string) {
		text = pattern.ReplaceAllStringFunc(text, func(value string) string {
			parsed, err := time.Parse(time.RFC3339, value)
			if strings.Contains(s.requested, value) || err == nil && time.Since(parsed).Abs() > clockRange {
				return value
			}
			return hide(placeholder, value)
		})
	}
	text = strings.ReplaceAll(text, s.name, "$name")
	for _, span := range slices.Backward(uidTailPattern.FindAllStringIndex(text, -1)) {
		start := max(span[0]-len("01234567"), 0)
		text = text[:start] + hide("$uid", text[start:span[1]]) + text[span[1]:]
	}
	replace(timePattern, "$time")
	replace(addressPattern, "$address")
	replace(tokenPattern, "$token")
	text = versionPattern.ReplaceAllString(text, "${1}$$version")
	ports := 0
	return portPattern.ReplaceAllStringFunc(text, func(member string) string {
		name, port, _ := strings.Cut(member, ":")
		if ports++; strings.Contains(s.requested, port) {
			return member
		}
		return name + ":" + hide(fmt.Sprintf(`"$port%d"`, ports), port)
	})
}

func (s *session) normalize(text string, learn bool) json.RawMessage {
	document := decode([]byte(text))
	if learn {
		s.actual["$version"] = textAt(document, "metadata", "resourceVersion")
	}
	// Encoded again, so that both servers' members are in the same order.
	return json.RawMessage(s.withPlaceholders(encode(document), learn))
}
