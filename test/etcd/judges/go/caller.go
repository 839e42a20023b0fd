// Reads and writes through one client that has all endpoints, until it gets SIGTERM. It prints a line for each write
// that succeeds, and exits with an error if a read fails.
//
// Usage: caller ENDPOINT...
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func main() {
	stop, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	etcd, err := clientv3.New(clientv3.Config{Endpoints: os.Args[1:]})
	if err != nil {
		log.Fatal(err)
	}
	written := 0
	for ; stop.Err() == nil; time.Sleep(10 * time.Millisecond) {
		// The client repeats a read that a restart has cut off, but not a write, which may have been applied.
		if _, err := etcd.Get(context.Background(), "key/0"); err != nil {
			log.Fatal(err)
		}
		if _, err := etcd.Put(context.Background(), "counter", fmt.Sprint(written)); err == nil {
			written++
			fmt.Println("written", written)
		}
	}
}
