// Times a scheduler that is stopped between the measured intervals.

package benchmark

import (
	"bufio"
	"bytes"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/kubernetes/test/utils/client-go/ktesting"
)

const (
	// A process is idle if it uses less than a tenth of a core for this time.
	idleInterval = 40 * time.Millisecond
	// The longest wait for that, because some workloads keep a process busy.
	idleLimit = 2 * time.Second
	// The rest of a backlog is extrapolated only from at least this many bindings.
	fewestBindings = 50
)

// usage has times in seconds. They are extrapolated if fewer pods were observed than there are.
type usage struct {
	Pods         int     `json:"pods"`
	Observed     int     `json:"observed"`
	Seconds      float64 `json:"seconds"`
	SchedulerCPU float64 `json:"scheduler_cpu"`
	ServerCPU    float64 `json:"server_cpu"`
}

// add adds a multiple of the times between two readings.
func (u *usage) add(from, to usage, factor float64) {
	u.Seconds += factor * (to.Seconds - from.Seconds)
	u.SchedulerCPU += factor * (to.SchedulerCPU - from.SchedulerCPU)
	u.ServerCPU += factor * (to.ServerCPU - from.ServerCPU)
}

type stopwatch struct {
	tCtx              ktesting.TContext
	scheduler, server *os.Process
	total             usage
}

func (s *stopwatch) seconds(clock int32) float64 {
	var now unix.Timespec
	s.tCtx.ExpectNoError(unix.ClockGettime(clock, &now))
	return time.Duration(now.Nano()).Seconds()
}

// cpu reads the clock that clock_getcpuclockid(3) returns. /proc has a resolution of only 10 ms.
func (s *stopwatch) cpu(process *os.Process) float64 {
	return s.seconds(int32(^process.Pid<<3 | 2))
}

func (s *stopwatch) read() usage {
	return usage{Seconds: s.seconds(unix.CLOCK_MONOTONIC), SchedulerCPU: s.cpu(s.scheduler), ServerCPU: s.cpu(s.server)}
}

func (s *stopwatch) signal(signal syscall.Signal) {
	s.tCtx.ExpectNoError(s.scheduler.Signal(signal))
}

func (s *stopwatch) awaitIdle(process *os.Process) {
	for range idleLimit / idleInterval {
		before := s.cpu(process)
		time.Sleep(idleInterval)
		if s.cpu(process)-before < idleInterval.Seconds()/10 {
			return
		}
	}
}

// time lets the scheduler run until a function returns.
func (s *stopwatch) time(wait func()) {
	runtime.GC()
	s.awaitIdle(s.server)
	s.tCtx.Log("the clock starts")
	began := s.read()
	s.signal(syscall.SIGCONT)
	wait()
	s.total.add(began, s.read(), 1)
	s.signal(syscall.SIGSTOP)
}

// timeBindings lets the scheduler run until it has bound a number of pods in a namespace. After `limit` seconds the
// rest is extrapolated from the later half of the bindings, so that the time for reading the backlog counts only once.
func (s *stopwatch) timeBindings(namespace string, count int, limit float64) {
	core := s.tCtx.Client().CoreV1()
	list, err := core.Pods(namespace).List(s.tCtx, metav1.ListOptions{Limit: 1})
	s.tCtx.ExpectNoError(err)
	// A pod enters this watch with its binding. The events are counted without decoding them.
	stream, err := core.RESTClient().Get().Namespace(namespace).Resource("pods").SetHeader("Accept", "application/json").
		Param("watch", "true").Param("fieldSelector", "spec.nodeName!=").Param("resourceVersion", list.ResourceVersion).
		Stream(s.tCtx)
	s.tCtx.ExpectNoError(err)
	var bound atomic.Int64
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		lines := bufio.NewScanner(stream)
		lines.Buffer(make([]byte, 1<<20), 1<<24)
		for int(bound.Load()) < count && lines.Scan() {
			if bytes.HasPrefix(lines.Bytes(), []byte(`{"type":"ADDED"`)) {
				bound.Add(1)
			}
		}
	}()

	s.total.Pods = count
	s.time(func() {
		readings := []usage{s.read()}
		middle := 0
		for {
			select {
			case <-ended:
				if s.total.Observed = int(bound.Load()); s.total.Observed < count {
					s.tCtx.Fatalf("the watch ended after %d of %d bindings", s.total.Observed, count)
				}
				return
			case <-time.After(50 * time.Millisecond):
			}
			now := s.read()
			now.Observed = int(bound.Load())
			if readings = append(readings, now); len(readings)%20 == 0 {
				s.tCtx.Logf("%d of %d pods are bound", now.Observed, count)
			}
			for readings[middle+1].Observed < now.Observed/2 {
				middle++
			}
			half := readings[middle]
			// A scheduler that has stalled gets no estimate.
			advances := now.Observed > readings[len(readings)-2].Observed
			if limit > 0 && now.Seconds-readings[0].Seconds >= limit && half.Observed >= fewestBindings && advances {
				s.total.Observed = now.Observed
				s.total.add(half, now, float64(count-now.Observed)/float64(now.Observed-half.Observed))
				return
			}
		}
	})
}
