// Requests and batches for the eager producer.
package main

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	formatter  = kmsg.NewRequestFormatter(kmsg.FormatterClientID("eager"))
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

func connect(address string) net.Conn {
	for {
		if connection, err := net.DialTimeout("tcp", address, 200*time.Millisecond); err == nil {
			return connection
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// call takes only versions without tagged fields.
func call(connection net.Conn, request kmsg.Request) (kmsg.Response, error) {
	if _, err := connection.Write(formatter.AppendRequest(nil, request, 0)); err != nil {
		return nil, err
	}
	var header struct{ Length, CorrelationID uint32 }
	if err := binary.Read(connection, binary.BigEndian, &header); err != nil {
		return nil, err
	}
	body := make([]byte, header.Length-4)
	if _, err := io.ReadFull(connection, body); err != nil {
		return nil, err
	}
	response := request.ResponseKind()
	return response, response.ReadFrom(body)
}

func (c client) batch(sequences []int64) []byte {
	const lengthAt, crcAt = 8, 17
	now, count := time.Now().UnixMilli(), int32(len(sequences))
	batch := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, LastOffsetDelta: count - 1, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: count,
	}
	for index, sequence := range sequences {
		record := kmsg.Record{OffsetDelta: int32(index), Value: c.value(sequence)}
		record.Length = int32(len(record.AppendTo(nil)) - 1)
		batch.Records = record.AppendTo(batch.Records)
	}
	encoded := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(encoded[lengthAt:], uint32(len(encoded)-lengthAt-4))
	binary.BigEndian.PutUint32(encoded[crcAt:], crc32.Checksum(encoded[crcAt+4:], castagnoli))
	return encoded
}
