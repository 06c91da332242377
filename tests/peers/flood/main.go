// Command flood sends one request again and again, and prints how many responses had each status, as JSON.
// Without -rate, a few workers each wait for their response, which measures what the server can handle.
// Each {unique} in the body then becomes a word that is new for each request. With -rate, requests start on time, unless
// the server's limits of HTTP/2 hold them back.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	workers     = 16
	connections = 8
)

var (
	url      = flag.String("url", "", "URL of the request")
	body     = flag.String("body", "", "JSON to send with POST; without it the method is GET")
	token    = flag.String("token", "", "bearer token")
	rate     = flag.Float64("rate", 0, "requests per second")
	limit    = flag.Int64("limit", 0, "number of requests after which the workers stop")
	duration = flag.Duration("duration", time.Second, "time after which all requests are cancelled")
)

func method() string {
	if *body == "" {
		return http.MethodGet
	}
	return http.MethodPost
}

// send returns the status of the response, "cancelled" or "failed".
func send(ctx context.Context, client *http.Client) string {
	content := strings.ReplaceAll(*body, "{unique}", fmt.Sprintf("%016x", rand.Uint64()))
	request, err := http.NewRequestWithContext(ctx, method(), *url, strings.NewReader(content))
	check(err)
	request.Header.Set("Authorization", "Bearer "+*token)
	request.Header.Set("Content-Type", "application/json")
	response, err := client.Do(request)
	if err == nil {
		_, err = io.Copy(io.Discard, response.Body)
		response.Body.Close()
	}
	switch {
	case err == nil:
		return strconv.Itoa(response.StatusCode)
	case ctx.Err() != nil:
		return "cancelled"
	}
	return "failed"
}

func sendFromWorkers() map[string]int {
	clients := make([]*http.Client, connections)
	for index := range clients {
		// The server of the test signs its own certificate.
		config := &tls.Config{InsecureSkipVerify: true}
		clients[index] = &http.Client{Transport: &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true}}
	}
	var (
		lock    sync.Mutex
		running sync.WaitGroup
		begun   atomic.Int64
		counts  = map[string]int{}
	)
	ctx, cancel := context.WithTimeout(context.Background(), *duration)
	defer cancel()
	for index := range workers {
		running.Go(func() {
			for ctx.Err() == nil && (*limit == 0 || begun.Add(1) <= *limit) {
				outcome := send(ctx, clients[index%connections])
				lock.Lock()
				counts[outcome]++
				lock.Unlock()
			}
		})
	}
	running.Wait()
	return counts
}

func main() {
	flag.Parse()
	run := sendFromWorkers
	if *rate > 0 {
		run = sendAtRate
	}
	check(json.NewEncoder(os.Stdout).Encode(run()))
}
