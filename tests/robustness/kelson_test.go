package robustness

// Runs etcd's robustness scenarios on Kelson. `robustness.sh` adds these files to etcd's package, whose traffic,
// failpoints, model and validator stay unchanged. Only the committed requests come from Kelson's log.

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/scenarios"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
)

var runs = flag.Int("runs", 28, "number of runs; 28 cover each traffic with each failpoint")

// The failpoints that need no instrumented program.
var failpoints = []failpoint.Failpoint{
	failpoint.KillFailpoint, failpoint.BlackholePeerNetwork, failpoint.BlackholeUntilSnapshot,
	failpoint.DelayPeerNetwork, failpoint.DropPeerNetwork, failpoint.MemberReplace,
}

// combinations returns each scenario with each failpoint for its size. Timeouts and snapshot counts are random.
func combinations(t *testing.T) (all []scenarios.TestScenario) {
	for at, point := range failpoints {
		for _, scenario := range scenarios.Exploratory(t) {
			if scenario.Cluster.ClusterSize == 1 && at > 0 {
				continue
			}
			scenario.Failpoint, scenario.Cluster.GoFailEnabled = point, false
			if point == failpoint.BlackholeUntilSnapshot {
				scenario.Cluster.ServerConfig.SnapshotCount = 50
				scenario.Cluster.ServerConfig.SnapshotCatchUpEntries = 100
			}
			all = append(all, scenario)
		}
	}
	return all
}

// recording is what the clients saw in one run, and what the members committed.
type recording struct {
	logger    *zap.Logger
	config    validate.Config
	clients   []report.ClientReport
	committed []model.EtcdRequest
}

// record runs a scenario on a new cluster. `check` is called before the cluster is removed. If it fails, the data and
// the reports are kept in RESULTS_DIR.
func record(t *testing.T, scenario scenarios.TestScenario, check func(recording)) {
	logger := zaptest.NewLogger(t)
	scenario.Cluster.Logger = logger
	cluster, err := e2e.NewEtcdProcessCluster(t.Context(), t, e2e.WithConfig(&scenario.Cluster))
	require.NoError(t, err)
	defer func() {
		forcestopCluster(cluster)
		// The proxy of a member that does not run is left open, and would keep its port from all later runs.
		for _, member := range cluster.Procs {
			if proxy := member.PeerProxy(); proxy != nil {
				proxy.Close()
			}
		}
	}()
	require.NoError(t, failpoint.Validate(cluster, scenario.Failpoint, scenario.Profile))
	isUnique := scenario.Traffic.ExpectUniqueRevision()
	detail := &report.TrafficDetail{ExpectUniqueRevision: isUnique}
	saved, err := report.NewTestReport(logger, testResultsDirectory(t), report.ServerDataPaths(cluster), detail)
	require.NoError(t, err)
	defer func() {
		if t.Failed() {
			showLogs(t, cluster)
		}
		require.NoError(t, saved.Finalize(t.Failed(), false))
	}()

	following, stop := context.WithCancel(t.Context())
	defer stop()
	logs := make(chan []*memberLog, 1)
	go func() { logs <- follow(following, cluster) }()
	clients := runScenario(t.Context(), t, scenario, logger, cluster)
	saved.SetClientReports(clients)
	stop()
	batches, err := committedBatches(<-logs)
	require.NoError(t, err)
	check(recording{logger, validate.Config{ExpectRevisionUnique: isUnique}, clients, requestsOf(batches)})
}

// showLogs adds the output of the members to that of the test.
func showLogs(t *testing.T, cluster *e2e.EtcdProcessCluster) {
	for _, member := range cluster.Procs {
		// The report needs a directory also of a member that was removed.
		require.NoError(t, os.MkdirAll(member.Config().DataDirPath, 0o700))
		if member.IsRunning() {
			t.Logf("output of %s:\n%s", member.Config().Name, strings.Join(member.Logs().Lines(), ""))
		}
	}
}

