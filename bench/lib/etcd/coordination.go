// Watch fan-out, the lock queue and mass expiry for load.go. They match bench/lib/waiters.ts and bench/lib/expiry.ts.
package main

import (
	"context"
	"fmt"
	"log"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	maxTxnOps     = 100 // etcd allows 128 by default.
	pollInterval  = 10 * time.Millisecond
	expiringValue = "vvvvvvvvvvvvvvvv"
)

// Repeats a step, first to warm up and then to measure. Each step returns the latencies of its operations.
func afterWarmUp(r request, step func() []time.Duration) figures {
	run := func(duration time.Duration) (waits []time.Duration, took time.Duration) {
		for begun := time.Now(); took < duration; took = time.Since(begun) {
			waits = append(waits, step()...)
		}
		return waits, took
	}
	run(r.duration() / warmUp)
	fmt.Println("begin")
	waits, took := run(r.duration())
	fmt.Println("end")
	return summarize(waits, len(waits), took, len(waits))
}

// All watchers watch one key over one gRPC stream per connection. The next put begins when all of them have seen the last one.
func fanOut(ctx context.Context, connections []*connection, r request) figures {
	const watched = "fan-out"
	client := connections[0]
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var unseen sync.WaitGroup
	seenAt := make([]time.Time, r.Clients)
	// Watch returns once the server has the watcher. Without a start revision it is synced at once, which is etcd's fast path.
	for i := range seenAt {
		go func(i int, responses clientv3.WatchChan) {
			for response := range responses {
				for range response.Events {
					seenAt[i] = time.Now()
					unseen.Done()
				}
			}
		}(i, connections[i%len(connections)].Watch(ctx, watched))
	}
	waits := make([]time.Duration, r.Clients)
	return afterWarmUp(r, func() []time.Duration {
		unseen.Add(r.Clients)
		begun := time.Now()
		_, err := client.Put(ctx, watched, value)
		must(err)
		unseen.Wait()
		for i, at := range seenAt {
			waits[i] = at.Sub(begun)
		}
		return waits
	})
}

// The waiters queue at one mutex of etcd's own recipe. Each holder releases it at once and queues again.
func lockQueue(ctx context.Context, connections []*connection, r request) figures {
	const name = "queue"
	client := connections[0]
	waiting, cancel := context.WithCancel(ctx)
	var open sync.WaitGroup
	acquired := make(chan *concurrency.Mutex, r.Clients+1)
	join := func(mutex *concurrency.Mutex) {
		open.Add(1)
		go func() {
			defer open.Done()
			if err := mutex.Lock(waiting); waiting.Err() == nil {
				must(err)
				acquired <- mutex
			}
		}()
	}
	for i := 0; i <= r.Clients; i++ {
		join(concurrency.NewMutex(client.session(i), name))
	}
	holder := <-acquired
	untilAllWait := func() {
		for count(ctx, client, name+"/") <= r.Clients {
			time.Sleep(pollInterval)
		}
		// After its put each waiter reads the queue to find its predecessor.
		untilFast(ctx, client)
	}
	untilAllWait()
	result := afterWarmUp(r, func() []time.Duration {
		begun := time.Now()
		must(holder.Unlock(ctx))
		join(holder)
		holder = <-acquired
		return []time.Duration{time.Since(begun)}
	})
	// A put that is cancelled in flight could leave its key in the next turn's queue.
	untilAllWait()
	cancel()
	open.Wait()
	_, err := client.Delete(ctx, name+"/", clientv3.WithPrefix())
	must(err)
	return result
}

// Waits until the server has worked off its backlog: five reads in a row take less than the interval between them.
func untilFast(ctx context.Context, client *connection) {
	for fast := 0; fast < 5; time.Sleep(pollInterval) {
		begun := time.Now()
		count(ctx, client, "absent/")
		if fast++; time.Since(begun) > pollInterval {
			fast = 0
		}
	}
}

func count(ctx context.Context, client *connection, prefix string) int {
	response, err := client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	must(err)
	return int(response.Count)
}

// Lets keys fall due together while another client puts. The time runs from the first deletion, because etcd looks for expired
// leases only twice a second.
func expiry(ctx context.Context, connections []*connection, r request) figures {
	const prefix = "expiring/"
	client := connections[0]
	leases := (r.Keys + r.KeysPerLease - 1) / r.KeysPerLease
	fill := func(leases int, due time.Time) {
		inParallel(r.Clients, func(worker int) {
			for i := worker; i < leases; i += r.Clients {
				// TTLs are whole seconds, so a lease may fall due up to a second early.
				lease, err := client.Grant(ctx, int64(time.Until(due).Seconds()))
				must(err)
				var puts []clientv3.Op
				for k := i * r.KeysPerLease; k < (i+1)*r.KeysPerLease && k < r.Keys; k++ {
					puts = append(puts, clientv3.OpPut(fmt.Sprintf("%s%07d", prefix, k), expiringValue, clientv3.WithLease(lease.ID)))
					if len(puts) == maxTxnOps || k+1 == (i+1)*r.KeysPerLease || k+1 == r.Keys {
						_, err = client.Txn(ctx).Then(puts...).Commit()
						must(err)
						puts = nil
					}
				}
			}
		})
	}
	// A sample predicts how long it takes to put all keys. They are put again with their real leases.
	begun := time.Now()
	fill((leases+4)/5, begun.Add(time.Hour))
	lead := (time.Since(begun)*5*3/2 + 3*time.Second).Truncate(time.Second) + 900*time.Millisecond
	fill(leases, time.Now().Add(lead))
	put := func() int64 {
		response, err := client.Put(ctx, "bystander", expiringValue)
		must(err)
		return response.Header.Revision
	}
	revision := put()
	if count(ctx, client, prefix) < r.Keys {
		log.Fatal("keys expired before all were put; run this on a quieter machine")
	}
	fmt.Println("begin")
	var waits []time.Duration
	var from time.Time
	// Each revoked lease makes one revision. Counting these costs etcd nothing, whereas counting keys walks its index.
	for revoked := 0; revoked < leases; {
		time.Sleep(pollInterval)
		begun := time.Now()
		next := put()
		if revoked == 0 {
			from, waits = begun, nil
		}
		waits = append(waits, time.Since(begun))
		revoked += int(next - revision - 1)
		revision = next
	}
	took := time.Since(from)
	fmt.Println("end")
	if left := count(ctx, client, prefix); left > 0 {
		log.Fatalf("%d keys are left after all leases have expired", left)
	}
	return summarize(waits, r.Keys, took, r.Keys)
}
