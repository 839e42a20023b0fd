// Package integration stands in for etcd's package of that name, so that etcd's client tests start kvraft nodes.
// go-client.judge.ts passes the node's command, free ports and a directory in JUDGE_* variables, or else the ports of shared nodes.
package integration

import (
	"context"
	"encoding/json"
	"math/rand"
	"os"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

const (
	// RequestWaitTimeout is the deadline of every wait. It only ends tests that hang.
	RequestWaitTimeout = 90 * time.Second
	ThroughProxy       = false
	// DefaultMaxTxnOps is the limit that the tests take from etcd's embed package.
	DefaultMaxTxnOps = 128
	unwatchedKey     = "~unwatched"
)

// Generous replaces a deadline after which a test fails. etcd's own deadlines are too short for a busy machine.
func Generous(time.Duration) time.Duration { return RequestWaitTimeout }

// The tests use these two to shorten etcd's interval of ten minutes. That of kvraft is short enough already.
func GetProgressReportInterval() time.Duration { return 0 }
func SetProgressReportInterval(time.Duration)  {}

// A node takes longer to restart than etcd's members, which run inside the test. By then gRPC's default backoff has grown to seconds.
var reconnectQuickly = grpc.WithConnectParams(grpc.ConnectParams{
	Backoff:           backoff.Config{BaseDelay: 200 * time.Millisecond, Multiplier: 1, MaxDelay: 200 * time.Millisecond},
	MinConnectTimeout: RequestWaitTimeout,
})

type ClusterConfig struct {
	Size                        int
	QuotaBackendBytes           int64
	MaxRequestBytes             uint
	ClientMaxCallSendMsgSize    int
	ClientMaxCallRecvMsgSize    int
	WatchProgressNotifyInterval time.Duration
	// UseBridge has no effect, because every member has a proxy.
	UseBridge bool
}

// BeforeTest does nothing. etcd's looks for leaked goroutines in the client, which says nothing about the server.
func BeforeTest(testing.TB) {}

func NewClient(_ testing.TB, config clientv3.Config) (*clientv3.Client, error) {
	return clientv3.New(config)
}

type ClusterV3 struct {
	Members []*Member
	t       testing.TB
	config  *ClusterConfig
	clients []*clientv3.Client
}

// withoutTest stands in if a test passes nil for itself. Any other method panics, which fails that test too.
type withoutTest struct{ testing.TB }

func (withoutTest) Name() string   { return "" }
func (withoutTest) Cleanup(func()) {}

// NewClusterV3 starts the nodes and one client for each, and returns once all of them serve reads.
func NewClusterV3(t testing.TB, config *ClusterConfig) *ClusterV3 {
	if t == nil {
		t = withoutTest{}
	}
	if limit := config.MaxRequestBytes; limit != 0 && limit != 3<<19 {
		t.Fatalf("kvraft's request limit is 1.5 MiB, and cannot be set to %d", limit)
	}
	cluster := &ClusterV3{t: t, config: config}
	if shared := os.Getenv("JUDGE_SHARED"); shared != "" {
		cluster.attach(t, shared)
		defer cluster.empty(t)
	} else {
		cluster.launch(t)
	}
	for _, member := range cluster.Members {
		member.WaitOK(t)
		client, err := clientv3.New(clientv3.Config{
			Endpoints:          []string{member.GRPCURL()},
			DialOptions:        []grpc.DialOption{reconnectQuickly},
			MaxCallSendMsgSize: config.ClientMaxCallSendMsgSize,
			MaxCallRecvMsgSize: config.ClientMaxCallRecvMsgSize,
		})
		must(t, err)
		cluster.clients = append(cluster.clients, client)
		// The tests expect a client that is already connected.
		WaitClientV3(t, client)
	}
	return cluster
}

func (c *ClusterV3) launch(t testing.TB) {
	directory, err := os.MkdirTemp(os.Getenv("JUDGE_DIRECTORY"), "cluster-")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(directory) })
	for i := 0; i < c.config.Size; i++ {
		c.Members = append(c.Members, newMember(t, c, i, directory))
	}
	for _, member := range c.Members {
		member.launch(t)
	}
}

