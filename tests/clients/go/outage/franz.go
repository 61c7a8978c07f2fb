// The producer and the consumer of franz-go.
package main

import (
	"bytes"
	"context"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// OnBrokerE2E tells the benchmark when franz-go's pause between two refreshes of metadata begins.
func (c client) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, _ kgo.BrokerE2E) {
	if key == kmsg.Metadata.Int16() {
		c.report("refreshed", 0)
	}
}

// backoffLogger tells the benchmark when franz-go sleeps before it sends a failed Metadata request elsewhere.
type backoffLogger struct {
	client client
	rest   kgo.Logger
}

func (backoffLogger) Level() kgo.LogLevel { return kgo.LogLevelDebug }

func (l backoffLogger) Log(level kgo.LogLevel, message string, fields ...any) {
	isBackoff := message == "retrying request" && fields[1] == kmsg.Metadata.Name()
	if isBackoff {
		l.client.report("backoff", 0)
	}
	if isBackoff || level <= l.rest.Level() {
		l.rest.Log(level, message, fields...)
	}
}

func (c client) open(options ...kgo.Opt) *kgo.Client {
	prefix := func() string { return time.Now().Format("15:04:05.000 ") + c.name + " " }
	logger := backoffLogger{c, kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, prefix)}
	options = append(options, kgo.SeedBrokers(c.addresses...), kgo.ClientID(c.name), kgo.WithHooks(c), kgo.WithLogger(logger))
	for _, setting := range c.settings {
		name, text, _ := strings.Cut(setting, "=")
		value := must(time.ParseDuration(text))
		options = append(options, map[string]kgo.Opt{
			"FetchMaxWait":           kgo.FetchMaxWait(value),
			"MetadataMinAge":         kgo.MetadataMinAge(value),
			"ProduceRequestTimeout":  kgo.ProduceRequestTimeout(value),
			"RequestTimeoutOverhead": kgo.RequestTimeoutOverhead(value),
			"DialTimeout":            kgo.DialTimeout(value),
		}[name])
	}
	return must(kgo.NewClient(options...))
}

func produce(c client) {
	producer := c.open(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	c.pace(func(first, end int64) {
		for sequence := first; sequence < end; sequence++ {
			record := &kgo.Record{Topic: c.topic, Partition: int32(sequence % c.partitions), Value: c.value(sequence)}
			producer.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
				if err != nil {
					log.Println(c.name, err)
					c.report("failed", sequence)
					return
				}
				c.report("done", sequence)
			})
		}
	})
}

func consume(c client) {
	consumer := c.open(kgo.ConsumeTopics(c.topic))
	for {
		fetches := consumer.PollFetches(context.Background())
		fetches.EachError(func(_ string, partition int32, err error) { log.Println(c.name, partition, err) })
		fetches.EachRecord(func(record *kgo.Record) {
			if rest, isTimed := bytes.CutPrefix(record.Value, []byte("eager ")); isTimed {
				c.report("done", number(string(bytes.TrimSpace(rest))))
			}
		})
	}
}
