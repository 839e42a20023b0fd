// YCSB's workloads for load.go. They match bench/lib/ycsb.ts, which defines them and explains the distributions.
package main

import (
	"context"
	"fmt"
	"math"
	"math/rand"
	"strings"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	recordPrefix = "user/"
	records      = 10_000
	maxScan      = 100
	filledAtOnce = 250
	theta        = 0.99
)

type workload struct {
	WriteShare        float64
	Write, Read, Keys string
}

var (
	record      = strings.Repeat("v", 1000)
	popularRank = zipfian(1e10)
	recentRank  = zipfian(records)
)

var insertsBegun, inserted atomic.Int64

func zeta(count float64) float64 {
	exact := math.Min(count, records)
	sum := (math.Pow(count+0.5, 1-theta) - math.Pow(exact+0.5, 1-theta)) / (1 - theta)
	for i := 1.0; i <= exact; i++ {
		sum += math.Pow(i, -theta)
	}
	return sum
}

func zipfian(count float64) func(*rand.Rand) int64 {
	total := zeta(count)
	firstTwo := zeta(2) / total
	eta := (1 - math.Pow(2/count, 1-theta)) / (1 - firstTwo)
	return func(random *rand.Rand) int64 {
		draw := random.Float64()
		if draw*total < 1 {
			return 0
		}
		if draw < firstTwo {
			return 1
		}
		return int64(count * math.Pow(1-eta*(1-draw), 1/(1-theta)))
	}
}

func hash(number int64) int64 {
	return int64(uint32(number+1) * 0x9e3779b1)
}

func recordKey(number int64) string {
	return fmt.Sprintf("%s%d", recordPrefix, hash(number))
}

func insertRecord(ctx context.Context, c *connection) error {
	_, err := c.Put(ctx, recordKey(insertsBegun.Add(1)-1), newValue(record))
	inserted.Add(1)
	return err
}

// Inserts the initial records, unless they are there.
func fillRecords(ctx context.Context, c *connection) {
	for insertsBegun.Load() < records {
		inParallel(filledAtOnce, func(int) { must(insertRecord(ctx, c)) })
	}
}

func (w *workload) draw(random *rand.Rand) int64 {
	switch w.Keys {
	case "zipfian":
		return hash(popularRank(random)) % records
	case "latest":
		return inserted.Load() - 1 - recentRank(random)
	case "uniform":
		return random.Int63n(records)
	}
	return 0
}

// Returns the operation that one client repeats.
func (w *workload) operation(c *connection) func(context.Context) error {
	random := rand.New(rand.NewSource(rand.Int63()))
	end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(recordPrefix))
	return func(ctx context.Context) (err error) {
		name := recordKey(w.draw(random))
		isRead := random.Float64() >= w.WriteShare
		switch {
		case isRead && w.Read == "get":
			_, err = c.Get(ctx, name)
		case isRead:
			_, err = c.Get(ctx, name+"\x00", end, clientv3.WithLimit(1+random.Int63n(maxScan)))
		case w.Write == "insert":
			err = insertRecord(ctx, c)
		case w.Write == "update":
			_, err = c.Put(ctx, name, newValue(record))
		default:
			if _, err = c.Get(ctx, name); err == nil {
				_, err = c.Put(ctx, name, newValue(record))
			}
		}
		return err
	}
}
