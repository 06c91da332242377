package main

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// difference is one way in which Kelson's outcome of a step differs from the reference.
type difference struct {
	// Equal for differences that probably have one cause. The first word is the class: code, stored, null,
	// response, written, message or warning.
	signature string
	// What each server returned.
	reference, kelson string
}

// Most differences that one comparison of two documents reports.
const maxPlaces = 3

var (
	// Parts of messages and paths that vary between cases with one cause.
	variablePattern = regexp.MustCompile(`"(\\.|[^"\\])*"|\{.*\}|\[[^\]]*\]|-?\b\d+\b`)
	conflictPattern = regexp.MustCompile(`^\..*: conflict with`)
	templatePattern = regexp.MustCompile(`(spec\.jobTemplate\.)?(spec\.)?template\.`)
	subjectPattern  = regexp.MustCompile(`[\w.]+ "\$name"|\w+ in version "\w+" cannot be handled as a \w+`)
)

func generalize(text string) string {
	text = conflictPattern.ReplaceAllString(text, "FIELD: conflict with")
	text = variablePattern.ReplaceAllString(subjectPattern.ReplaceAllString(text, "OBJECT"), "_")
	text = strings.Join(strings.Fields(templatePattern.ReplaceAllString(text, "")), " ")
	return strings.TrimSpace(strings.ToValidUTF8(text[:min(len(text), 110)], ""))
}

