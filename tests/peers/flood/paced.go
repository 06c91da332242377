package main

// Requests at a fixed rate are written as HTTP/2 frames. net/http takes over 100 µs of CPU time for each, so that at
// 8,000 per second it falls behind, stops reading responses, and opens thousands of connections.

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"log"
	"math"
	neturl "net/url"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const (
	// kube-apiserver allows 100 streams on each. Together they must exceed the requests that it lets wait and run.
	pacedConnections = 32
	// HTTP/2's defaults for windows and frames, in bytes.
	defaultWindow = 65535
	frameSize     = 16384
	// Responses never wait for the window: half of it is returned when it is used.
	receiveWindow = 1 << 30
)

// pacedConnection has one goroutine that reads and one that writes, so a full socket never stops the other.
type pacedConnection struct {
	framer *http2.Framer
	output *bufio.Writer

	lock    sync.Mutex
	changed *sync.Cond
	// Requests whose time has come, and that are not yet written.
	due int
	// The status of each open stream, which is empty until the response begins.
	open       map[uint32]string
	maxStreams int
	// Bytes of bodies that the server accepts on the connection and on a new stream.
	window, streamWindow int
	// Frames that the reader asks the writer to send.
	replies []func() error
	counts  map[string]int
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func dialPaced(target *neturl.URL) *pacedConnection {
	// The server of the test signs its own certificate.
	socket, err := tls.Dial("tcp", target.Host, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	check(err)
	c := &pacedConnection{
		output: bufio.NewWriterSize(socket, 4*frameSize), open: map[uint32]string{}, counts: map[string]int{},
		window: defaultWindow, streamWindow: defaultWindow,
	}
	c.changed = sync.NewCond(&c.lock)
	c.framer = http2.NewFramer(c.output, socket)
	c.framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	_, err = c.output.WriteString(http2.ClientPreface)
	check(err)
	check(c.framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: receiveWindow}))
	check(c.framer.WriteWindowUpdate(0, receiveWindow))
	go c.read()
	go c.write(target)
	return c
}

func (c *pacedConnection) read() {
	for unacknowledged := uint32(0); ; {
		frame, err := c.framer.ReadFrame()
		check(err)
		c.lock.Lock()
		if data, ok := frame.(*http2.DataFrame); ok {
			if unacknowledged += data.Length; unacknowledged > receiveWindow/2 {
				used := unacknowledged
				c.replies = append(c.replies, func() error { return c.framer.WriteWindowUpdate(0, used) })
				unacknowledged = 0
			}
		}
		c.receive(frame)
		if len(c.replies) > 0 || c.canStart() {
			c.changed.Signal()
		}
		c.lock.Unlock()
	}
}

func (c *pacedConnection) receive(frame http2.Frame) {
	stream, hasEnded := frame.Header().StreamID, false
	switch frame := frame.(type) {
	case *http2.SettingsFrame:
		if frame.IsAck() {
			return
		}
		if value, ok := frame.Value(http2.SettingMaxConcurrentStreams); ok {
			c.maxStreams = int(value)
		} else if c.maxStreams == 0 {
			c.maxStreams = math.MaxInt
		}
		if value, ok := frame.Value(http2.SettingInitialWindowSize); ok {
			c.streamWindow = int(value)
		}
		c.replies = append(c.replies, c.framer.WriteSettingsAck)
	case *http2.PingFrame:
		data := frame.Data
		c.replies = append(c.replies, func() error { return c.framer.WritePing(true, data) })
	case *http2.WindowUpdateFrame:
		if stream == 0 {
			c.window += int(frame.Increment)
		}
	case *http2.MetaHeadersFrame:
		c.open[stream], hasEnded = frame.PseudoValue("status"), frame.StreamEnded()
	case *http2.DataFrame:
		hasEnded = frame.StreamEnded()
	case *http2.RSTStreamFrame:
		// A server may also reset a stream after its response.
		if _, hasEnded = c.open[stream]; hasEnded {
			c.open[stream] = "failed"
		}
	case *http2.GoAwayFrame:
		log.Fatalf("the server closes a connection: %v", frame.ErrCode)
	}
	if hasEnded {
		c.counts[c.open[stream]]++
		delete(c.open, stream)
	}
}

// canStart is false until the server's settings have arrived.
func (c *pacedConnection) canStart() bool {
	return c.due > 0 && len(c.open) < c.maxStreams && c.window >= len(*body)
}

func (c *pacedConnection) write(target *neturl.URL) {
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	fields := []hpack.HeaderField{
		{Name: ":method", Value: method()},
		{Name: ":scheme", Value: "https"},
		{Name: ":authority", Value: target.Host},
		{Name: ":path", Value: target.RequestURI()},
		{Name: "authorization", Value: "Bearer " + *token},
		{Name: "content-type", Value: "application/json"},
		// Go's clients ask for it, and so do the workers that measure the capacity.
		{Name: "accept-encoding", Value: "gzip"},
	}
	content := []byte(*body)
	for stream := uint32(1); ; {
		check(c.output.Flush())
		c.lock.Lock()
		for len(c.replies) == 0 && !c.canStart() {
			c.changed.Wait()
		}
		replies, starts := c.replies, c.canStart()
		c.replies = nil
		if starts {
			if len(content) > c.streamWindow {
				log.Fatalf("with -rate, the body must fit the server's window of %d bytes", c.streamWindow)
			}
			c.due--
			c.window -= len(content)
			c.open[stream] = ""
		}
		c.lock.Unlock()

		for _, reply := range replies {
			check(reply())
		}
		if !starts {
			continue
		}
		block.Reset()
		for _, field := range fields {
			check(encoder.WriteField(field))
		}
		check(c.framer.WriteHeaders(http2.HeadersFrameParam{
			StreamID: stream, BlockFragment: block.Bytes(), EndHeaders: true, EndStream: len(content) == 0,
		}))
		for rest := content; len(rest) > 0; rest = rest[min(frameSize, len(rest)):] {
			check(c.framer.WriteData(stream, len(rest) <= frameSize, rest[:min(frameSize, len(rest))]))
		}
		stream += 2
	}
}

// sendAtRate counts only requests that were written. Those without a whole response at the end are "cancelled".
func sendAtRate() map[string]int {
	target, err := neturl.Parse(*url)
	check(err)
	connections := make([]*pacedConnection, pacedConnections)
	for index := range connections {
		connections[index] = dialPaced(target)
	}
	for index, began := 0, time.Now(); time.Since(began) < *duration; index++ {
		time.Sleep(time.Until(began.Add(time.Duration(float64(index) / *rate * float64(time.Second)))))
		c := connections[index%len(connections)]
		c.lock.Lock()
		c.due++
		c.changed.Signal()
		c.lock.Unlock()
	}
	counts := map[string]int{}
	for _, c := range connections {
		// The lock is kept, so that nothing more is sent.
		c.lock.Lock()
		for outcome, count := range c.counts {
			counts[outcome] += count
		}
		counts["cancelled"] += len(c.open)
	}
	return counts
}
