package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"corelane/tests/clients/lines"
)

// shareStep is one of the steps of harness/share_consumers.py.
type shareStep struct {
	Step        string
	Consumer    int
	Group       string
	Mode        string
	Topics      []string
	RecordLimit bool  `json:"record_limit"`
	RecordsMax  int32 `json:"records_max"`
	WaitMs      int   `json:"wait_ms"`
	Types       []kgo.AckStatus
}

type row []any

type shareConsumer struct {
	client     *kgo.Client
	isImplicit bool
	polled     []*kgo.Record
	// The number of callbacks that belong to earlier polls and commits.
	earlier int

	mutex     sync.Mutex
	callbacks []row
}

var shareConsumers = map[int]*shareConsumer{}

func share(ctx context.Context, asked lines.Request) (answer lines.Answer, err error) {
	var step shareStep
	if err := json.Unmarshal(asked.Share, &step); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(step.WaitMs)*time.Millisecond)
	defer cancel()
	consumer := shareConsumers[step.Consumer]
	var rows []row
	switch step.Step {
	case "open":
		shareConsumers[step.Consumer], err = openShareConsumer(asked, step)
	case "poll":
		rows, err = consumer.poll(ctx)
	case "acknowledge":
		for index, status := range step.Types {
			consumer.polled[index].Ack(status)
		}
	case "commit_sync":
		consumer.acceptIfImplicit()
		err = consumer.client.FlushAcks(ctx)
		rows = consumer.outcomes()[consumer.earlier:]
		consumer.earlier += len(rows)
	case "commit_async":
		// The client sends marked records in the background.
		consumer.acceptIfImplicit()
	case "callbacks":
		rows = consumer.outcomes()
	case "close":
		consumer.client.Close()
		delete(shareConsumers, step.Consumer)
	default:
		err = fmt.Errorf("unknown step %q", step.Step)
	}
	return lines.Answer{"rows": rows}, err
}

func openShareConsumer(asked lines.Request, step shareStep) (consumer *shareConsumer, err error) {
	consumer = &shareConsumer{isImplicit: step.Mode == "implicit"}
	options := reach(asked, kgo.ShareGroup(step.Group), kgo.ConsumeTopics(step.Topics...),
		kgo.ShareMaxRecords(step.RecordsMax), kgo.ShareAckCallback(consumer.onAcknowledged),
		kgo.FetchMaxWait(time.Duration(step.WaitMs)*time.Millisecond), kgo.MetadataMinAge(250*time.Millisecond))
	// Java's back-off. After a rolling restart, the default spends 1.75 s on three closed connections.
	options = append(options, kgo.RetryBackoffFn(func(failures int) time.Duration {
		return min(50*time.Millisecond<<min(failures, 5), time.Second)
	}))
	if step.RecordLimit {
		options = append(options, kgo.ShareMaxRecordsStrict())
	}
	consumer.client, err = kgo.NewClient(options...)
	return consumer, err
}

func (consumer *shareConsumer) poll(ctx context.Context) (rows []row, err error) {
	fetches := consumer.client.PollFetches(ctx)
	consumer.polled, consumer.earlier = fetches.Records(), len(consumer.outcomes())
	for _, record := range consumer.polled {
		rows = append(rows, row{record.Topic, record.Partition, record.Offset, string(record.Value), record.DeliveryCount()})
	}
	// An error must not hide records, because the next poll accepts them.
	if err := fetches.Err(); len(rows) == 0 && !errors.Is(err, context.DeadlineExceeded) {
		return nil, err
	}
	return rows, nil
}

// acceptIfImplicit does what a commit of the other clients does. franz-go accepts by itself only at the next poll.
func (consumer *shareConsumer) acceptIfImplicit() {
	if consumer.isImplicit {
		consumer.client.MarkAcks(kgo.AckAccept)
	}
}

func (consumer *shareConsumer) onAcknowledged(_ *kgo.Client, results kgo.ShareAckResults) {
	consumer.mutex.Lock()
	defer consumer.mutex.Unlock()
	for _, result := range results {
		code := 0
		if result.Err != nil {
			code = cmp.Or(errorCode(result.Err), -1)
		}
		consumer.callbacks = append(consumer.callbacks, row{result.Topic, result.Partition, code})
	}
}

func (consumer *shareConsumer) outcomes() []row {
	consumer.mutex.Lock()
	defer consumer.mutex.Unlock()
	return consumer.callbacks
}
