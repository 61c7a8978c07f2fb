// The Go clients of the failover benchmark. bench/compare/outage/clients.py describes the arguments and the output.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

const valueBytes = 100

type client struct {
	name, topic      string
	partitions, rate int64
	settings         []string
	addresses        []string
	startUs, tickUs  int64
}

var (
	output     = bufio.NewWriterSize(os.Stdout, 1<<16)
	outputLock sync.Mutex
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func number(text string) int64 { return must(strconv.ParseInt(text, 10, 64)) }

func (c client) report(event string, sequence int64) {
	now := time.Now().UnixMicro()
	outputLock.Lock()
	defer outputLock.Unlock()
	fmt.Fprintln(output, c.name, event, sequence, now)
}

func (c client) value(sequence int64) []byte {
	return fmt.Appendf(nil, "%-*s", valueBytes, fmt.Sprint(c.name, " ", sequence))
}

func (c client) due(sequence int64) time.Time {
	return time.UnixMicro(c.startUs + sequence*1_000_000/c.rate/c.tickUs*c.tickUs)
}

// pace passes on each range of records when it is due.
func (c client) pace(send func(first, end int64)) {
	for end := int64(0); ; {
		time.Sleep(time.Until(c.due(end)))
		first := end
		for now := time.Now(); !c.due(end).After(now); {
			end++
		}
		send(first, end)
	}
}

func main() {
	log.SetFlags(log.Lmicroseconds)
	roles := map[string]func(client){"eager": produceEagerly, "producer": produce, "consumer": consume}
	for _, argument := range os.Args[4:] {
		words := strings.Fields(argument)
		go roles[words[1]](client{
			name: words[0], topic: words[2], partitions: number(words[3]), rate: number(words[4]), settings: words[5:],
			addresses: strings.Split(os.Args[1], ","), startUs: number(os.Args[2]), tickUs: number(os.Args[3]),
		})
	}
	for range time.Tick(50 * time.Millisecond) {
		outputLock.Lock()
		must(0, output.Flush())
		outputLock.Unlock()
	}
}
