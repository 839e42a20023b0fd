// The load on etcd, or on kvraft's etcd port, written in Go because a client in Node would be its bottleneck.
//
// Usage: load ENDPOINTS [CA CERTIFICATE KEY]. The program reads one request in JSON from each line of its input. For each it prints
// "begin" and "end" around the measured work, and then the figures in JSON. Like kvraft's client it talks to the leader by default, and
// it keeps its connections and sessions from one request to the next.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"math/rand"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	keys       = 10_000
	listKeys   = 100
	valueBytes = 256
	warmUp     = 4 // The warm-up lasts the measured time divided by this.
	timeout    = 5 * time.Minute
)

type request struct {
	Part        string
	Clients     int
	Connections int  // The clients share this many connections to the leader.
	Spread      bool // The connections go to all members in turn instead.
	Balanced    bool // One client has all endpoints instead, and sends its calls to them in turn.
	Seconds     float64
	Leader      int // If it is set, the member at this position, from 1, becomes the leader first.
	ValueBytes  int // If it is set, it replaces the usual size.
	IntervalMs  int // If it is set, each client begins its calls this far apart.
	// The part "expiry" uses these two, and "fill" the first.
	Keys, KeysPerLease int
	// If it is set, the clients run this workload of YCSB.
	Workload *workload
	// Only the part "failover" uses these two: the members' process ids, and the signal for the leader.
	Pids   []int
	Signal int
}

type figures struct {
	PerSecond  float64 `json:"perSecond"`
	MedianMs   float64 `json:"medianMs"`
	P99Ms      float64 `json:"p99Ms"`
	MaxMs      float64 `json:"maxMs"`
	Operations int     `json:"operations"` // This counts all operations between "begin" and "end".
	Elections  uint64  `json:"elections"`
}

type connection struct {
	*clientv3.Client
	sessions map[int]*concurrency.Session
}

// Returns the session of client i, which has etcd's default TTL of 60 s.
func (c *connection) session(i int) *concurrency.Session {
	if c.sessions[i] == nil {
		session, err := concurrency.NewSession(c.Client)
		must(err)
		c.sessions[i] = session
	}
	return c.sessions[i]
}

// It is nil without TLS.
var tlsConfig *tls.Config

// A pool holds the open connections to each endpoint, or to several that are separated by commas.
type pool map[string][]*connection

func (p pool) connect(endpoint string, count int) []*connection {
	for len(p[endpoint]) < count {
		client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(endpoint, ","), TLS: tlsConfig})
		must(err)
		p[endpoint] = append(p[endpoint], &connection{client, map[int]*concurrency.Session{}})
	}
	return p[endpoint][:count]
}

// Waits until one of the endpoints leads, and returns it with its term.
func (p pool) leader(ctx context.Context, endpoints []string) (string, uint64) {
	for ; ; time.Sleep(50 * time.Millisecond) {
		for _, endpoint := range endpoints {
			status, err := p.connect(endpoint, 1)[0].Status(ctx, endpoint)
			must(ctx.Err())
			if err == nil && status.Leader == status.Header.MemberId {
				return endpoint, status.RaftTerm
			}
		}
	}
}

// Makes the member at `target` the leader.
func (p pool) moveLeader(ctx context.Context, endpoints []string, target string) {
	leader, _ := p.leader(ctx, endpoints)
	status, err := p.connect(target, 1)[0].Status(ctx, target)
	must(err)
	_, err = p.connect(leader, 1)[0].MoveLeader(ctx, status.Header.MemberId)
	must(err)
}

// A value of the size that the current request writes.
var value string

var valuesMade atomic.Int64

// Returns a new value of the same size as the template, as bench/lib/values.ts does.
func newValue(template string) string {
	number := strconv.FormatInt(valuesMade.Add(1), 10)
	return number + template[len(number):]
}

func key(random *rand.Rand) string {
	return fmt.Sprintf("bench%04d", random.Intn(keys))
}

// Returns the operation that client i repeats.
func operation(c *connection, part string, i int) func(context.Context) error {
	client := c.Client
	random := rand.New(rand.NewSource(rand.Int63()))
	switch part {
	case "put":
		return func(ctx context.Context) error {
			_, err := client.Put(ctx, key(random), newValue(value))
			return err
		}
	case "get":
		return func(ctx context.Context) error {
			_, err := client.Get(ctx, key(random))
			return err
		}
	case "list":
		return func(ctx context.Context) error {
			end := clientv3.WithRange(clientv3.GetPrefixRangeEnd("bench"))
			_, err := client.Get(ctx, key(random), end, clientv3.WithLimit(listKeys))
			return err
		}
	case "range":
		return func(ctx context.Context) error {
			_, err := client.Get(ctx, "bench", clientv3.WithPrefix())
			return err
		}
	case "lock":
		// A session has one lease for all locks of its client.
		session := c.session(i)
		return func(ctx context.Context) error {
			mutex := concurrency.NewMutex(session, fmt.Sprintf("lock%d", i))
			if err := mutex.Lock(ctx); err != nil {
				return err
			}
			return mutex.Unlock(ctx)
		}
	case "transaction":
		return func(ctx context.Context) error {
			names := []string{key(random), key(random), key(random)}
			body := func(tx concurrency.STM) error {
				for _, name := range names {
					tx.Get(name)
				}
				for _, name := range names {
					tx.Put(name, newValue(value))
				}
				return nil
			}
			// The prefetch reads all three keys in one round trip.
			prefetch := concurrency.WithPrefetch(names...)
			for {
				// A read can go to a member that is behind the first one's. An application then tries again.
				if _, err := concurrency.NewSTM(client, body, prefetch, concurrency.WithAbortContext(ctx)); err != rpctypes.ErrFutureRev {
					return err
				}
			}
		}
	}
	log.Fatalf("there is no part %q", part)
	return nil
}

