// The core of etcd's Raft alone, under the load of bench/core.ts: three nodes wired by function calls, storage in memory.
// Usage: core ENTRIES TOTAL, with ENTRIES entries per proposal and TOTAL entries in all. Prints commits per second.
package main

import (
	"fmt"
	"io/ioutil"
	"log"
	"os"
	"strconv"
	"time"

	"go.etcd.io/etcd/raft/v3"
	"go.etcd.io/etcd/raft/v3/raftpb"
)

const (
	outstanding  = 64
	compactEvery = 50_000
)

type server struct {
	node    *raft.RawNode
	storage *raft.MemoryStorage
	commit  uint64
}

type trio struct {
	servers []*server
	mail    []raftpb.Message
}

func makeTrio() *trio {
	t := &trio{}
	quiet := &raft.DefaultLogger{Logger: log.New(ioutil.Discard, "", 0)}
	voters := raftpb.Snapshot{Metadata: raftpb.SnapshotMetadata{
		Index: 1, Term: 1, ConfState: raftpb.ConfState{Voters: []uint64{1, 2, 3}},
	}}
	for id := uint64(1); id <= 3; id++ {
		storage := raft.NewMemoryStorage()
		must(storage.ApplySnapshot(voters))
		node, err := raft.NewRawNode(&raft.Config{
			ID: id, ElectionTick: 10, HeartbeatTick: 1, Storage: storage, Applied: 1,
			MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 256, Logger: quiet,
		})
		must(err)
		t.servers = append(t.servers, &server{node: node, storage: storage, commit: 1})
	}
	must(t.servers[0].node.Campaign())
	t.drain(t.servers[0])
	t.deliver()
	return t
}

// Handles a node's pending work. Its writes complete immediately.
func (t *trio) drain(s *server) {
	for s.node.HasReady() {
		ready := s.node.Ready()
		if !raft.IsEmptyHardState(ready.HardState) {
			must(s.storage.SetHardState(ready.HardState))
		}
		must(s.storage.Append(ready.Entries))
		t.mail = append(t.mail, ready.Messages...)
		if n := len(ready.CommittedEntries); n > 0 {
			s.commit = ready.CommittedEntries[n-1].Index
		}
		s.node.Advance(ready)
	}
}

func (t *trio) deliver() {
	for len(t.mail) > 0 {
		mail := t.mail
		t.mail = nil
		for _, message := range mail {
			s := t.servers[message.To-1]
			must(s.node.Step(message))
			t.drain(s)
		}
	}
}

func main() {
	entries, total := number(1), number(2)
	t := makeTrio()
	leader := t.servers[0]
	command := make([]byte, 16)
	first, compacted, proposed := leader.commit, leader.commit, 0
	started := time.Now()
	for leader.commit-first < uint64(total) {
		for i := 0; i < outstanding && proposed < total; i++ {
			must(leader.propose(entries, command))
			t.drain(leader)
			proposed += entries
		}
		t.deliver()
		if leader.commit-compacted > compactEvery {
			for _, s := range t.servers {
				must(s.storage.Compact(s.commit))
			}
			compacted = leader.commit
		}
	}
	fmt.Println(float64(proposed) / time.Since(started).Seconds())
}

func (s *server) propose(entries int, command []byte) error {
	if entries == 1 {
		return s.node.Propose(command)
	}
	message := raftpb.Message{Type: raftpb.MsgProp, From: 1, To: 1}
	for i := 0; i < entries; i++ {
		message.Entries = append(message.Entries, raftpb.Entry{Data: command})
	}
	return s.node.Step(message)
}

func number(argument int) int {
	value, err := strconv.Atoi(os.Args[argument])
	must(err)
	return value
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
