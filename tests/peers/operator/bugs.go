package main

import (
	"flag"
	"fmt"
	"slices"
)

// Each of these mistakes does no harm while requests succeed, caches are current and the process keeps running.
const (
	// The previous host is kept in memory. A crash during a change of the host leaks the old route.
	rememberedHost = "remembered-host"
	// The token has a generated name. If the response to its creation is lost, the retry creates a second one.
	generatedName = "generated-name"
	// The clean-up fails if the route is gone. If it is interrupted after the deletion, the finalizer stays.
	strictCleanup = "strict-cleanup"
	// A key that exists but is not in the cache counts as a leftover. With a stale cache the key in use is deleted.
	trustedCache = "trusted-cache"
	// The status counts a recovery, but keeps the error. After one 500, each write of the count causes the next.
	stickyError = "sticky-error"
	// A conflict counts as a success. The Deployment then keeps the previous image.
	ignoredConflict = "ignored-conflict"
)

// bug is the planted mistake, or empty.
var bug string

func init() {
	bugs := []string{rememberedHost, generatedName, strictCleanup, trustedCache, stickyError, ignoredConflict}
	flag.Func("bug", fmt.Sprint("plant one of ", bugs), func(name string) error {
		if !slices.Contains(bugs, name) {
			return fmt.Errorf("choose one of %v", bugs)
		}
		bug = name
		return nil
	})
}