// Each client makes a call, waits for its reply, and makes the next one.
func calls(ctx context.Context, connections []*connection, r request) figures {
	operations := make([]func(context.Context) error, r.Clients)
	if r.Workload != nil {
		fillRecords(ctx, connections[0])
	}
	for i := range operations {
		c := connections[i%len(connections)]
		if r.Workload != nil {
			operations[i] = r.Workload.operation(c)
		} else {
			operations[i] = operation(c, r.Part, i)
		}
	}
	// Each client has its own slot, so that they share nothing.
	waits := make([][]time.Duration, r.Clients)
	counts := make([]int, r.Clients)
	fmt.Println("begin")
	from := time.Now().Add(r.duration() / warmUp)
	until := from.Add(r.duration())
	inParallel(r.Clients, func(i int) {
		interval := time.Duration(r.IntervalMs) * time.Millisecond
		first := time.Now().Add(interval * time.Duration(i) / time.Duration(r.Clients))
		for begun := time.Now(); begun.Before(until); counts[i]++ {
			if interval > 0 {
				time.Sleep(time.Until(first.Add(interval * time.Duration(counts[i]))))
				begun = time.Now()
			}
			must(operations[i](ctx))
			ended := time.Now()
			// A call counts even if it began in the warm-up. Otherwise long latencies would lower the rate.
			if ended.After(from) && ended.Before(until) {
				waits[i] = append(waits[i], ended.Sub(begun))
			}
			begun = ended
		}
	})
	fmt.Println("end")
	var all []time.Duration
	count := 0
	for i := range waits {
		all = append(all, waits[i]...)
		count += counts[i]
	}
	return summarize(all, len(all), r.duration(), count)
}

// Puts r.Keys different keys.
func fill(ctx context.Context, connections []*connection, r request) figures {
	fmt.Println("begin")
	inParallel(r.Clients, func(first int) {
		for i := first; i < r.Keys; i += r.Clients {
			_, err := connections[0].Put(ctx, fmt.Sprintf("bench%04d", i), value)
			must(err)
		}
	})
	fmt.Println("end")
	return figures{Operations: r.Keys}
}

func (r request) duration() time.Duration {
	return time.Duration(r.Seconds * float64(time.Second))
}

// The rate is `done` operations in the time `took`.
func summarize(waits []time.Duration, done int, took time.Duration, operations int) figures {
	if len(waits) == 0 {
		log.Fatal("no operation ended in the measured time; raise --seconds")
	}
	sort.Slice(waits, func(i, j int) bool { return waits[i] < waits[j] })
	return figures{
		PerSecond:  float64(done) / took.Seconds(),
		MedianMs:   waits[len(waits)/2].Seconds() * 1000,
		P99Ms:      waits[len(waits)*99/100].Seconds() * 1000,
		MaxMs:      waits[len(waits)-1].Seconds() * 1000,
		Operations: operations,
	}
}

func inParallel(count int, work func(i int)) {
	var group sync.WaitGroup
	group.Add(count)
	for i := 0; i < count; i++ {
		go func(i int) {
			defer group.Done()
			work(i)
		}(i)
	}
	group.Wait()
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	log.SetFlags(0)
	if len(os.Args) == 5 {
		var err error
		tlsConfig, err = transport.TLSInfo{TrustedCAFile: os.Args[2], CertFile: os.Args[3], KeyFile: os.Args[4]}.ClientConfig()
		must(err)
	} else if len(os.Args) != 2 {
		log.Fatal("usage: load ENDPOINTS [CA CERTIFICATE KEY]")
	}
	endpoints := strings.Split(os.Args[1], ",")
	open := pool{}
	for input := json.NewDecoder(os.Stdin); ; {
		r := request{ValueBytes: valueBytes}
		err := input.Decode(&r)
		if err == io.EOF {
			return
		}
		must(err)
		value = strings.Repeat("v", r.ValueBytes)
		run := calls
		switch r.Part {
		case "fan-out":
			run = fanOut
		case "lock-queue":
			run = lockQueue
		case "expiry":
			run = expiry
		case "fill":
			run = fill
		}
		ctx, cancel := context.WithTimeout(context.Background(), timeout+2*r.duration())
		if r.Leader > 0 {
			open.moveLeader(ctx, endpoints, endpoints[r.Leader-1])
		}
		leader, termBefore := open.leader(ctx, endpoints)
		if r.Part == "failover" {
			must(json.NewEncoder(os.Stdout).Encode(open.failOver(ctx, endpoints, leader, r)))
			cancel()
			continue
		}
		connections := open.connect(leader, r.Connections)
		if r.Spread {
			connections = nil
			for i := 0; i < r.Connections; i++ {
				n := i / len(endpoints)
				connections = append(connections, open.connect(endpoints[i%len(endpoints)], n+1)[n])
			}
		}
		if r.Balanced {
			connections = open.connect(strings.Join(endpoints, ","), 1)
		}
		result := run(ctx, connections, r)
		_, term := open.leader(ctx, endpoints)
		result.Elections = term - termBefore
		cancel()
		must(json.NewEncoder(os.Stdout).Encode(result))
	}
}