// messages returns the sorted causes of a refusal, or else its message. kube-apiserver has no fixed order for causes.
func messages(status any) (found []string) {
	for _, cause := range listAt(status, "details", "causes") {
		found = append(found, textAt(cause, "field")+": "+textAt(cause, "message"))
	}
	if found == nil {
		return []string{textAt(status, "message")}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// firstUnshared describes the first text that only one side has; it is empty if there is none.
func firstUnshared(reference, kelson []string) string {
	for _, text := range reference {
		if !slices.Contains(kelson, text) {
			return "lacks " + generalize(text)
		}
	}
	for _, text := range kelson {
		if !slices.Contains(reference, text) {
			return "adds " + generalize(text)
		}
	}
	return ""
}

// withKeyedManagers turns managedFields into a map. Their order depends on the second in which each was written.
func withKeyedManagers(document any) any {
	entries := listAt(document, "metadata", "managedFields")
	if entries == nil {
		return document
	}
	keyed := object{}
	for _, entry := range entries {
		keyed[entryName(entry)] = entry
	}
	return with(document, keyed, "metadata", "managedFields")
}

// unequalPlaces appends the deepest places at which two documents differ, until there are `limit`.
func unequalPlaces(found []difference, limit int, place string, reference, kelson any) []difference {
	if len(found) >= limit || reflect.DeepEqual(reference, kelson) {
		return found
	}
	if left, right := objectAt(reference), objectAt(kelson); left != nil && right != nil {
		all := slices.Concat(names(left), names(right))
		slices.Sort(all)
		for _, name := range slices.Compact(all) {
			a, inLeft := left[name]
			b, inRight := right[name]
			below := strings.TrimPrefix(place+"."+name, ".")
			switch {
			case inLeft && inRight:
				found = unequalPlaces(found, limit, below, a, b)
			case len(found) >= limit:
			case inLeft:
				found = append(found, difference{"lacks " + below, below + " = " + encode(a), "absent"})
			default:
				found = append(found, difference{"adds " + below, "absent", below + " = " + encode(b)})
			}
		}
		return found
	}
	if left, right := listAt(reference), listAt(kelson); len(left) > 0 && len(left) == len(right) {
		for i := range left {
			found = unequalPlaces(found, limit, fmt.Sprintf("%s[%d]", place, i), left[i], right[i])
		}
		return found
	}
	if a, b := encode(reference), encode(kelson); a != b {
		found = append(found, difference{"changes " + place, place + " = " + a, place + " = " + b})
	}
	return found
}

// compareDocuments looks at managedFields only if all else is equal, because they repeat every other difference.
func compareDocuments(reference, kelson any) []difference {
	if (reference == nil) != (kelson == nil) {
		return []difference{{fmt.Sprint("exists: ", kelson != nil), encode(reference), encode(kelson)}}
	}
	managers := path{"metadata", "managedFields"}
	found := unequalPlaces(nil, maxPlaces, "", without(reference, managers...), without(kelson, managers...))
	if found != nil || reflect.DeepEqual(reference, kelson) {
		return found
	}
	if found = unequalOwners(reference, kelson); found == nil {
		found = unequalPlaces(nil, maxPlaces, "", withKeyedManagers(reference), withKeyedManagers(kelson))
	}
	return found
}

// withoutNulls removes the members that are null. In a built-in kind they mean the same as absent ones.
func withoutNulls(document any) any {
	switch document := document.(type) {
	case object:
		kept := make(object, len(document))
		for name, member := range document {
			if member != nil {
				kept[name] = withoutNulls(member)
			}
		}
		return kept
	case []any:
		kept := make([]any, len(document))
		for i, item := range document {
			kept[i] = withoutNulls(item)
		}
		return kept
	}
	return document
}

func (o observation) summary() string {
	if o.succeeded() {
		return fmt.Sprint(o.Code)
	}
	return fmt.Sprint(o.Code, " ", textAt(o.answer, "reason"), " ", strings.Join(messages(o.answer), " | "))
}

var isEmptyMetadata = regexp.MustCompile(`^metadata\.\w+ = (null|\{\}|\[\])$`)

// compare returns the differences of one step, and whether the two servers now hold different objects.
func (c *comparison) compare(s step, before any, reference, kelson observation) (found []difference, diverged bool) {
	family := "built-in"
	if s.Resource.custom() {
		family = "custom"
	}
	request := strings.TrimSuffix(string(s.Verb)+"/"+s.Subresource, "/")
	add := func(class, detail, left, right string) {
		if class != "null" && class != "message" && class != "warning" {
			detail += circumstances(s, before, reference)
		}
		found = append(found, difference{class + " " + family + " " + detail, left, right})
	}
	addPlaces := func(class string, places []difference) {
		for _, place := range places {
			detail := generalize(place.signature)
			if class != "null" {
				detail += " of " + s.Resource.Kind + " after " + request
			}
			if class == "stored" && !reference.succeeded() {
				detail += " (refused)"
			}
			if s.Verb != apply && keepsOwnersOfEqualList(place, before, reference.answer) {
				detail += " (equal list)"
			}
			if class == "response" && s.Resource.custom() && isEmptyMetadata.MatchString(place.reference) {
				detail += " (empty value)"
			}
			add(class, detail, place.reference, place.kelson)
		}
	}
	stored := compareDocuments(reference.stored, kelson.stored)
	if !s.Resource.custom() {
		reference.answer, kelson.answer = withoutNulls(reference.answer), withoutNulls(kelson.answer)
		if exact := stored; exact != nil {
			stored = compareDocuments(withoutNulls(reference.stored), withoutNulls(kelson.stored))
			if stored == nil {
				addPlaces("null", exact)
			}
		}
	}
	refused := !reference.succeeded()
	switch {
	case reference.Code != kelson.Code || refused && at(reference.answer, "reason") != at(kelson.answer, "reason"):
		detail := request
		if refused {
			detail = generalize(messages(reference.answer)[0])
		} else if !kelson.succeeded() {
			detail = generalize(messages(kelson.answer)[0])
		}
		add("code", fmt.Sprintf("%d for %d: %s", kelson.Code, reference.Code, detail), reference.summary(), kelson.summary())
		return found, stored != nil
	case stored != nil:
		addPlaces("stored", stored)
	case refused:
		c.counts.Refusals++
		if detail := firstUnshared(messages(reference.answer), messages(kelson.answer)); detail != "" {
			c.counts.OtherMessages++
			add("message", detail, reference.summary(), kelson.summary())
		}
	case reference.Written != kelson.Written:
		add("written", fmt.Sprint(kelson.Written, " for ", s.Resource.Kind, " after ", request),
			fmt.Sprint("new version: ", reference.Written), fmt.Sprint("new version: ", kelson.Written))
	default:
		addPlaces("response", compareDocuments(reference.answer, kelson.answer))
	}
	if len(reference.Warnings)+len(kelson.Warnings) > 0 {
		c.counts.Warned++
	}
	if detail := firstUnshared(warningTexts(reference), warningTexts(kelson)); detail != "" {
		c.counts.OtherWarnings++
		add("warning", detail, strings.Join(warningTexts(reference), " | "), strings.Join(warningTexts(kelson), " | "))
	}
	return found, stored != nil
}

// warningTexts returns the texts of headers in the form `299 - "TEXT"`.
func warningTexts(o observation) (texts []string) {
	for _, header := range o.Warnings {
		text := strings.TrimSuffix(strings.TrimPrefix(header, `299 - "`), `"`)
		texts = append(texts, strings.ReplaceAll(text, `\"`, `"`))
	}
	return texts
}