// attach uses nodes that are running already. shared is a JSON object of their ports, by the size of the cluster.
func (c *ClusterV3) attach(t testing.TB, shared string) {
	var ports map[int][]string
	must(t, json.Unmarshal([]byte(shared), &ports))
	if ports[c.config.Size] == nil {
		t.Fatalf("no shared cluster has %d nodes; remove this test from CAN_SHARE", c.config.Size)
	}
	for _, port := range ports[c.config.Size] {
		proxy, err := newProxy("127.0.0.1:" + port)
		must(t, err)
		c.Members = append(c.Members, &Member{cluster: c, etcdPort: port, proxy: proxy})
	}
}

// empty removes the keys and leases of earlier tests.
func (c *ClusterV3) empty(t testing.TB) {
	eventually(t, "the store is empty", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), RequestWaitTimeout)
		defer cancel()
		live, err := c.clients[0].Leases(ctx)
		if err != nil {
			return false
		}
		for _, lease := range live.Leases {
			c.clients[0].Revoke(ctx, lease.ID)
		}
		_, err = c.clients[0].Delete(ctx, "", clientv3.WithPrefix())
		// etcd's client resumes a new watch at the revision of its creation, so that revision must not change a key that a test watches.
		if err == nil {
			_, err = c.clients[0].Put(ctx, unwatchedKey, "")
		}
		// A new watch on any member begins after the writes that this member has answered.
		for _, client := range c.clients {
			if err == nil {
				_, err = client.Delete(ctx, unwatchedKey)
			}
		}
		return err == nil && len(live.Leases) == 0
	})
}

func (c *ClusterV3) Client(i int) *clientv3.Client { return c.clients[i] }
func (c *ClusterV3) RandClient() *clientv3.Client  { return c.clients[rand.Intn(len(c.clients))] }

// TakeClient leaves the closing of a client to the test.
func (c *ClusterV3) TakeClient(i int) { c.clients[i] = nil }

func (c *ClusterV3) Terminate(testing.TB) {
	for _, client := range c.clients {
		if client != nil {
			client.Close()
		}
	}
	for _, member := range c.Members {
		member.kill(c.t)
		member.proxy.close()
	}
}

// WaitLeader returns the index of the leader, once all running members agree on it.
func (c *ClusterV3) WaitLeader(t testing.TB) (index int) {
	eventually(t, "all running members have the same leader", func() bool {
		leaders := map[string]bool{}
		index = -1
		for i, member := range c.running() {
			status, err := member.status()
			if err != nil {
				return false
			}
			leaders[status.Leader] = true
			if status.Leader == status.Header.MemberID {
				index = i
			}
		}
		return index >= 0 && len(leaders) == 1
	})
	return index
}

// awaitLeaderLoss returns once the running members know that there is no leader, if they are not a majority.
// The tests of WithRequireLeader only sleep for that, and assume an election timeout of 100 ms.
func (c *ClusterV3) awaitLeaderLoss(t testing.TB) {
	running := c.running()
	if !strings.Contains(t.Name(), "RequireLeader") || 2*len(running) > len(c.Members) {
		return
	}
	for _, member := range running {
		eventually(t, "a member has lost its leader", func() bool {
			status, err := member.status()
			return err == nil && status.Leader == ""
		})
	}
}

func (c *ClusterV3) running() map[int]*Member {
	members := map[int]*Member{}
	for i, member := range c.Members {
		if member.process != nil {
			members[i] = member
		}
	}
	return members
}

// These two exist so that the tests of learners, which are left out, still compile.
func (c *ClusterV3) AddAndLaunchLearnerMember(t testing.TB) { t.Fatal("learners are not supported") }
func (c *ClusterV3) GetLearnerMembers() ([]*Member, error)  { return nil, nil }

// WaitClientV3 returns once a read through kv succeeds.
func WaitClientV3(t testing.TB, kv clientv3.KV) {
	eventually(t, "a client can read", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), RequestWaitTimeout)
		defer cancel()
		_, err := kv.Get(ctx, "/")
		return err == nil
	})
}

func eventually(t testing.TB, what string, holds func() bool) {
	for deadline := time.Now().Add(RequestWaitTimeout); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func must(t testing.TB, err error) {
	if err != nil {
		t.Fatal(err)
	}
}
