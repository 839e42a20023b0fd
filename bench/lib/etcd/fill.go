// Puts large values into one etcd, for the capacity benchmark.
//
// Usage: fill ENDPOINT PUTS KEYS VALUE_BYTES CLIENTS. Put i goes to the key that keyAt in bench/lib/capacity/puts.ts gives it. The program
// prints the duration of the slowest put in milliseconds. With 0 puts, it waits until etcd answers a read.
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const stride = 7_368_787

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func argument(i int) int64 {
	number, err := strconv.ParseInt(os.Args[i], 10, 64)
	must(err)
	return number
}

func awaitRead(client *clientv3.Client) {
	for {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_, err := client.Get(ctx, "customer/0000000")
		cancel()
		if err == nil {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func main() {
	puts, keys, valueBytes, clients := argument(2), argument(3), argument(4), argument(5)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{os.Args[1]}})
	must(err)
	awaitRead(client)
	bytes := make([]byte, valueBytes)
	rand.Read(bytes)
	value := string(bytes)
	slowest := make([]time.Duration, clients)
	var next int64
	var group sync.WaitGroup
	for c := range slowest {
		group.Add(1)
		go func(c int) {
			defer group.Done()
			for i := atomic.AddInt64(&next, 1) - 1; i < puts; i = atomic.AddInt64(&next, 1) - 1 {
				begun := time.Now()
				// etcd refuses or times out a put while it is overloaded. The retries count towards the put's duration.
				for {
					if _, err := client.Put(context.Background(), fmt.Sprintf("customer/%07d", i*stride%keys), value); err == nil {
						break
					} else if time.Since(begun) > 5*time.Minute {
						log.Fatal(err)
					}
					time.Sleep(50 * time.Millisecond)
				}
				slowest[c] = max(slowest[c], time.Since(begun))
			}
		}(c)
	}
	group.Wait()
	var all time.Duration
	for _, each := range slowest {
		all = max(all, each)
	}
	fmt.Println(all.Milliseconds())
}

func max(a, b time.Duration) time.Duration {
	if a > b {
		return a
	}
	return b
}
