// The load on etcd, written in Go because a client in Node would be its bottleneck.
// Usage: load ENDPOINTS PART CLIENTS CONNECTIONS SECONDS, with so many connections to each node.
// Prints operations a second, the 99th percentile of their latency in ms, and the load's own processor time for one in µs.
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
)

const (
	keys       = 10_000
	valueBytes = 256
	warmUp     = 4 // One part in so many of the measured time comes before it.
)

var value = strings.Repeat("v", valueBytes)

func key(random *rand.Rand) string {
	return fmt.Sprintf("bench%04d", random.Intn(keys))
}

// Returns what client i does again and again.
func operation(client *clientv3.Client, part string, i int) func(context.Context) error {
	random := rand.New(rand.NewSource(int64(i)))
	switch part {
	case "put":
		return func(ctx context.Context) error {
			_, err := client.Put(ctx, key(random), value)
			return err
		}
	case "get":
		return func(ctx context.Context) error {
			_, err := client.Get(ctx, key(random))
			return err
		}
	case "lock":
		// A session has one lease for all locks of its client.
		session, err := concurrency.NewSession(client)
		if err != nil {
			log.Fatal(err)
		}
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
					tx.Put(name, value)
				}
				return nil
			}
			for {
				// A read can go to a member that is behind the first one's. An application then tries again.
				if _, err := concurrency.NewSTM(client, body, concurrency.WithAbortContext(ctx)); err != rpctypes.ErrFutureRev {
					return err
				}
			}
		}
	}
	log.Fatalf("there is no part %q", part)
	return nil
}

// Processor time of this process so far.
func spent() time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 6 {
		log.Fatal("usage: load ENDPOINTS PART CLIENTS CONNECTIONS SECONDS")
	}
	clients, _ := strconv.Atoi(os.Args[3])
	connectionCount, _ := strconv.Atoi(os.Args[4])
	connections := make([]*clientv3.Client, connectionCount)
	seconds, _ := strconv.ParseFloat(os.Args[5], 64)
	for i := range connections {
		client, err := clientv3.New(clientv3.Config{
			Endpoints:   strings.Split(os.Args[1], ","),
			DialTimeout: 10 * time.Second,
		})
		if err != nil {
			log.Fatal(err)
		}
		defer client.Close()
		connections[i] = client
	}
	// A fresh cluster may need longer for its election than the whole measurement lasts.
	starting, started := context.WithTimeout(context.Background(), 30*time.Second)
	if _, err := connections[0].Get(starting, "leader"); err != nil {
		log.Fatal(err)
	}
	started()
	operations := make([]func(context.Context) error, clients)
	for i := range operations {
		operations[i] = operation(connections[i%len(connections)], os.Args[2], i)
	}
	measured := time.Duration(seconds * float64(time.Second))
	from := time.Now().Add(measured / warmUp)
	until := from.Add(measured)
	ctx, cancel := context.WithDeadline(context.Background(), until.Add(30*time.Second))
	defer cancel()
	before := spent()
	// By client, so that they share nothing.
	waits := make([][]time.Duration, clients)
	all := make([]int, clients)
	var group sync.WaitGroup
	for i, operate := range operations {
		group.Add(1)
		go func(i int, operate func(context.Context) error) {
			defer group.Done()
			for begun := time.Now(); begun.Before(until); all[i]++ {
				if err := operate(ctx); err != nil {
					log.Fatal(err)
				}
				ended := time.Now()
				if begun.After(from) && ended.Before(until) {
					waits[i] = append(waits[i], ended.Sub(begun))
				}
				begun = ended
			}
		}(i, operate)
	}
	group.Wait()
	cpu := spent() - before
	var sorted []time.Duration
	count := 0
	for i := range waits {
		sorted = append(sorted, waits[i]...)
		count += all[i]
	}
	sort.Slice(sorted, func(i, j int) bool { return sorted[i] < sorted[j] })
	p99 := sorted[len(sorted)*99/100]
	micros := float64(cpu.Microseconds()) / float64(count)
	fmt.Printf("%.1f %.3f %.2f\n", float64(len(sorted))/seconds, float64(p99.Microseconds())/1000, micros)
}
