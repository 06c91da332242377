package auth

import (
	"fmt"
	"maps"
	"regexp"
	"strconv"
)

// A test cannot reset the counters of another process, so it subtracts their earlier values.
var latestCounts, countsAtReset = map[string]int{}, map[string]int{}

var authorizationCounter = regexp.MustCompile(
	`(?m)^(apiserver_authorization_(?:decisions|match_condition|webhook)\w*_(?:total|count)\{.*\}) (\d+)$`)

// resetCounters makes the values that were read last count as zero.
func resetCounters() {
	countsAtReset = maps.Clone(latestCounts)
}

// sinceReset returns metrics as they would be after a real reset, which removes the series.
func sinceReset(metrics []byte) []byte {
	return authorizationCounter.ReplaceAllFunc(metrics, func(line []byte) []byte {
		parts := authorizationCounter.FindStringSubmatch(string(line))
		series := parts[1]
		latestCounts[series], _ = strconv.Atoi(parts[2])
		if added := latestCounts[series] - countsAtReset[series]; added > 0 {
			return fmt.Appendf(nil, "%s %d", series, added)
		}
		return nil
	})
}
