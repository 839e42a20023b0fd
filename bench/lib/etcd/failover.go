// The gap after a leader fails, for load.go. It matches `gapOf` in bench/lib/failover.ts.
package main

import (
	"context"
	"slices"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// etcd drops a write that a follower has forwarded to a dead leader, and reports that only after seven seconds. So the
// client repeats the write after this time.
const attemptTimeout = 100 * time.Millisecond

type gap struct {
	Leader int     `json:"leader"` // The position of the stopped member, from 1.
	Ms     float64 `json:"ms"`
}

// Signals the leader, and times a write through a follower until a watch there has reported it too.
func (p pool) failOver(ctx context.Context, endpoints []string, leader string, r request) gap {
	position := slices.Index(endpoints, leader)
	client := p.connect(endpoints[(position+1)%len(endpoints)], 1)[0]
	before, err := client.Put(ctx, "failover", "before")
	must(err)
	changes := client.Watch(ctx, "failover", clientv3.WithRev(before.Header.Revision+1))
	must(syscall.Kill(r.Pids[position], syscall.Signal(r.Signal)))
	begun := time.Now()
	for isDone := false; !isDone; {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		_, err := client.Put(attempt, "failover", "after")
		cancel()
		must(ctx.Err())
		isDone = err == nil
	}
	change := <-changes
	must(change.Err())
	return gap{position + 1, time.Since(begun).Seconds() * 1000}
}
