// etcd's robustness tests: its traffic, faults, model and limits. etcd's own driver needs a server that was built with
// gofail and reads etcd's log files, so this one takes its place. harness/upstream runs it.
package upstream

import (
	"encoding/hex"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.etcd.io/raft/v3/raftpb"
)

const (
	calm            = 2 * time.Second // of traffic before and after the fault
	validationLimit = 5 * time.Minute
)

var workloads = []struct {
	name    string
	traffic traffic.Traffic
	rate    *traffic.KeyValue
}{
	{"Put", traffic.EtcdPut, &traffic.KeyValueHigh},
	{"Leases", traffic.EtcdPutDeleteLease, &traffic.KeyValueMedium},
	{"Kubernetes", traffic.Kubernetes, &traffic.KeyValueHigh},
	{"CreateDelete", traffic.KubernetesCreateDelete, &traffic.KeyValueMedium},
}

func TestMain(m *testing.M) {
	e2e.InitFlags()
	os.Exit(m.Run())
}

func TestKillOfTheOnlyMember(t *testing.T) { underEachWorkload(t, 1, failpoint.KillFailpoint) }
func TestKill(t *testing.T)                { underEachWorkload(t, 3, failpoint.KillFailpoint) }
func TestBlackhole(t *testing.T)           { underEachWorkload(t, 3, failpoint.BlackholePeerNetwork) }
func TestBlackholeUntilSnapshot(t *testing.T) {
	underEachWorkload(t, 3, failpoint.BlackholeUntilSnapshot)
}
func TestDelay(t *testing.T)   { underEachWorkload(t, 3, failpoint.DelayPeerNetwork) }
func TestDrop(t *testing.T)    { underEachWorkload(t, 3, failpoint.DropPeerNetwork) }
func TestReplace(t *testing.T) { underEachWorkload(t, 3, failpoint.MemberReplace) }

func underEachWorkload(t *testing.T, members int, fault failpoint.Failpoint) {
	for _, workload := range workloads {
		t.Run(workload.name, func(t *testing.T) {
			cluster, err := e2e.NewEtcdProcessCluster(t.Context(), t,
				e2e.WithClusterSize(members), e2e.WithIsPeerTLS(members > 1), e2e.WithPeerProxy(members > 1),
				e2e.WithSnapshotCount(50), e2e.WithSnapshotCatchUpEntries(100), e2e.WithCompactionBatchLimit(10),
				e2e.WithWatchProcessNotifyInterval(100*time.Millisecond))
			require.NoError(t, err)
			defer cluster.ConcurrentStop()

			profile := traffic.Profile{KeyValue: workload.rate, Watch: &traffic.WatchDefault, Compaction: &traffic.CompactionDefault}
			histories := record(t, cluster, workload.traffic, profile, fault)
			require.NoError(t, client.CheckEndOfTestHashKV(t.Context(), cluster))
			require.NoError(t, cluster.ConcurrentStop())

			rules := validate.Config{ExpectRevisionUnique: workload.traffic.ExpectUniqueRevision()}
			result := validate.ValidateAndReturnVisualize(zaptest.NewLogger(t), rules, histories, loggedRequests(t, cluster), validationLimit)
			require.NoError(t, result.Error())
		})
	}
}

// record runs the traffic and a watcher on each member around one fault, and returns the histories of all clients.
func record(t *testing.T, cluster *e2e.EtcdProcessCluster, load traffic.Traffic, profile traffic.Profile, fault failpoint.Failpoint) []report.ClientReport {
	logger, ctx, start, ids := zaptest.NewLogger(t), t.Context(), time.Now(), identity.NewIDProvider()
	writers, watchers := client.NewSet(ids, start), client.NewSet(ids, start)
	defer writers.Close()
	defer watchers.Close()
	injected, lastRevision := make(chan report.FailpointInjection, 1), make(chan int64, 1)
	var ofFault []report.ClientReport
	var group sync.WaitGroup
	group.Go(func() {
		defer close(injected)
		time.Sleep(calm)
		done, err := failpoint.Inject(ctx, t, logger, cluster, fault, start, ids)
		if err != nil {
			t.Error(err)
			return
		}
		time.Sleep(calm)
		ofFault = done.Client
		injected <- done.FailpointInjection
	})
	group.Go(func() {
		defer close(lastRevision)
		lastRevision <- report.OperationsMaxRevision(traffic.SimulateTraffic(ctx, t, logger, cluster, profile, load, injected, writers))
	})
	group.Go(func() {
		all := client.CollectClusterWatchEventsParam{Lg: logger, Endpoints: cluster.EndpointsGRPC(), MaxRevisionChan: lastRevision, ClientSet: watchers}
		if err := client.CollectClusterWatchEvents(ctx, all); err != nil {
			t.Error(err)
		}
	})
	group.Wait()
	return slices.Concat(writers.Reports(), watchers.Reports(), ofFault)
}

// loggedRequests returns the changes in the members' logs. Only a log in etcd's format leads to etcd's model of them.
func loggedRequests(t *testing.T, cluster *e2e.EtcdProcessCluster) []model.EtcdRequest {
	export := exec.Command(os.Getenv("PYTHON"), "-m", "harness.upstream.logged_requests")
	export.Dir, export.Stderr = os.Getenv("CHECKOUT"), os.Stderr
	for _, member := range cluster.Procs {
		export.Args = append(export.Args, member.Config().DataDirPath)
	}
	lines, err := export.Output()
	require.NoError(t, err)

	var entries []*raftpb.Entry
	for line := range strings.Lines(string(lines)) {
		entries = append(entries, &raftpb.Entry{Term: new(uint64(1)), Index: new(uint64(len(entries) + 1)), Data: raftRequest(t, line)})
	}
	directory := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(directory, "member"), 0o700))
	log, err := wal.Create(zap.NewNop(), filepath.Join(directory, "member", "wal"), nil)
	require.NoError(t, err)
	require.NoError(t, log.Save(&raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(len(entries)))}, entries))
	require.NoError(t, log.Close())

	requests, err := report.PersistedRequests(zaptest.NewLogger(t), []string{directory})
	require.NoError(t, err)
	require.NotEmpty(t, requests, "without requests, the validation skips watches and old revisions")
	return requests
}

// raftRequest encodes one line of the export as the content of an entry of etcd's log.
func raftRequest(t *testing.T, line string) []byte {
	name, digits, _ := strings.Cut(strings.TrimSpace(line), " ")
	body, err := hex.DecodeString(digits)
	require.NoError(t, err)
	request := (&pb.InternalRaftRequest{}).ProtoReflect()
	field := request.Descriptor().Fields().ByName(protoreflect.Name(name))
	require.NoError(t, proto.Unmarshal(body, request.Mutable(field).Message().Interface()))
	data, err := proto.Marshal(request.Interface())
	require.NoError(t, err)
	return data
}
