// Puts small keys into one etcd, for the many-keys benchmark.
//
// Usage: many-keys ENDPOINT PUTS. bench/lib/capacity/small-puts.ts describes PUTS, which is JSON, and the keys and values. The program prints
// the duration of the slowest call in milliseconds.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

type puts struct {
	From, To, Keys uint32
	IsBulk         bool
}

var padding = strings.Repeat("v", 92)

func hash(n uint32) uint32 {
	n = (n ^ n>>16) * 0x85ebca6b
	n = (n ^ n>>13) * 0xc2b2ae35
	return n ^ n>>16
}

// Returns the call that makes up to `count` puts, from number `first` on.
func (p puts) call(first, count uint32) clientv3.Op {
	var ops []clientv3.Op
	for put := first; put < first+count && put < p.To; put++ {
		key := fmt.Sprintf("web/sessions/%08x/%08x", hash(put%p.Keys), put%p.Keys)
		ops = append(ops, clientv3.OpPut(key, fmt.Sprintf("%08x%s", put, padding)))
	}
	if p.IsBulk {
		return clientv3.OpTxn(nil, ops, nil)
	}
	return ops[0]
}

// etcd refuses or times out a call while it is overloaded. The retries count towards the call's duration.
func timed(client *clientv3.Client, op clientv3.Op) time.Duration {
	for begun := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		if _, err := client.Do(context.Background(), op); err == nil {
			return time.Since(begun)
		} else if time.Since(begun) > time.Minute {
			log.Fatal(err)
		}
	}
}

func main() {
	var p puts
	if err := json.Unmarshal([]byte(os.Args[2]), &p); err != nil {
		log.Fatal(err)
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{os.Args[1]}})
	if err != nil {
		log.Fatal(err)
	}
	callers, perCall := 256, uint32(1)
	if p.IsBulk {
		callers, perCall = 8, 128
	}
	next := p.From
	claim := func() uint32 { return atomic.AddUint32(&next, perCall) - perCall }
	results := make(chan time.Duration)
	for i := 0; i < callers; i++ {
		go func() {
			var slowest time.Duration
			for first := claim(); first < p.To; first = claim() {
				if took := timed(client, p.call(first, perCall)); took > slowest {
					slowest = took
				}
			}
			results <- slowest
		}()
	}
	var slowest time.Duration
	for i := 0; i < callers; i++ {
		if took := <-results; took > slowest {
			slowest = took
		}
	}
	fmt.Println(slowest.Milliseconds())
}