// follow reads the logs of all members until the context ends.
func follow(ctx context.Context, cluster *e2e.EtcdProcessCluster) (logs []*memberLog) {
	var dialErrors []<-chan error
	for _, member := range cluster.Procs {
		logs = append(logs, newMemberLog(member.Config().DataDirPath))
		if proxy := member.PeerProxy(); proxy != nil {
			dialErrors = append(dialErrors, proxy.Error())
		}
	}
	for ticks := time.Tick(20 * time.Millisecond); ; <-ticks {
		isLast := ctx.Err() != nil
		for _, log := range logs {
			log.poll()
		}
		// A proxy stops accepting connections when 16 of its errors are unread.
		for _, errors := range dialErrors {
			for len(errors) > 0 {
				<-errors
			}
		}
		if isLast {
			return logs
		}
	}
}

func (r recording) validate() validate.RobustnessResult {
	return validate.ValidateAndReturnVisualize(r.logger, r.config, r.clients, r.committed, 5*time.Minute)
}

// watchResponses returns the responses with events.
func (r recording) watchResponses() (found []*model.WatchResponse) {
	for _, client := range r.clients {
		for _, watch := range client.Watch {
			for at := range watch.Responses {
				if len(watch.Responses[at].Events) > 0 {
					found = append(found, &watch.Responses[at])
				}
			}
		}
	}
	return found
}

// oldReads returns the successful responses to reads of an earlier revision.
func (r recording) oldReads() (found []*model.RangeResponse) {
	for _, client := range r.clients {
		for _, operation := range client.KeyValue {
			request, response := operation.Input.(model.EtcdRequest), operation.Output.(model.MaybeEtcdResponse)
			// A read of the current revision is part of the check for linearizability instead.
			if response.Range != nil && request.Range.Revision != 0 && request.Range.Revision < response.Revision {
				found = append(found, response.Range)
			}
		}
	}
	return found
}

func TestKelsonIsRobust(t *testing.T) {
	testRunner.BeforeTest(t)
	var all []scenarios.TestScenario
	for len(all) < *runs {
		all = append(all, combinations(t)...)
	}
	for number, scenario := range all[:*runs] {
		name := fmt.Sprintf("%d/%s/%s", number+1, scenario.Name, scenario.Failpoint.Name())
		var counts string
		hasPassed := t.Run(name, func(t *testing.T) {
			record(t, scenario, func(run recording) {
				result := run.validate()
				require.NoError(t, result.Error())
				// The validator skips these two without a word if it gets no committed requests.
				require.Equal(t, validate.Success, result.Watch.Status)
				require.Equal(t, validate.Success, result.Serializable.Status)
				watches, reads := len(run.watchResponses()), len(run.oldReads())
				require.NotZero(t, watches)
				counts = fmt.Sprintf("%d commands, %d watch responses, %d old reads", len(run.committed), watches, reads)
			})
		})
		fmt.Printf("robustness: %s %s %s\n", map[bool]string{true: "ok", false: "FAILED"}[hasPassed], name, counts)
	}
}

// plantedWrite is a write that no recorded client makes.
type plantedWrite struct{ failpoint.Failpoint }

func (plantedWrite) Inject(
	ctx context.Context, _ *testing.T, _ *zap.Logger, cluster *e2e.EtcdProcessCluster, _ time.Time, _ identity.Provider,
) ([]report.ClientReport, error) {
	client, err := clientv3.New(clientv3.Config{Endpoints: cluster.EndpointsGRPC(), Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	defer client.Close()
	_, err = client.Put(ctx, "key0", "planted")
	return nil, err
}

func TestKelsonDriverFindsPlantedFaults(t *testing.T) {
	testRunner.BeforeTest(t)
	// One member, with traffic that has old reads.
	scenario := combinations(t)[1]
	record(t, scenario, func(run recording) {
		require.NoError(t, run.validate().Error())

		event := &run.watchResponses()[0].Events[0]
		event.Key += "planted"
		require.Equal(t, validate.Failure, run.validate().Watch.Status)
		fmt.Println("robustness: found a planted event of a watch")

		reads := slices.DeleteFunc(run.oldReads(), func(read *model.RangeResponse) bool { return len(read.KVs) == 0 })
		reads[0].KVs[0].Value = model.ToValueOrHash("planted")
		require.Equal(t, validate.Failure, run.validate().Serializable.Status)
		fmt.Println("robustness: found a planted value of an old read")
	})
	scenario = combinations(t)[1]
	scenario.Failpoint = plantedWrite{failpoint.KillFailpoint}
	record(t, scenario, func(run recording) {
		require.Equal(t, validate.Failure, run.validate().Linearization.Status)
		fmt.Println("robustness: found a planted write")
	})
}
