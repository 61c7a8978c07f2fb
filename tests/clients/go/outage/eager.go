// A producer that retries at once, and so shows the broker's share of an outage.
//
// It asks every node for Metadata while a request has failed or is overdue, and believes the highest leader epoch. It
// abandons a request when one of its partitions has another leader. It is not idempotent, so it may write duplicates.
package main

import (
	"log"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	overdue    = 50 * time.Millisecond
	retryPause = 2 * time.Millisecond
	// Large Metadata answers would keep the brokers busy, so the pause between two grows with the partitions.
	refreshPauseMin          = 10 * time.Millisecond
	refreshPausePerPartition = 20 * time.Microsecond
	refreshTimeout           = 2 * time.Second
)

// records has sequences by partition.
type records map[int32][]int64

type leader struct{ id, epoch int32 }

type node struct {
	id            int32
	address       string
	send, refresh chan struct{}
	connection    net.Conn
	inFlight      records
}

type eager struct {
	client
	lock    sync.Mutex
	nodes   []*node
	leaders map[int32]leader
	waiting records
}

// produceEagerly expects the addresses of the nodes 1, 2, 3 … in this order.
func produceEagerly(c client) {
	e := &eager{client: c, leaders: map[int32]leader{}, waiting: records{}}
	for index, address := range c.addresses {
		send, refresh := make(chan struct{}, 1), make(chan struct{}, 1)
		e.nodes = append(e.nodes, &node{id: int32(index + 1), address: address, send: send, refresh: refresh})
	}
	for _, n := range e.nodes {
		go e.keepSending(n)
		go e.keepRefreshing(n)
	}
	c.pace(func(first, end int64) {
		e.lock.Lock()
		defer e.lock.Unlock()
		for sequence := first; sequence < end; sequence++ {
			partition := int32(sequence % c.partitions)
			e.waiting[partition] = append(e.waiting[partition], sequence)
		}
		e.wake(e.hasOverdue())
	})
}

func (e *eager) hasOverdue() bool {
	all := []records{e.waiting}
	for _, n := range e.nodes {
		all = append(all, n.inFlight)
	}
	for _, some := range all {
		for _, sequences := range some {
			if time.Since(e.due(sequences[0])) > overdue {
				return true
			}
		}
	}
	return false
}

func notify(channel chan struct{}) {
	select {
	case channel <- struct{}{}:
	default:
	}
}

func (e *eager) wake(needsMetadata bool) {
	for _, n := range e.nodes {
		notify(n.send)
		if needsMetadata {
			notify(n.refresh)
		}
	}
}

func (e *eager) keepSending(n *node) {
	connection := connect(n.address)
	for range n.send {
		partitions := e.take(n, connection)
		if len(partitions) == 0 {
			continue
		}
		topics := []kmsg.ProduceRequestTopic{{Topic: e.topic, Partitions: partitions}}
		response, err := call(connection, &kmsg.ProduceRequest{Version: 8, Acks: -1, TimeoutMillis: 30_000, Topics: topics})
		if err != nil {
			log.Println(e.name, "node", n.id, err)
			e.finish(n, nil)
			connection.Close()
			connection = connect(n.address)
		} else if !e.finish(n, response.(*kmsg.ProduceResponse).Topics[0].Partitions) {
			time.Sleep(retryPause)
		}
	}
}

// take puts the waiting records of a node in flight.
func (e *eager) take(n *node, connection net.Conn) (partitions []kmsg.ProduceRequestTopicPartition) {
	e.lock.Lock()
	defer e.lock.Unlock()
	n.connection, n.inFlight = connection, records{}
	for partition, sequences := range e.waiting {
		if e.leaders[partition].id == n.id {
			n.inFlight[partition] = sequences
			delete(e.waiting, partition)
			partitions = append(partitions, kmsg.ProduceRequestTopicPartition{Partition: partition, Records: e.batch(sequences)})
		}
	}
	return partitions
}

// finish reports the acknowledged records, and lets the others wait again.
func (e *eager) finish(n *node, answers []kmsg.ProduceResponseTopicPartition) (isComplete bool) {
	e.lock.Lock()
	defer e.lock.Unlock()
	errors := map[int16]int{}
	for _, answer := range answers {
		if answer.ErrorCode != 0 {
			errors[answer.ErrorCode]++
			continue
		}
		for _, sequence := range n.inFlight[answer.Partition] {
			e.report("done", sequence)
		}
		delete(n.inFlight, answer.Partition)
	}
	if len(n.inFlight) == 0 {
		return true
	}
	if len(errors) > 0 {
		log.Println(e.name, "node", n.id, "partitions by error code:", errors)
	}
	for partition, sequences := range n.inFlight {
		e.waiting[partition] = append(sequences, e.waiting[partition]...)
	}
	n.inFlight = nil
	e.wake(true)
	return false
}

func (e *eager) keepRefreshing(n *node) {
	request := &kmsg.MetadataRequest{Version: 8, Topics: []kmsg.MetadataRequestTopic{{Topic: &e.topic}}}
	connection := connect(n.address)
	for range n.refresh {
		connection.SetDeadline(time.Now().Add(refreshTimeout))
		if response, err := call(connection, request); err == nil {
			e.learn(n, response.(*kmsg.MetadataResponse).Topics[0].Partitions)
		} else {
			connection.Close()
			connection = connect(n.address)
		}
		time.Sleep(max(refreshPauseMin, time.Duration(e.partitions)*refreshPausePerPartition))
	}
}

func (e *eager) learn(source *node, partitions []kmsg.MetadataResponseTopicPartition) {
	e.lock.Lock()
	defer e.lock.Unlock()
	moved := 0
	for _, told := range partitions {
		if known, isKnown := e.leaders[told.Partition]; told.Leader >= 0 && (!isKnown || told.LeaderEpoch > known.epoch) {
			e.leaders[told.Partition] = leader{told.Leader, told.LeaderEpoch}
			moved++
		}
	}
	if moved == 0 {
		return
	}
	log.Println(e.name, "node", source.id, "names", moved, "new leaders")
	for _, n := range e.nodes {
		for partition := range n.inFlight {
			if e.leaders[partition].id != n.id {
				n.connection.Close()
			}
		}
	}
	e.wake(false)
}
