// The franz-go workers. workers.py has the commands, and builds this file in the module of tests/clients/go.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var origin = time.Now()

type pool struct {
	work    time.Duration
	isShare bool
	stop    context.CancelFunc
	workers sync.WaitGroup
	jobs    [][][4]int64

	done, recordBytes, responseBytes atomic.Int64
}

func main() {
	var current *pool
	output := json.NewEncoder(os.Stdout)
	for {
		var command string
		if _, err := fmt.Scan(&command); err != nil {
			return
		}
		switch command {
		case "share", "consume":
			current = join(command == "share")
			check(output.Encode(0))
		case "count":
			check(output.Encode(current.done.Load()))
		case "bytes":
			check(output.Encode([]int64{current.responseBytes.Load(), current.recordBytes.Load()}))
		case "leave":
			current.stop()
			current.workers.Wait()
			check(output.Encode(slices.Concat(current.jobs...)))
		default:
			log.Fatalf("unknown command %q", command)
		}
	}
}

func join(isShare bool) *pool {
	var broker, name string
	var workers, workMs int
	_, err := fmt.Scan(&broker, &name, &workers, &workMs)
	check(err)
	ctx, stop := context.WithCancel(context.Background())
	p := &pool{work: time.Duration(workMs) * time.Millisecond, isShare: isShare, stop: stop}
	p.jobs = make([][][4]int64, workers)
	options := []kgo.Opt{kgo.SeedBrokers(broker), kgo.ConsumeTopics(name), kgo.WithHooks(p)}
	if isShare {
		options = append(options, kgo.ShareGroup(name))
	} else {
		options = append(options, kgo.ConsumerGroup(name), kgo.HeartbeatInterval(500*time.Millisecond))
	}
	for worker := range workers {
		client, err := kgo.NewClient(options...)
		check(err)
		p.workers.Go(func() { p.run(ctx, client, worker) })
	}
	return p
}

func (p *pool) run(ctx context.Context, client *kgo.Client, worker int) {
	defer client.Close()
	for fetches := client.PollFetches(ctx); ctx.Err() == nil; fetches = client.PollFetches(ctx) {
		check(fetches.Err())
		for record := range fetches.RecordsAll() {
			begun := time.Since(origin).Microseconds()
			time.Sleep(p.work)
			job := [4]int64{record.Offset, int64(worker), begun, time.Since(origin).Microseconds()}
			p.jobs[worker] = append(p.jobs[worker], job)
			if p.isShare {
				record.Ack(kgo.AckAccept)
			}
			p.recordBytes.Add(int64(len(record.Key) + len(record.Value)))
			p.done.Add(1)
		}
	}
}

func (p *pool) OnBrokerRead(_ kgo.BrokerMetadata, key int16, bytes int, _, _ time.Duration, _ error) {
	if key == kmsg.ShareFetch.Int16() {
		p.responseBytes.Add(int64(bytes))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
